/**
 * Sends statements that write. No server can interrupt or skip a command of the log, so the leader
 * first rehearses statements under a time limit. Statements without a loop need that only once.
 */
import * as Effect from "effect/Effect"
import type { Proof, Statement, Work } from "../model/Messages.ts"
import { TextCache } from "../model/TextCache.ts"
import { type Access, unexpected } from "./Access.ts"
import { conflict, fromFailure, type SqlFailure } from "./DatabaseError.ts"
import type { Result } from "./Service.ts"
import { toResult } from "./Statements.ts"

/** The attempts of a write whose proof is out of date each time. */
const attemptsMax = 100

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
      return attempt < attemptsMax ? rehearse(work, attempt + 1) : Effect.fail(conflict(attempt))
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
