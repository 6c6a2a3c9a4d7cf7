/**
 * The tests that every `Transport` must pass.
 *
 * @since 0.3.0
 */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type Check, checksOf } from "./Check.ts"
import { delivery } from "./DeliveryClaims.ts"
import { levels } from "./LevelClaims.ts"
import { configurations, contacts } from "./MemberClaims.ts"
import type { Harness } from "./TransportCalls.ts"

export { type Check, ContractViolated } from "./Check.ts"
export type { Harness } from "./TransportCalls.ts"

/**
 * Options that limit how long the checks run.
 *
 * @category options
 * @since 0.3.0
 */
export interface Options {
  /** The time limit of each check. Default: 20 seconds. */
  readonly timeout?: Duration.Input | undefined
}

/**
 * Returns the checks of a transport, in the groups "delivery", "configurations", "contacts" and
 * "levels".
 *
 * **Details**
 *
 * Each check runs `create` for a new network. Raft tolerates lost and reordered messages, but on
 * this healthy network each message must arrive once and in order. If the transport lacks an
 * optional method, the checks of that method pass.
 *
 * **Example** (Checking the transport in memory)
 *
 * ```ts
 * import { Context, Effect, Layer } from "effect"
 * import { Configuration, Transport, TransportMemory } from "titan-raft"
 * import { TransportContract } from "titan-raft/testing"
 *
 * const checks = TransportContract.checks(Effect.sync((): TransportContract.Harness => {
 *   const network = TransportMemory.makeNetwork({ seed: 1 })
 *   return {
 *     start: (id) => Effect.map(Layer.build(TransportMemory.layer({ network, id })), Context.get(Transport.Transport)),
 *     configuration: (...voters) => Configuration.ofVoters(voters)
 *   }
 * }))
 *
 * const program = Effect.forEach(checks, ({ run }) => run)
 * ```
 *
 * @category constructors
 * @since 0.3.0
 */
export const checks = <E>(
  create: Effect.Effect<Harness, E, Scope.Scope>,
  options: Options = {}
): ReadonlyArray<Check> =>
  checksOf({ delivery, configurations, contacts, levels }, Effect.orDie(create), options.timeout)
