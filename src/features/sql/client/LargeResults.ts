/**
 * Runs a write whose result is too large for the log, where sessions keep results for retries. The
 * client first runs the statements in a transaction that stays open, and so gets their rows. It
 * then commits in a second request, whose result has no rows.
 */
import * as Effect from "effect/Effect"
import { encodeWork, type Outcome, type Work } from "../model/Messages.ts"
import { type Access, release } from "./Access.ts"
import { DatabaseError, type SqlFailure } from "./DatabaseError.ts"

/** The longest time that other writes wait while the client receives the rows, in milliseconds. */
const holdMs = 5000

/**
 * The most attempts of a write with a large result. An attempt fails if the leader rolls the
 * statements back, which it does if the leadership changes or the commit comes too late.
 */
const attemptsMax = 3

const again: Outcome = { _tag: "Again" }

const attempt = Effect.fnUntraced(function*(access: Access, work: Work): Effect.fn.Return<Outcome, SqlFailure> {
  const time = work.isMigration === true ? { isLong: true } : {}
  // If the outcome of this request is unknown, it is safe to try again, because only the later
  // commit can have an effect.
  const opened = yield* Effect.catchTag(
    access.run({ work: encodeWork(work), skip: 0, holdMs, ...time }, "waiter"),
    ["OutcomeUnknown", "SessionExpired"],
    () => Effect.succeed<Outcome>(again)
  )
  if (opened._tag !== "Open") return opened
  const { failure, results, turn } = opened
  if (failure !== undefined) {
    yield* release(access, turn)
    return { _tag: "Failed", ...failure }
  }
  const ended = yield* access.run({ work: encodeWork({ ...work, statements: [] }), turn, ...time }, "holder")
  if (ended._tag === "Failed") return { ...ended, position: work.statements.length - 1 }
  return ended._tag === "Done" ? { ...ended, results } : ended
})

export const write = Effect.fnUntraced(function*(access: Access, work: Work): Effect.fn.Return<Outcome, SqlFailure> {
  for (let count = 0; count < attemptsMax; count++) {
    const outcome = yield* attempt(access, work)
    if (outcome._tag !== "Again") return outcome
  }
  return yield* new DatabaseError({
    reason: "TimeLimit",
    message:
      `not applied: the rows of this write did not arrive in time in ${attemptsMax} attempts; try again, or return fewer`
  })
})
