/** Describes the versions of a machine of `make`, and joins them into chains. */
import * as Arr from "effect/Array"
import type * as Schema from "effect/Schema"
import * as KnownOptions from "../../options/KnownOptions.ts"
import { rewriter } from "../encoding/ReducerContent.ts"
import * as SchemaChanges from "../encoding/SchemaChanges.ts"
import { describe } from "../encoding/SchemaLayout.ts"
import type { Codecs, Reducer } from "../encoding/TypedForms.ts"
import { overBytes } from "../encoding/ValueCodec.ts"
import type { Service } from "../interface/Machine.ts"
import type { VersionSchemas } from "../requests/Layouts.ts"
import type { StateContent } from "../state/StateContent.ts"
import type { OwnLimit } from "./TypedGrowth.ts"

/**
 * The functions that carry the values of one version of a state machine into the next. They must
 * depend only on their argument.
 *
 * @category options
 * @since 0.4.0
 */
export interface Conversions<S1 = unknown, S2 = unknown, C1 = unknown, C2 = unknown, E1 = unknown, E2 = unknown> {
  /** Gets a copy of the state. A generator lets the server do other work at each `yield`. */
  readonly state?: ((old: S1) => S2 | Generator<void, S2, void>) | undefined
  /** Converts the commands of waiting timers and of older clients. */
  readonly command?: ((old: C1) => C2) | undefined
  /** Converts the events that the servers keep for subscribers. */
  readonly event?: ((old: E1) => E2) | undefined
  /**
   * Returns true for the commands of new clients that the previous version may apply before the
   * switch. By default its schema decides, and a plain object knows none.
   */
  readonly isKnown?: ((command: C2) => boolean) | undefined
}

/** Requires `state` unless every old state is also a new one. */
export type ConversionsArgument<S1, S2, C1, C2, E1, E2> = [S1] extends [S2]
  ? [conversions?: NoInfer<Conversions<S1, S2, C1, C2, E1, E2>>]
  : [conversions: NoInfer<Conversions<S1, S2, C1, C2, E1, E2>> & { readonly state: {} }]

export interface Numbered {
  /**
   * The number of this version: 1 for the first, and one more for each `upgrade`. State it from
   * version 2 on, because it must stay when the earlier versions leave the program.
   */
  readonly version?: number | undefined
}

export interface Definition<S = unknown, C = unknown, R = unknown, Q = unknown, A = unknown> extends OwnLimit<S, C> {
  readonly version: number
  readonly schemas: {
    readonly command: Schema.Codec<C, unknown>
    readonly result: Schema.Codec<R, unknown>
    readonly query: Schema.Codec<Q, unknown>
    readonly answer: Schema.Codec<A, unknown>
    readonly state: Schema.Codec<S, unknown>
    readonly event?: Schema.Codec<unknown, unknown> | undefined
  }
  readonly codecs: Codecs<C, R, Q, A>
  readonly content: StateContent<S>
  readonly reducer: Reducer<S, C, R, Q, A>
  readonly usesTime: boolean
  /** Each server calls it, because the result uses the logger of its caller. */
  readonly declared: () => Pick<Service, "levels" | "roleFor" | "shrinks">
  /** Leads from the version before to this one. */
  readonly conversions?: Conversions
  /** True if the number follows only from the place in the chain. */
  readonly isUnnumbered?: boolean
}

/** Consecutive versions, the oldest first. */
export type Chain = Arr.NonEmptyReadonlyArray<Definition>

/** Registered, because a program may load two copies of this module. */
const key = Symbol.for("titan/Definitions")

export const withDefinitions = <M extends object>(machine: M, chain: Chain): M => ({ ...machine, [key]: chain })

/** Returns the versions of a result of `make`, `reducer` or `upgrade`. */
export const definitionsOf = (machine: unknown): Chain | undefined => Reflect.get(Object(machine), key)

const versionMax = 0xffff

export const versionProblem = (version: unknown = 1): string | undefined =>
  typeof version === "number" && Number.isInteger(version) && version >= 1 && version <= versionMax
    ? undefined
    : `version must be a whole number from 1 to ${versionMax}`

const levelsOf = ({ declared }: Definition): number => declared().levels?.supported ?? 0

/** Returns the versions of two machines as one chain, or throws a `TypeError`. */
export const joined = (first: object, second: object, conversions: Conversions): Chain => {
  const earlier = definitionsOf(first)
  const later = definitionsOf(second)
  if (earlier === undefined || later === undefined) {
    throw new TypeError("upgrade needs two results of StateMachine.make: the previous version, and then the next one")
  }
  KnownOptions.check(conversions, { state: true, command: true, event: true, isKnown: true }, "upgrade")
  for (const [name, convert] of Object.entries(conversions)) {
    if (convert === undefined || typeof convert === "function") continue
    const result = name === "isKnown" ? "true for a command of the previous version" : `the new ${name} for an old one`
    throw new TypeError(`${name} must be a function that returns ${result}`)
  }
  if (later.length > 1) throw new TypeError("the next version is an upgrade itself; write upgrade(upgrade(v1, v2), v3)")
  const previous = Arr.lastNonEmpty(earlier)
  const [next] = later
  const version = previous.version + 1
  if (next.version !== 1 && next.version !== version) {
    throw new TypeError(`version ${next.version} cannot follow version ${previous.version}; the next one is ${version}`)
  }
  if (levelsOf(next) < levelsOf(previous)) {
    throw new TypeError(
      `version ${version} has fewer levels than version ${previous.version}, but a cluster's level never falls. `
        + "Keep an entry for each, such as () => false"
    )
  }
  // The compiler accepts a state that loses a field.
  const { lost } = SchemaChanges.between(describe(previous.schemas.state), describe(next.schemas.state), "state")
  if (lost !== undefined && conversions.state === undefined) {
    throw new TypeError(`version ${version} would lose a part of the state (${lost}); give upgrade the function state`)
  }
  return [...earlier, { ...next, version, conversions, isUnnumbered: next.version !== version }]
}

/** Returns a function that converts an encoded command to the next version, or throws. */
export const commandConverter = (previous: Definition, next: Definition): (old: Uint8Array) => Uint8Array => {
  const convert = next.conversions?.command
  if (convert !== undefined) return overBytes(previous.codecs.command, next.codecs.command, convert)
  const what = `the upgrade to version ${next.version} has no function command, and the command`
  return rewriter(describe(previous.schemas.command), describe(next.schemas.command), next.codecs.command, what)
}

export const versionSchemasOf = (chain: Chain): VersionSchemas => {
  const steps = Arr.zipWith(chain, chain.slice(1), commandConverter)
  const oldest = chain[0].version
  return {
    all: chain,
    convert: (bytes, from, to) => {
      if (from < oldest) throw new Error(`this program lacks version ${from}`)
      return steps.slice(from - oldest, to - oldest).reduce((old, step) => step(old), bytes)
    }
  }
}

/** Converts one encoded command to a later version, or throws the reason. */
export const commandFor = (chain: Chain, bytes: Uint8Array, from: number, to: number): Uint8Array =>
  versionSchemasOf(chain).convert(bytes, from, to)
