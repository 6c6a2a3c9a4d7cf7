/** Turns the claims of a contract (the behaviors that a service must have) into runnable checks. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { Unexpected } from "./Expect.ts"

/**
 * The error of a check that finds that a service breaks its contract. `message` names the check
 * and says what went wrong.
 *
 * @category errors
 * @since 0.3.0
 */
export class ContractViolated extends Schema.TaggedError<ContractViolated>()("ContractViolated", {
  check: Schema.String,
  message: Schema.String
}) {}

/**
 * One test of a contract, for any test framework.
 *
 * @category models
 * @since 0.3.0
 */
export interface Check {
  readonly name: string
  /** The part of the contract that the check covers, such as "log" or "delivery". */
  readonly group: string
  /** Runs the check in real time, even under `TestClock`. */
  readonly run: Effect.Effect<void, ContractViolated>
}

export type Create<Subject> = Effect.Effect<Subject, never, Scope.Scope>

export interface Claim<Subject> {
  readonly name: string
  readonly verify: (create: Create<Subject>) => Effect.Effect<void, Error, Scope.Scope>
}

export const claim = <Subject>(
  name: string,
  body: (create: Create<Subject>) => Effect.fn.Return<void, Error, Scope.Scope>
): Claim<Subject> => ({ name, verify: Effect.fnUntraced(body) })

const findingOf = (cause: Cause.Cause<Error>): string => {
  const error = Cause.squash(cause)
  return error instanceof Unexpected ? error.message : Cause.pretty(cause)
}

export const checksOf = <Subject>(
  groups: Readonly<Record<string, ReadonlyArray<Claim<Subject>>>>,
  create: Create<Subject>,
  timeout: Duration.Input = "20 seconds"
): ReadonlyArray<Check> => {
  const limit = Duration.format(Duration.fromInputUnsafe(timeout))
  const late = `no result after ${limit}: a call does not return, or an expected event does not come`
  return Object.entries(groups).flatMap(([group, claims]) =>
    claims.map(({ name, verify }): Check => {
      const fail = (finding: string): Effect.Effect<never, ContractViolated> =>
        Effect.fail(new ContractViolated({ check: name, message: `the check "${name}" failed: ${finding}` }))
      const run = Effect.scoped(verify(create)).pipe(
        Effect.catchCause((cause) => fail(findingOf(cause))),
        Effect.timeoutOrElse({ duration: timeout, orElse: () => fail(late) }),
        Effect.provideService(Clock.Clock, Clock.Clock.defaultValue())
      )
      return { name, group, run }
    })
  )
}
