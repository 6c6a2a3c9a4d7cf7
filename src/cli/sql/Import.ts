/** `titan sql NAME --import FILE`: copies a SQLite file or a dump, all or nothing. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { constants } from "node:buffer"
import { statSync } from "node:fs"
import type * as Access from "../../features/sql/client/Access.ts"
import { type DatabaseError, detailOf } from "../../features/sql/client/DatabaseError.ts"
import * as Imports from "../../features/sql/client/Imports.ts"
import * as Database from "../../features/sql/Database.ts"
import { keywordOf } from "../../features/sql/model/SqlText.ts"
import type { Piece } from "../../features/sql/model/StatementSplitter.ts"
import { byteSize, counted } from "../../services/text/Wording.ts"
import { CommandFailed, unavailable, usageError } from "../ExitCodes.ts"
import * as StandardError from "../text/StandardError.ts"
import * as DumpText from "./DumpText.ts"
import { reading, refusal } from "./ImportErrors.ts"
import * as LocalFile from "./LocalFile.ts"
import * as ResultFormats from "./ResultFormats.ts"
import { turnsOffKeys } from "./Run.ts"

/**
 * An import that is ready to send. `path` is a SQLite file with the content of the user's `file`.
 */
interface Opened extends LocalFile.Origin {
  readonly path: string
  /**
   * True if the user gave the dump with `--file` instead of `--import`. Errors are then worded as
   * for a SQL script.
   */
  readonly isScript?: boolean
}

const progressMs = 5000

/** The database errors that are caused by the content of the imported file. */
const refusingReasons: ReadonlySet<DatabaseError["reason"]> = new Set(["Statement", "Constraint", "Refused", "Limit"])

const lost = (): CommandFailed =>
  new CommandFailed({
    exitCode: unavailable,
    tag: "Unavailable",
    outcome: "not-applied",
    message:
      `not applied: the upload broke off ${Imports.attemptsMax} times; check the cluster with titan status, and run the command again`
  })

/** Prepares a file, which stays open until the scope closes. */
export const open = Effect.fnUntraced(function*(origin: LocalFile.Origin) {
  const { file } = origin
  if (!(yield* reading(file, () => statSync(file).isFile()))) return yield* usageError(`${file} is no regular file`)
  const isDatabase = yield* reading(file, () => DumpText.isDatabase(file))
  return { ...origin, path: isDatabase ? yield* LocalFile.freeze(origin) : (yield* LocalFile.load(origin, file)).path }
})

const upload = Effect.fnUntraced(
  function*(client: Access.Client, name: string, { file, isScript = false, path }: Opened, mayOverwrite: boolean) {
    const { bytes, read } = yield* LocalFile.toSource(file, path)
    let sent = 0
    const counting: typeof read = (at, length) => {
      sent = at + length
      return read(at, length)
    }
    const progress = Effect.suspend(() =>
      Console.error(
        sent < bytes ? `uploaded ${byteSize(sent)} of ${byteSize(bytes)}` : "the leader is importing the file"
      )
    )
    if (process.stderr.isTTY) yield* Effect.forkScoped(Effect.forever(Effect.delay(progress, progressMs)))
    const imported = yield* Imports.run(client, name, { bytes, read: counting }, mayOverwrite).pipe(
      Effect.mapError((error) => {
        if (error._tag === "UploadLost") return lost()
        const isRefused = error._tag === "DatabaseError" && refusingReasons.has(error.reason)
        return isRefused && !isScript ? refusal(file, detailOf(error)) : ResultFormats.toFailed(error)
      }),
      Effect.onInterrupt(() =>
        StandardError.warn(
          sent < bytes
            ? "nothing was imported"
            : "the leader may still import the whole file, even if no table shows yet; a second import without --overwrite refuses tables that exist"
        )
      )
    )
    for (const warning of imported.warnings) yield* StandardError.warn(ResultFormats.visible(warning))
    return imported
  },
  Effect.scoped
)

export const run = Effect.fnUntraced(
  function*(client: Access.Client, name: string, opened: Opened, mayOverwrite: boolean) {
    const { rows, tables } = yield* upload(client, name, opened, mayOverwrite)
    return {
      json: { database: name, file: opened.file, tables, rows },
      text: `imported ${counted(tables, "table")} with ${counted(rows, "row")} into database ${name}`
    }
  }
)

/**
 * Loads the text of `--file` into a local database if it is a dump, that is, if it only creates and
 * fills its own tables. Returns `undefined` for any other script. The caller sends such a script to
 * the leader, which reports any errors in it.
 */
export const openDump = Effect.fnUntraced(function*(file: string, input: DumpText.Input) {
  const origin = { file, extensions: [] }
  let isMigration = false
  let hasDrops = false
  // A dump must be imported, and can't run as a script, if it is longer than a JavaScript string
  // can be, or if it inserts into `sqlite_schema`.
  let needsImport = (typeof input === "string" ? statSync(input).size : input.length) > constants.MAX_STRING_LENGTH
  const accepts = (piece: Piece): boolean => {
    isMigration ||= turnsOffKeys(piece)
    needsImport ||= /^insert\s+into\s+sqlite_(?:schema|master)\b/i.test(piece.sql)
    const isDrop = !needsImport && keywordOf(piece.sql) === "drop"
    hasDrops ||= isDrop
    return isDrop || DumpText.isSelfContained(piece.sql)
  }
  const loaded = yield* Effect.catchIf(
    LocalFile.load(origin, input, accepts),
    () => !needsImport,
    () => Effect.undefined
  )
  return loaded && { ...origin, ...loaded, isScript: true, isMigration, hasDrops, needsImport }
})

type Dump = NonNullable<Effect.Success<ReturnType<typeof openDump>>>

/** Imports a dump. Returns false if its statements have to run as a script instead. */
export const runDump = Effect.fnUntraced(function*(client: Access.Client, name: string, dump: Dump) {
  if (dump.hasDrops) return yield* Effect.as(LocalFile.checkQuotes(dump, dump.path), false)
  if (dump.needsImport) return yield* Effect.as(run(client, name, dump, false), true)
  const present = yield* Database.make(client, name).all<{ name: string }>("select name from sqlite_schema")
  // If the database already has a table or another object with a name that the dump uses, run the
  // dump as a script. If it says `create table if not exists`, its rows are then added to the
  // existing tables.
  if (present.some((one) => dump.names.has(one.name.toLowerCase()))) return false
  // Upload only a dump that turns foreign keys off. Any other must run as a script, which checks
  // the foreign keys of each statement and prints its results.
  if (dump.isMigration) return yield* Effect.as(upload(client, name, dump, false), true)
  return yield* Effect.as(LocalFile.checkQuotes(dump, dump.path), false)
})
