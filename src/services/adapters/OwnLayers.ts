/**
 * The options `storage` and `transport` of servers, test clusters and simulations. Each is a
 * function with which a program replaces or decorates `standard`, the Layer that Titan would use.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { NodeId } from "../../domain/NodeId.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { bound } from "../composition/BoundService.ts"
import { SettingsError } from "../errors/RaftErrors.ts"
import { Storage, type StorageError } from "../Storage.ts"
import { Transport } from "../Transport.ts"

/** The cluster of a node. All nodes of one test cluster or simulated run get the same object. */
export interface Cluster {
  /** The id for the `identity` of a new storage. */
  readonly clusterId: string
}

/** Returns the storage of a node, at each of its starts. It replaces or decorates `standard`. */
export type OwnStorage<E = never, R = never> = (
  id: NodeId,
  standard: Layer.Layer<Storage, StorageError>,
  cluster: Cluster
) => Layer.Layer<Storage, E, R>

/** Returns the transport of a node, at each of its starts. It replaces or decorates `standard`. */
export type OwnTransport<E = never, R = never> = (
  id: NodeId,
  standard: Layer.Layer<Transport>,
  cluster: Cluster
) => Layer.Layer<Transport, E, R>

export const names = { storage: true, transport: true } as const

type Name = keyof typeof names

/** Returns an error message if the option `storage` or `transport` is not a function. */
export const problem = (options: { readonly [K in Name]?: unknown }): string | undefined => {
  const wrong = (["storage", "transport"] as const)
    .find((name) => options[name] !== undefined && typeof options[name] !== "function")
  return wrong && `${wrong} must be a function that returns a Layer, such as (id, standard) => standard`
}

/** Throws if the option `storage` or `transport` is not a function. */
export const check = (options: Parameters<typeof problem>[0]): void => {
  const message = problem(options)
  if (message !== undefined) throw new SettingsError({ message })
}

type RequiredMembers<S> = { readonly [K in keyof S as undefined extends S[K] ? never : K]: true }

const invalid = (name: string, text: string): SettingsError => new SettingsError({ message: `${name}: ${text}` })

/**
 * Builds the Layer that a program has given as the option `name`, and checks that its service has
 * the `required` properties.
 */
export const checked =
  <I, S extends object>(name: string, key: Context.Key<I, S>, required: RequiredMembers<S>) =>
  <E, R>(layer: Layer.Layer<I, E, R>): Layer.Layer<I, E | SettingsError, R> =>
    Layer.effectContext(Effect.gen(function*() {
      if (!Layer.isLayer(layer as unknown)) return yield* invalid(name, "the function must return a Layer")
      // Build a fresh copy, because two nodes must not share one service if the program returns the
      // same Layer for both.
      const context = yield* Layer.build(Layer.fresh(layer))
      const service = Context.getOrUndefined(context, key)
      if (service === undefined) return yield* invalid(name, `the Layer must provide the service ${key.key}`)
      const missing = Object.keys(required).filter((member) => propertiesOf(service)[member] === undefined)
      if (missing.length > 0) {
        return yield* invalid(name, `the service lacks required members; add ${missing.join(", ")}`)
      }
      return Context.add(context, key, bound(service))
    }))

/**
 * Builds the result of the option `storage` for one node, and checks that no required property is
 * missing.
 */
export const storage = checked("storage", Storage, {
  identity: true,
  knownDisks: true,
  rememberDisks: true,
  recover: true,
  persist: true,
  hasRoom: true,
  saveSnapshot: true,
  openSnapshot: true,
  receiveSnapshot: true,
  discardSnapshot: true,
  compact: true
})

/**
 * Builds the result of the option `transport` for one node, and checks that no required property is
 * missing.
 */
export const transport = checked("transport", Transport, {
  send: true,
  reconfigure: true,
  inbound: true,
  contacts: true
})
