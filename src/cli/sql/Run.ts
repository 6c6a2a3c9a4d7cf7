/** Runs the statements of an argument or a file, all or none. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import type { Reading } from "../../layers/kv/Client.ts"
import type { Database, SqlFailure, Values } from "../../layers/sql/Database.ts"
import { codeOf, keywordOf } from "../../layers/sql/model/SqlText.ts"
import { counted } from "../../services/text/Wording.ts"
import { type CommandFailed, usageError } from "../Outcome.ts"
import * as Results from "./Results.ts"
import * as Script from "./Script.ts"

export interface Options {
  readonly format: Results.Format
  readonly reading: Reading
  readonly values?: Values | undefined
}

const readingWords: ReadonlySet<string> = new Set(["select", "values", "explain"])

const isRead = ({ sql }: Script.Piece): boolean => readingWords.has(keywordOf(sql))

/** Dumps of `sqlite3` have this statement, and so have scripts that rebuild a table. */
const turnsOffKeys = ({ sql }: Script.Piece): boolean => /^pragma\s+foreign_keys\s*=\s*(?:off|0|false|no)\b/i.test(sql)

/** Returns the statements without `begin` and `commit`, because they all run as one transaction. */
export const parse = (text: string, name: string): Effect.Effect<ReadonlyArray<Script.Piece>, CommandFailed> => {
  const statements: Array<Script.Piece> = []
  let begun: Script.Piece | undefined
  for (const piece of Script.split(text)) {
    const control = Script.controlOf(codeOf(piece.sql))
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

/** Names the line of the statement that has failed. */
const located = (pieces: ReadonlyArray<Script.Piece>) => (error: SqlFailure): CommandFailed =>
  Results.toFailed(error, (message) => {
    if (
      error._tag === "TooLarge" || (error._tag === "DatabaseError" && error.message.includes("a batch has at most"))
    ) {
      return `${message.split(";")[0]}; split the statements, or run them in sqlite3 and load its file with --import`
    }
    return message.replace(
      /^(not applied: )statement (\d+)/,
      (_, outcome, position) => `${outcome}line ${pieces[Number(position) - 1]?.line}`
    )
  })

export const run = Effect.fnUntraced(function*(
  database: Database,
  pieces: ReadonlyArray<Script.Piece>,
  { format, reading, values }: Options
) {
  if (pieces.length > 1 && values !== undefined) {
    return yield* usageError(`values are for one statement, but there are ${pieces.length}`)
  }
  // A batch would need the leader, and the role `write`.
  if (pieces.length === 1 || pieces.every(isRead)) {
    for (const piece of pieces) {
      const place = pieces.length === 1 ? "" : `line ${piece.line}: `
      const outcome = isRead(piece) ? place : "$&"
      const result = yield* Effect.mapError(
        database.execute(piece.sql, values, reading),
        (error) => Results.toFailed(error, (message) => message.replace(/^not applied: /, outcome))
      )
      yield* Results.print(format, [result])
    }
    return
  }
  if (reading.consistency !== "linearizable") return yield* usageError("--consistency: only for statements that read")
  if (!pieces.some(turnsOffKeys)) {
    const results = yield* Effect.mapError(database.batch(pieces.map(({ sql }) => ({ sql }))), located(pieces))
    return yield* Results.print(format, results)
  }
  yield* Effect.mapError(database.migrate(pieces.map(({ sql }) => sql).join("\n;")), located(pieces))
  if (format === "table") yield* Console.log(`ran ${counted(pieces.length, "statement")}`)
})
