/**
 * Sends statements that write, as one transaction. Only the leader runs them, and it then appends
 * their changes to the log.
 */
import * as Effect from "effect/Effect"
import { encodeWork, type Outcome, type Statement, type Work } from "../model/Messages.ts"
import { databaseReason } from "../model/ReleasedTexts.ts"
import { changesRows, keywordOf } from "../model/SqlText.ts"
import { type Access, unexpected } from "./Access.ts"
import { conflict, fromFailure, type SqlFailure } from "./DatabaseError.ts"
import * as LargeResults from "./LargeResults.ts"
import type { Result } from "./Service.ts"
import { toResult } from "./Statements.ts"

/**
 * The most times that a request is sent while the leader answers `Again`, which means that it has
 * rolled the statements back.
 */
export const attemptsMax = 100

export type Options = Pick<Work, "isMigration" | "isUnchecked" | "stream" | "keepsResults">

export type Write = (
  statements: ReadonlyArray<Statement>,
  options?: Options
) => Effect.Effect<ReadonlyArray<Result>, SqlFailure>

type Sent = Effect.Effect<Extract<Outcome, { readonly _tag: "Done" }>, SqlFailure>

/**
 * Returns true for a write that returns no rows. Only such writes may be batched into one command,
 * where they share a revision. A program that gets rows may start a watch right after their
 * revision, and would miss the later writes of that same revision.
 */
const hasNoRows = ({ sql }: Statement): boolean => changesRows(sql) && !/\breturning\b/i.test(sql)

export const send = (access: Access, statements: ReadonlyArray<Statement>, options?: Options): Sent =>
  Effect.flatMap(access.circumstances, ({ seed, timeMs }) => {
    const isLong = options?.isMigration === true ||
      (statements.length === 1 && keywordOf(statements[0]?.sql ?? "") === "vacuum")
    const work = { timeMs, seed, statements, ...options }
    const run = { work: encodeWork(work), skip: 0, ...(isLong && { isLong }) }
    const way = options?.isMigration !== true && statements.every(hasNoRows) ? "grouped" : "shared"
    const sendOnce = (): Effect.Effect<Outcome, SqlFailure> =>
      Effect.flatMap(
        access.run(run, way),
        (outcome) =>
          databaseReason(outcome) === "LargeCommit" && access.hasOneCommand !== true
            ? LargeResults.write(access, work)
            : Effect.succeed(outcome)
      )
    const sendFor = (attempt: number): Sent =>
      Effect.flatMap(sendOnce(), (outcome) => {
        if (outcome._tag === "Done") return Effect.succeed(outcome)
        if (outcome._tag === "Failed") return Effect.fail(fromFailure(outcome, statements.length > 1))
        if (outcome._tag !== "Again") return unexpected(outcome)
        return attempt < attemptsMax ? sendFor(attempt + 1) : Effect.fail(conflict(attempt))
      })
    return sendFor(1)
  })

export const make = (access: Access): Write => (statements, options) =>
  Effect.map(
    send(access, statements, options),
    ({ results, revision }) => results.map((one) => toResult(one, revision))
  )
