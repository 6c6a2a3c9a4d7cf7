/**
 * Defines one version of a machine for servers: the schemas that its clients know (`Contract.ts`),
 * its state and its handlers. A *chain* is a list of consecutive versions, as `upgrade` joins them.
 */
import * as Arr from "effect/Array"
import type * as Schema from "effect/Schema"
import { propertiesOf } from "../../../support/Properties.ts"
import * as SchemaChanges from "../encoding/SchemaChanges.ts"
import { describe } from "../encoding/SchemaLayout.ts"
import type { Reducer } from "../encoding/TypedForms.ts"
import type * as HandlerRecord from "../guards/HandlerRecord.ts"
import type { Service } from "../interface/MachineService.ts"
import type { StateContent } from "../state/StateContent.ts"
import { type Contract, type Conversions, following, repeatedUpTo, type Versions } from "./Contract.ts"
import type { OwnLimit } from "./TypedGrowth.ts"

/**
 * The last argument of `upgrade`. It must have a conversion for `state`, unless every value of the
 * old state type also fits the new one.
 */
export type ConversionsArgument<S1, S2, C1, C2, E1, E2> = [S1] extends [S2]
  ? [conversions?: NoInfer<Conversions<S1, S2, C1, C2, E1, E2>>]
  : [conversions: NoInfer<Conversions<S1, S2, C1, C2, E1, E2>> & { readonly state: {} }]

/**
 * The option that names the version of a machine's clients. It is lower than that of the handlers
 * after `Machine.amend`, which changes no schema.
 */
export const clientVersion: unique symbol = Symbol.for("titan/ClientVersion")

export interface Definition<S = unknown, C = unknown, R = unknown, Q = unknown, A = unknown>
  extends Contract<C, R, Q, A>, OwnLimit<S, C>
{
  readonly schemas: Contract<C, R, Q, A>["schemas"] & {
    readonly state: Schema.Codec<S, unknown>
    readonly [clientVersion]?: number
  }
  readonly content: StateContent<S>
  readonly reducer: Reducer<S, C, R, Q, A>
  readonly text: HandlerRecord.HandlerText
  /** Gives handlers the time even below the feature level from which all have it. */
  readonly usesTime: boolean
  /**
   * Returns the machine's functions that say which feature level and role a request needs, and
   * whether a command frees memory. Each server calls this itself, because the returned functions
   * log through the logger that was in use during this call.
   */
  readonly declared: () => Pick<Service, "levels" | "roleFor" | "shrinks">
}

/** Consecutive versions, the oldest first. */
export type Chain = Arr.NonEmptyReadonlyArray<Definition>

/** Returns the versions that clients may have, also amended ones that have left the program. */
export const contractsOf = ([first, ...later]: Chain): Versions => [
  ...repeatedUpTo({ ...first, version: first.schemas[clientVersion] ?? first.version }, first.version),
  ...later
]

/**
 * The property under which a machine carries its versions. The symbol is in the global registry,
 * because a program may load two copies of this module.
 */
const key = Symbol.for("titan/Definitions")

export const withDefinitions = <M extends object>(machine: M, chain: Chain): M => ({ ...machine, [key]: chain })

/** Returns the versions of a machine that `make`, `reducer` or `upgrade` has built. */
export const definitionsOf = (machine: unknown): Chain | undefined => propertiesOf(machine)[key] as Chain | undefined

/** Returns the versions of a machine that was passed to `upgrade`, or throws a `TypeError`. */
export const chainOf = (machine: object): Chain => {
  const chain = definitionsOf(machine)
  if (chain !== undefined) return chain
  throw new TypeError(
    "upgrade needs two results of StateMachine.make or of implement: the previous version, and then the next one. "
      + "For plain objects, use upgrade of titan-raft/promise"
  )
}

/** Returns the versions of two machines as one chain, or throws a `TypeError`. */
export const joined = (first: object, second: object, conversions: Conversions): Chain => {
  const earlier = chainOf(first)
  const later = chainOf(second)
  if (later.length > 1) throw new TypeError("the next version is an upgrade itself; write upgrade(upgrade(v1, v2), v3)")
  const previous = Arr.lastNonEmpty(earlier)
  const next = following(previous, later[0], conversions)
  // If the new state schema lacks a field of the old one, the upgrade needs a conversion. Check
  // that at run time, because the compiler accepts such an upgrade without one.
  const { lost } = SchemaChanges.between(describe(previous.schemas.state), describe(next.schemas.state), "state")
  if (lost !== undefined && conversions.state === undefined) {
    throw new TypeError(
      `version ${next.version} would lose a part of the state (${lost}); give upgrade the function state`
    )
  }
  return [...earlier, next]
}
