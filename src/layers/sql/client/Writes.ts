/**
 * Sends statements that write. No server can interrupt or skip a command of the log, so the leader
 * first rehearses statements under a time limit. Statements without a loop need that only once.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Proof, Statement, Work } from "../model/Messages.ts"
import { TextCache } from "../model/TextCache.ts"
import { type Access, unexpected } from "./Access.ts"
import { conflict, DatabaseError, fromFailure, type SqlFailure } from "./DatabaseError.ts"
import type { Result } from "./Service.ts"
import { toResult } from "./Statements.ts"

/** The attempts of a write whose proof is out of date each time. */
const attemptsMax = 100

/** Each rehearsal holds up other writes, so a recursive write gives up after both of these. */
const [slowAttemptsMax, slowMsMax] = [3, 10_000]

const overtaken = (attempts: number): DatabaseError =>
  new DatabaseError({
    reason: "Limit",
    message:
      `not applied: a recursive statement needs a pause of all other writes to its database, and had none in ${attempts} attempts; stop them meanwhile, or do without recursion`
  })

export type Write = (
  statements: ReadonlyArray<Statement>,
  options?: Pick<Work, "isMigration" | "isUnchecked">
) => Effect.Effect<ReadonlyArray<Result>, SqlFailure>

export const make = (access: Access): Write => {
  const brief = new TextCache<true>()
  /** The proof for all texts in `brief`. */
  let known: Proof | undefined
  const remember = ({ statements }: Work, proof: Proof): void => {
    if (known?.schema !== proof.schema || known.sqlite !== proof.sqlite) brief.clear()
    known = proof
    for (const { sql } of statements) brief.set(sql, true)
  }
  const commit = (work: Work, proof: Proof, attempt: number): ReturnType<Write> =>
    Effect.flatMap(access.propose({ _tag: "Write", work, proof }), (outcome) => {
      if (outcome._tag === "Done") return Effect.succeed(outcome.results.map((one) => toResult(one, outcome.revision)))
      if (outcome._tag === "Failed") return Effect.fail(fromFailure(outcome, work.statements.length > 1))
      if (outcome._tag !== "Conflict") return unexpected(outcome)
      if (proof === known) brief.clear()
      if (attempt >= attemptsMax) return Effect.fail(conflict(attempt))
      if (proof.revision === undefined || attempt < slowAttemptsMax) return rehearse(work, attempt + 1)
      return Effect.flatMap(
        Clock.currentTimeMillis,
        (nowMs) => nowMs - work.timeMs > slowMsMax ? Effect.fail(overtaken(attempt)) : rehearse(work, attempt + 1)
      )
    })
  const rehearse = (work: Work, attempt: number): ReturnType<Write> =>
    Effect.flatMap(access.ask({ _tag: "Rehearse", work }), (outcome) => {
      if (outcome._tag === "Failed") return Effect.fail(fromFailure(outcome, work.statements.length > 1))
      if (outcome._tag !== "Rehearsed") return unexpected(outcome)
      if (!outcome.isWrite) return Effect.succeed(outcome.results.map((one) => toResult(one, 0)))
      if (outcome.isBrief) remember(work, outcome.proof)
      return commit(work, outcome.proof, attempt)
    })
  return (statements, options) =>
    Effect.flatMap(access.circumstances, ({ seed, timeMs }) => {
      const work: Work = { timeMs, seed, statements, ...options }
      return known !== undefined && options === undefined && statements.every(({ sql }) => brief.get(sql))
        ? commit(work, known, 1)
        : rehearse(work, 1)
    })
}
