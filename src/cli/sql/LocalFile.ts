/**
 * Prepares the SQLite file that an import uploads. That is either a consistent state of the user's
 * database file, or a temporary database into which a dump was loaded.
 */
import * as Effect from "effect/Effect"
import { closeSync, fstatSync, mkdtempSync, openSync, readSync, realpathSync, rmSync, statSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import type { DatabaseSync, DatabaseSyncOptions } from "node:sqlite"
import type { Source } from "../../features/sql/client/Imports.ts"
import { codeOf as errorCodeOf, fullCode } from "../../features/sql/engine/Failures.ts"
import { blame, definitionsOf, hasTable, probeOf, problemOf } from "../../features/sql/engine/FileSchema.ts"
import { openWith } from "../../features/sql/engine/UserFunctions.ts"
import { ignoreSchemaErrors } from "../../features/sql/model/Sqlite.ts"
import { codeOf, keywordOf } from "../../features/sql/model/SqlText.ts"
import { commentProblem, controlOf, type Piece } from "../../features/sql/model/StatementSplitter.ts"
import { messageOf } from "../../support/Properties.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import * as DumpText from "./DumpText.ts"
import { cannotRead, reading, refusal } from "./ImportErrors.ts"

/** The file to import, as messages name it, and the SQLite extensions that it needs. */
export interface Origin {
  readonly file: string
  readonly extensions: ReadonlyArray<string>
}

const noScratch = (error: unknown): CommandFailed =>
  new CommandFailed({
    exitCode: failed,
    tag: "StorageError",
    outcome: "not-applied",
    message: `not applied: cannot write a copy in ${tmpdir()} (${
      messageOf(error)
    }); set TMPDIR to a folder with enough room`
  })

const scratchPath = Effect.map(
  Effect.acquireRelease(
    Effect.try({ try: () => mkdtempSync(join(tmpdir(), "titan-import-")), catch: noScratch }),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true, force: true }))
  ),
  (folder) => join(folder, "copy.db")
)

const connect = ({ extensions, file }: Origin, path: string, options: DatabaseSyncOptions) =>
  Effect.acquireRelease(
    reading(file, () => openWith(path, options, { extensions, functions: [], call: () => ({ value: null }) })),
    (database) => Effect.sync(() => database.close())
  )

/**
 * Returns the path of a file that has all commits of the user's database, and doesn't change until
 * the scope closes. That is the user's file itself if possible, and otherwise a copy.
 */
export const freeze = Effect.fnUntraced(function*(origin: Origin) {
  const { file } = origin
  const database = yield* connect(origin, file, { readOnly: true, timeout: 5000 })
  const pragma = (name: string): number => Number(database.prepare(`pragma ${name}`).get()?.[name])
  ignoreSchemaErrors(database)
  if (yield* reading(file, () => 2 * pragma("freelist_count") > pragma("page_count"))) {
    const path = yield* scratchPath
    // More than half of the pages are free, so copy the file without them. That fails if an index
    // needs a function that only the servers have, and the free pages are then uploaded too.
    if (problemOf(() => database.prepare("vacuum into ?").run(path)) === undefined) return path
  }
  yield* reading(file, () => database.exec("begin; pragma schema_version"))
  // If the WAL is empty, the file needs no copy. The read transaction that has just begun keeps
  // checkpoints from changing it.
  if ((statSync(`${realpathSync(file)}-wal`, { throwIfNoEntry: false })?.size ?? 0) === 0) return file
  const path = yield* scratchPath
  const { backup } = process.getBuiltinModule("node:sqlite")
  yield* Effect.uninterruptible(
    Effect.tryPromise({ try: () => backup(database, path, { rate: 2 ** 30 }), catch: noScratch })
  )
  return path
})

export const toSource = Effect.fnUntraced(function*(file: string, path: string) {
  const handle = yield* Effect.acquireRelease(
    reading(file, () => openSync(path, "r")),
    (it) => Effect.sync(() => closeSync(it))
  )
  const read = (at: number, length: number): Uint8Array => {
    const piece = Buffer.allocUnsafe(length)
    if (readSync(handle, piece, 0, length, at) < length) throw new Error("it has become shorter")
    // Turns WAL mode off in the header, because the leader gets no WAL.
    return at === 0 ? piece.fill(1, 18, 20) : piece
  }
  const source: Source<CommandFailed> = {
    bytes: fstatSync(handle).size,
    read: (at, length) => reading(file, () => read(at, length))
  }
  return source
})

/** Runs the statements of a dump as one transaction, under the lenient rules of `sqlite3`. */
class Loader {
  readonly #file: string
  readonly #database: DatabaseSync
  /** The line number of a `begin` statement whose `commit` has not been read yet. */
  begunAt: number | undefined
  statements = 0

  constructor(file: string, database: DatabaseSync) {
    this.#file = file
    this.#database = database
    database.enableDefensive(false)
    // Forbid `attach`, so that a dump can't read or write other files.
    database.limits.attach = 0
    database.exec("pragma journal_mode = memory; pragma synchronous = off; pragma cache_size = -262144; begin")
  }

  #run({ line, sql }: Piece): void {
    const keyword = keywordOf(sql)
    const control = keyword === "insert" ? undefined : controlOf(codeOf(sql))
    if (control === "rollback") throw new Error("the dump is rolled back, as sqlite3 does for a damaged file")
    if (sql.includes("\0")) throw new Error("the statement contains the character U+0000")
    const problem = commentProblem(sql)
    if (problem !== undefined) throw new Error(problem)
    if (control !== undefined) return void (this.begunAt = control === "begin" ? line : undefined)
    const isTuning = keyword === "vacuum" ||
      (keyword === "pragma" && !/\b(?:writable_schema|user_version|application_id)\b/i.test(sql))
    // Skip `delete from sqlite_sequence` if that table doesn't exist. A dump can have the statement
    // without any `autoincrement` table, because the original file keeps `sqlite_sequence` after
    // the last such table is dropped.
    const clearsNothing = /^delete from "?sqlite_sequence\b/i.test(sql) && !hasTable(this.#database, "sqlite_sequence")
    if (!isTuning && !clearsNothing) this.#database.exec(sql)
    this.statements++
  }

  run(piece: Piece): CommandFailed | undefined {
    // Drop the `.dbconfig` line with which the output of `.recover` in `sqlite3` begins. It is a
    // command of that shell, and not SQL.
    const sql = piece.sql.replace(/^\.dbconfig .*\s*/, "")
    try {
      this.#run({ ...piece, sql })
      return undefined
    } catch (error) {
      if (errorCodeOf(error) === fullCode) return noScratch(error)
      const problem = `line ${piece.line}: ${messageOf(error)}`
      if (this.statements > 0) return refusal(this.#file, problem)
      return cannotRead(this.#file, {
        message: `it is no SQLite file or dump (${problem}); for other statements, use --file`
      })
    }
  }
}

/** Loads a dump into a scratch file. Fails at the first statement that `accepts` refuses. */
export const load = Effect.fnUntraced(
  function*(origin: Origin, input: DumpText.Input, accepts: (piece: Piece) => boolean = () => true) {
    const { file } = origin
    const path = yield* scratchPath
    const database = yield* connect(origin, path, {
      enableForeignKeyConstraints: false,
      enableDoubleQuotedStringLiterals: true
    })
    const loader = new Loader(file, database)
    const batches = DumpText.statementsOf(DumpText.chunksOf(input))
    yield* Effect.addFinalizer(() => Effect.sync(() => batches.return(undefined)))
    const read = Effect.try({
      try: () => batches.next(),
      catch: (error) =>
        error instanceof DumpText.NotText
          ? usageError(
            `${file} is no SQLite file, and is not UTF-8; unpack it, save it as UTF-8, or import the file of its database`
          )
          : cannotRead(file, error)
    })
    for (let next = yield* read; next.done !== true; next = yield* read) {
      for (const piece of next.value) {
        const failure = accepts(piece)
          ? loader.run(piece)
          : refusal(file, `line ${piece.line} does more than create and fill tables; use --import`)
        if (failure !== undefined) return yield* failure
      }
      // Yield after each chunk, so that Ctrl-C can interrupt a long load.
      yield* Effect.yieldNow
    }
    if (loader.begunAt !== undefined) {
      return yield* refusal(file, `line ${loader.begunAt}: begin has no commit, so the dump is incomplete`)
    }
    yield* Effect.try({ try: () => database.exec("commit"), catch: noScratch })
    const names = yield* reading(file, () => definitionsOf(database).map(({ name }) => name.toLowerCase()))
    if (names.length === 0) return yield* refusal(file, "it has no tables")
    return { path, names: new Set(names), statements: loader.statements }
  }
)

/**
 * Fails if a definition in the schema uses double quotes for a string, which the servers' SQLite
 * doesn't accept. The leader checks an uploaded file for that, so call this function only if the
 * content is sent as statements instead.
 */
export const checkQuotes = Effect.fnUntraced(function*(origin: Origin, path: string) {
  const lenient = yield* connect(origin, path, { readOnly: true, enableDoubleQuotedStringLiterals: true })
  const strict = yield* connect(origin, ":memory:", {})
  const definitions = yield* reading(origin.file, () => definitionsOf(lenient))
  for (const { sql } of definitions) problemOf(() => strict.prepare(sql).run())
  for (const one of definitionsOf(strict)) {
    const probe = (database: DatabaseSync): string | undefined =>
      problemOf(() => database.prepare(probeOf(database, one)))
    if (probe(strict) === undefined || probe(lenient) !== undefined) continue
    return yield* refusal(origin.file, blame(strict, one, () => probe(strict)))
  }
}, Effect.scoped)
