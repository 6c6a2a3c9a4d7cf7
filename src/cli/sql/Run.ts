/**
 * Runs the SQL statements that `titan sql` gets as an argument or in a file. Their changes take
 * effect together or not at all.
 *
 * A script may exceed the size limit of one request, as long as each statement is within that
 * limit. A script that has `pragma foreign_keys = off`, as dumps of `sqlite3` do, runs as a
 * migration: foreign keys are checked only at the end.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Access from "../../features/sql/client/Access.ts"
import { detailOf, positionOf } from "../../features/sql/client/DatabaseError.ts"
import { toStatement } from "../../features/sql/client/Statements.ts"
import * as Database from "../../features/sql/Database.ts"
import { codeOf, keywordOf } from "../../features/sql/model/SqlText.ts"
import * as StatementSplitter from "../../features/sql/model/StatementSplitter.ts"
import type { Reading } from "../../layers/kv/KeyValueClient.ts"
import { replaceOutcome } from "../../services/errors/OutcomePrefix.ts"
import { counted } from "../../services/text/Wording.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as LongScript from "./LongScript.ts"
import * as ResultFormats from "./ResultFormats.ts"

export interface Options {
  readonly format: ResultFormats.Format
  readonly reading: Reading
  readonly values?: Database.Values | undefined
}

const readingWords: ReadonlySet<string> = new Set(["select", "values", "explain"])

const isRead = ({ sql }: StatementSplitter.Piece): boolean => readingWords.has(keywordOf(sql))

/**
 * Returns true for `pragma foreign_keys = off`. Dumps of `sqlite3` have this statement, and so do
 * scripts that rebuild a table.
 */
export const turnsOffKeys = ({ sql }: StatementSplitter.Piece): boolean =>
  /^pragma\s+(?:main\.)?foreign_keys\s*[=(]\s*['"]?(?:off|0|false|no)\b/i.test(sql)

/** Returns the statements without `begin` and `commit`, because they all run as one transaction. */
export const parse = (
  text: string,
  name: string
): Effect.Effect<ReadonlyArray<StatementSplitter.Piece>, CommandFailed> => {
  const statements: Array<StatementSplitter.Piece> = []
  let begun: StatementSplitter.Piece | undefined
  for (const piece of StatementSplitter.split(text)) {
    const problem = StatementSplitter.commentProblem(piece.sql)
    if (problem !== undefined) {
      return Effect.fail(usageError(`${name}, line ${piece.line}: ${problem}; nothing was run`))
    }
    const control = StatementSplitter.controlOf(codeOf(piece.sql))
    if (control === "rollback" || piece.sql.startsWith(".")) {
      const what = control ?? "a command with a dot"
      return Effect.fail(usageError(`${name}, line ${piece.line}: ${what} works only at the prompt; nothing was run`))
    }
    if (control === undefined) statements.push(piece)
    else begun = control === "begin" ? piece : undefined
  }
  if (begun !== undefined) {
    return Effect.fail(usageError(`${name}, line ${begun.line}: begin has no commit, so nothing was run`))
  }
  return statements.length > 0 ? Effect.succeed(statements) : Effect.fail(usageError(`${name} has no statement`))
}

/**
 * Converts a SQL failure into the command's error, with the line number of the failed statement if
 * that is known.
 */
const located = (pieces: ReadonlyArray<StatementSplitter.Piece>) => (error: Database.SqlFailure): CommandFailed =>
  ResultFormats.toFailed(error, (message) => {
    if (error._tag === "TooLarge") {
      const problem = `the whole command has ${error.sizeBytes} bytes, and ${error.limitBytes} are allowed`
      return `not applied: ${problem}; split the longest statement, because it exceeds --statement-bytes-max`
    }
    const position = positionOf(error)
    return position === undefined ? message : `not applied: line ${pieces[position]?.line}: ${detailOf(error)}`
  })

const problemOf = ({ line, sql }: StatementSplitter.Piece): string | undefined => {
  const statement = toStatement(sql)
  return typeof statement === "string" ? `line ${line}: ${statement}` : undefined
}

export const run = Effect.fnUntraced(function*(
  client: Access.Client,
  name: string,
  pieces: ReadonlyArray<StatementSplitter.Piece>,
  { format, reading, values }: Options
) {
  const database = Database.make(client, name)
  if (pieces.length > 1 && values !== undefined) {
    return yield* usageError(`values are for one statement, but there are ${pieces.length}`)
  }
  // Send reads one by one, because a batch would need the leader and a token with the role `write`.
  if (pieces.length === 1 || pieces.every(isRead)) {
    for (const piece of pieces) {
      const place = pieces.length === 1 ? "" : `line ${piece.line}: `
      const result = yield* Effect.mapError(
        database.execute(piece.sql, values, reading),
        (error) => ResultFormats.toFailed(error, (message) => isRead(piece) ? replaceOutcome(message, place) : message)
      )
      yield* ResultFormats.print(format, [result])
    }
    return
  }
  if (reading.consistency !== "linearizable") return yield* usageError("--consistency: only for statements that read")
  const isMigration = pieces.some(turnsOffKeys)
  const requests = LongScript.toRequests(pieces.map(({ sql }) => ({ sql, values: [], isScript: isMigration })))
  // If the script needs several requests, check its statements here for zero bytes and for
  // parameters without a value. SQLite would report neither: it cuts a statement off at a zero
  // byte, and treats such a parameter as null.
  const problem = requests.length > 1 ? pieces.map(problemOf).find(Boolean) : undefined
  if (problem !== undefined) return yield* usageError(`${problem}; nothing was run`)
  const ran = requests.length > 1
    ? LongScript.run(Access.make(client, name), requests, isMigration)
    : isMigration
    ? Effect.as(database.migrate(pieces.map(({ sql }) => sql).join("\n;")), [])
    : database.batch(pieces.map(({ sql }) => ({ sql })))
  const results = yield* Effect.mapError(ran, located(pieces))
  if (!isMigration) yield* ResultFormats.print(format, results)
  else if (format === "table") yield* Console.log(`ran ${counted(pieces.length, "statement")}`)
})
