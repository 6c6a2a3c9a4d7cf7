/**
 * Runs a *consumer*: a program's handler for a machine's events, for which the cluster remembers
 * how far it has got. Every server starts the consumer, but only the leader delivers events to it
 * (`Delivery.ts`).
 */
import type * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { LogIndex } from "../../domain/Entry.ts"
import { isNodeId, nodeIdRule } from "../../domain/NodeId.ts"
import { propertiesOf } from "../../support/Properties.ts"
import type { OnEachNode } from "../client/LocalNodes.ts"
import type { RaftNode } from "../node/NodeService.ts"
import * as KnownOptions from "../options/KnownOptions.ts"
import type { Emitted } from "../StateMachine.ts"
import { type DeliveredEvent, Delivery, type Receiver } from "./Delivery.ts"
import { IsInHandler } from "./HandlerCommands.ts"

/**
 * Options of a consumer.
 *
 * @category options
 * @since 0.6.0
 */
export interface ConsumerOptions {
  /**
   * Where a consumer begins if the cluster doesn't know it yet. "oldest" is the oldest event that
   * the machine keeps. "now" is the first event after a server with this consumer has begun to
   * lead.
   */
  readonly start: "oldest" | "now"
}

/**
 * Options of a consumer that takes its events in batches.
 *
 * @category options
 * @since 0.8.0
 */
export interface BatchConsumerOptions extends ConsumerOptions {
  /**
   * The most events in one batch. A failed batch is repeated as it is, so choose a size that the
   * receiving system accepts even with your largest events.
   */
  readonly batchSize: number
}

/**
 * Handles a batch of events, which are in the order of the log.
 *
 * @category models
 * @since 0.8.0
 */
export type BatchHandler<E, R> = (
  batch: Arr.NonEmptyReadonlyArray<DeliveredEvent<E>>
) => Effect.Effect<unknown, unknown, R>

/**
 * Handles one event. `index` is the log index of the command, which several events can share. A
 * consumer also passes the event's `id`, which this type lacks. To read the `id`, write your
 * function inside the call of `layerConsumer`. Or declare it without this type, and give its second
 * parameter the type `{ id: string }`.
 *
 * @category models
 * @since 0.6.0
 */
export type EventHandler<E, R> = (event: E, at: { readonly index: LogIndex }) => Effect.Effect<unknown, unknown, R>

/**
 * A handler as a consumer calls it. `EventHandler` can't require `id`, because the tests of users
 * call functions of that type with only an `index`.
 */
export type HandlerWithId<E, R> = (
  event: E,
  at: { readonly index: LogIndex; readonly id: string }
) => Effect.Effect<unknown, unknown, R>

type Node = RaftNode["Service"]

/** Connects a machine's client to the nodes in its process, on which consumers run. */
export interface Host {
  /** The machine's name, or `undefined` if the servers run it instead of the key-value store. */
  readonly machine: string | undefined
  readonly onEachNode: OnEachNode | undefined
  readonly events: (node: Node, after: LogIndex) => Stream.Stream<Emitted<unknown>, unknown>
  /** The version whose events the handlers expect. */
  readonly version: number
}

export interface Consumer<R> extends ConsumerOptions {
  readonly name: string
  readonly receiver: Receiver<R>
}

const check = (name: string, options: ConsumerOptions, handler: unknown): void => {
  if (!isNodeId(name)) throw new TypeError(`the name of a consumer needs ${nodeIdRule}`)
  const { start } = propertiesOf(options)
  if ((start !== "oldest" && start !== "now") || typeof handler !== "function") {
    throw new TypeError(`the consumer ${name} needs the option start, "oldest" or "now", and then its handler`)
  }
}

/** Returns a consumer that takes one event at a time. Throws if an argument is invalid. */
export const ofEvents = <R>(
  name: string,
  options: ConsumerOptions,
  handler: HandlerWithId<unknown, R>
): Consumer<R> => {
  check(name, options, handler)
  if ("batchSize" in options) throw new TypeError(`the consumer ${name} has a batchSize, so use layerBatchConsumer`)
  KnownOptions.check(options, { start: true }, "a consumer")
  return { name, start: options.start, receiver: { handler } }
}

/** Returns a consumer that takes batches. Throws if an argument is invalid. */
export const ofBatches = <R>(
  name: string,
  options: BatchConsumerOptions,
  handler: BatchHandler<unknown, R>
): Consumer<R> => {
  check(name, options, handler)
  KnownOptions.check(options, { start: true, batchSize: true }, "a consumer")
  const { batchSize, start } = options
  if (!Number.isSafeInteger(batchSize) || batchSize < 1) {
    throw new TypeError(`the consumer ${name} needs the option batchSize, a whole number of at least 1, such as 1000`)
  }
  return { name, start, receiver: { batchSize, handler } }
}

/**
 * The key under which a client holds its `Host`. It is a property of the client, so that a copy
 * made with `{ ...client }` has it too.
 */
const hostKey = Symbol.for("titan/Machine/host")

export const withHost = <C extends object>(client: C, host: Host): C => Object.assign(client, { [hostKey]: host })

/**
 * The names of the consumers on each server, to refuse duplicates. Two consumers of one name would
 * share a position, and so skip each other's events.
 */
const running = new WeakMap<OnEachNode, Set<string>>()

const serve = Effect.fnUntraced(function*<R>(
  { events, machine, version }: Host,
  { name, receiver, start }: Consumer<R>,
  node: Node
): Effect.fn.Return<never, never, R | Scope.Scope> {
  const hosted = node.hosted?.find((one) => one.name === (machine ?? ""))
  const hooks = hosted?.machine.nodeHooks?.delivery
  if (hosted === undefined || hooks === undefined) {
    const advice = machine === undefined ? "remove alone: true" : "serve the machine, or give its client alone: true"
    const problem = `the consumer ${name} would get no events, because this server lacks its machine; ${advice}`
    // The defect fails `fork`, except in a test cluster, whose nodes can get the machine later.
    return yield* Effect.andThen(Effect.logError(problem), Effect.die(new TypeError(problem)))
  }
  const consumer = yield* hooks.consumers.local.add({ name, start, version })
  const parts = {
    consumer,
    hooks,
    receiver,
    events: (after: LogIndex) => events(node, after),
    propose: (entry: Uint8Array) => node.propose(hosted.addressed(entry)),
    clock: yield* Clock.Clock
  }
  const delivering = node.whileLeading(() =>
    Effect.forever(Effect.suspend(() => new Delivery<R>(parts).run)).pipe(
      Effect.ensuring(Effect.sync(() => Object.assign(consumer, { isRunning: false, waitsBecause: undefined })))
    )
  )
  // The events of a dropped machine are gone, so its consumers end without an error.
  return yield* Effect.andThen(Effect.raceFirst(delivering, hosted.drop?.applied ?? Effect.never), Effect.never)
}, Effect.scoped)

/**
 * Starts the consumer in the background. It must not wait for a leader, because this server may
 * have to finish its start before the cluster can elect one.
 */
export const fork = Effect.fnUntraced(function*<R>(
  client: object,
  consumer: Consumer<R>
): Effect.fn.Return<void, never, R | Scope.Scope> {
  const host: Host | undefined = Reflect.get(client, hostKey)
  const { name } = consumer
  if (host?.onEachNode === undefined) {
    const advice = "give it the client of Server.layer, RaftClient.layerNode or a TestCluster, or read events instead"
    return yield* Effect.die(new TypeError(`the consumer ${name} must run inside the servers; ${advice}`))
  }
  const { machine, onEachNode } = host
  const names = running.get(onEachNode) ?? new Set()
  const id = `${machine}/${name}`
  if (names.has(id)) return yield* Effect.die(new TypeError(`two consumers are named ${name}; rename one`))
  running.set(onEachNode, names.add(id))
  yield* Effect.addFinalizer(() => Effect.sync(() => names.delete(id)))
  const fiber = yield* onEachNode((node) => serve(host, consumer, node)).pipe(
    Effect.provideService(IsInHandler, true),
    Effect.annotateLogs(machine === undefined ? { consumer: name } : { machine, consumer: name }),
    // Start at once, so that the leader knows the consumer before the program's first command. A
    // consumer with `start: "now"` would otherwise miss the events of that command.
    Effect.forkScoped({ startImmediately: true })
  )
  yield* fiber.pollUnsafe() ?? Effect.void
})
