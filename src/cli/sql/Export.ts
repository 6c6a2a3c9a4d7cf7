/** `titan sql NAME --export FILE`: saves a database as a SQLite file. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { randomUUID } from "node:crypto"
import { existsSync, statSync } from "node:fs"
import { link, open, rename, rm } from "node:fs/promises"
import { dirname, join } from "node:path"
import * as Access from "../../features/sql/client/Access.ts"
import * as Database from "../../features/sql/Database.ts"
import { exportHeads } from "../../features/sql/model/Messages.ts"
import * as BackupTarget from "../../layers/storage/backups/BackupTarget.ts"
import { interruptionOf } from "../../services/errors/ReleasedTexts.ts"
import { byteSize } from "../../services/text/Wording.ts"
import { messageOf } from "../../support/Properties.ts"
import * as Client from "../Client.ts"
import { CommandFailed, failed, notMet, unavailable, usageError } from "../ExitCodes.ts"

export const failure = (exitCode: number, tag: string, message: string): CommandFailed =>
  new CommandFailed({ exitCode, tag, message })

const exists = (file: string): CommandFailed =>
  failure(notMet, "FileExists", `${file} exists; choose another name, or replace it with --overwrite`)

export const io = <A>(file: string, operation: () => Promise<A>): Effect.Effect<A, CommandFailed> =>
  Effect.uninterruptible(Effect.tryPromise({
    try: operation,
    catch: (error) => failure(failed, "StorageError", `cannot write ${file}: ${messageOf(error)}`)
  }))

/**
 * Checks that the export may be written to `file`. Returns its path with symbolic links resolved.
 */
export const checkTarget = Effect.fnUntraced(function*(file: string, mayOverwrite: boolean) {
  if (file === "" || (yield* io(file, () => BackupTarget.isStream(file)))) {
    return yield* usageError("--export: expected the name of a regular file")
  }
  const path = yield* io(file, () => BackupTarget.fileAt(file))
  if (!existsSync(dirname(path))) {
    return yield* failure(failed, "StorageError", `cannot write ${file}: create the folder ${dirname(path)} first`)
  }
  if (!mayOverwrite && existsSync(path)) return yield* exists(file)
  // Refuse a leftover WAL or journal of an earlier file, because SQLite would apply it to the
  // export.
  const log = [`${path}-wal`, `${path}-journal`].find((one) =>
    (statSync(one, { throwIfNoEntry: false })?.size ?? 0) > 0
  )
  if (log === undefined) return path
  return yield* failure(
    notMet,
    "FileExists",
    `${log} exists; close the program that uses ${file}, or choose another name`
  )
})

/**
 * Gives a file its final name. Returns false if that name is taken and may not be overwritten. It
 * tries `link` first, because `rename` would replace a file that has appeared meanwhile. Some file
 * systems have no links, so `rename` is the fallback.
 */
const install = async (from: string, to: string, mayOverwrite: boolean): Promise<boolean> => {
  if (!mayOverwrite && await link(from, to).then(() => true, () => false)) return true
  if (!mayOverwrite && existsSync(to)) return false
  await rename(from, to)
  return true
}

/** Gives a synced file its final name. */
export const publish = Effect.fnUntraced(function*(temporary: string, path: string, mayOverwrite: boolean) {
  if (!(yield* io(path, () => install(temporary, path, mayOverwrite)))) return yield* exists(path)
  yield* io(path, () => BackupTarget.syncName(path))
})

const notWritten = (file: string) => (error: Client.Refusal): CommandFailed => {
  const { message, ...others } = Client.toReadFailure(error)
  // The export arrives through a subscription. If that is interrupted, the error has advice for
  // programmers, so replace it with advice for users of this command.
  const problem = interruptionOf({ ...error, message })
  const cause = problem === undefined ? message : `${problem}; run the command again`
  return new CommandFailed({ ...others, message: `${file} was not written: ${cause}` })
}

export const run = Effect.fnUntraced(
  function*(client: Access.Client, name: string, path: string, mayOverwrite: boolean) {
    const temporary = join(dirname(path), `.titan-export-${randomUUID()}`)
    const handle = yield* Effect.acquireRelease(
      io(path, () => open(temporary, "wx", 0o600)),
      (opened) => Effect.ignore(io(path, () => opened.close().finally(() => rm(temporary, { force: true }))))
    )
    let head: ReturnType<typeof exportHeads.decode> | undefined
    const receive = (message: Uint8Array): Effect.Effect<void, CommandFailed> => {
      if (head !== undefined) return io(path, () => handle.appendFile(message))
      head = exportHeads.decode(message)
      return Effect.void
    }
    // Get the database's current revision with a linearizable read, so that the export includes all
    // writes that have been acknowledged.
    const { revision } = yield* Effect.mapError(Database.make(client, name).execute("select 1"), notWritten(path))
    const messages = Access.make(client, name).subscribe({ _tag: "Export", revision })
    yield* Stream.runForEach(Stream.mapError(messages, notWritten(path)), receive)
    const { size } = yield* io(path, () => handle.sync().then(() => handle.stat()))
    if (head === undefined || size !== head.bytes) {
      return yield* failure(unavailable, "Unavailable", `${path} was not written: the copy is incomplete; try again`)
    }
    yield* publish(temporary, path, mayOverwrite)
    return {
      json: { database: name, file: path, revision: head.revision, sizeBytes: size },
      text: `saved database ${name} at revision ${head.revision} in ${path}: ${byteSize(size)}`
    }
  },
  Effect.scoped
)
