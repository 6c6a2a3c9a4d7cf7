/** The first argument of `titan snapshot status` and `restore`: a backup or an archive. */
import * as Argument from "effect/cli/Argument"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { readdir, stat } from "node:fs/promises"
import { Archive, ArchiveError } from "../../features/archive/Archive.ts"
import * as ArchiveLocation from "../../features/archive/places/ArchiveLocation.ts"
import * as Forks from "../../features/archive/reading/Forks.ts"
import * as Histories from "../../features/archive/reading/Histories.ts"
import { notReplayed, summarize } from "../../layers/kv/store/Summary.ts"
import * as BackupFile from "../../layers/storage/backups/BackupFile.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import { toFailed } from "./SnapshotSave.ts"
import * as WrongFileTypes from "./WrongFileTypes.ts"

export const argument = Argument.String("FILE|LOCATION").pipe(
  Argument.withDescription(
    "A file from titan snapshot save, or a .snapshot file of a data directory, with the file pages beside it if there is one; - reads standard input. Or an archive: its directory, or s3://BUCKET/PREFIX"
  )
)

export const kindOf = (path: string): Effect.Effect<"archive" | "file" | "missing"> =>
  Effect.promise(async () => {
    if (path === "-") return "file"
    const found = await stat(path).catch(() => stat(Forks.parse(path).location)).catch(() => undefined)
    if (found !== undefined) return found.isDirectory() ? "archive" : "file"
    return /^\s*(?:s3:|[a-z][a-z0-9+.-]+:\/)/i.test(path) ? "archive" : "missing"
  })

const isAbsent = (path: string): Effect.Effect<boolean> =>
  Effect.promise(() => stat(path).then(() => false, (error) => propertiesOf(error).code === "ENOENT"))

/**
 * Reads the whole backup to check it: verifies its checksum, and decodes every session and key as a
 * server would at its start. A backup from a pipe is first copied to the system's temporary folder,
 * or to the folder `spare` if that fails.
 */
export const examine = Effect.fnUntraced(function*(path: string, spare?: string) {
  const name = path === "-" ? "standard input" : path
  if (path !== "-" && (yield* isAbsent(path))) {
    const message = `there is no backup file or archive at ${path}. Check the path`
    return yield* new CommandFailed({ exitCode: failed, message, tag: "StorageError" })
  }
  const beginning = yield* WrongFileTypes.readFirstBytes(path)
  const backup = yield* Effect.mapError(BackupFile.open(path, spare), (error) => {
    const problem = error.reason === "Corrupt" ? WrongFileTypes.describeOtherFile(beginning) : undefined
    return problem === undefined
      ? toFailed("standard input")(error)
      : new CommandFailed({ exitCode: failed, message: `${name} is not a backup: ${problem}`, tag: error._tag })
  })
  const summary = yield* summarize(backup.content)
  return "problem" in summary ? yield* unsupported(name, summary.problem) : { backup, summary }
})

export const unsupported = (name: string, problem: string): CommandFailed =>
  new CommandFailed({
    exitCode: failed,
    message: `${name} is undamaged, but ${
      problem === notReplayed ? problem : `servers of this version cannot start from it: ${problem}`
    }`,
    tag: "Unsupported"
  })

/**
 * Returns an error message if `path` looks like a server's data directory or a directory with
 * backups, either of which a user may mistake for an archive.
 */
const describeOtherDirectory = async (path: string): Promise<string | undefined> => {
  const names = await readdir(path).catch(() => [])
  const hasSnapshots = names.some((name) => name.endsWith(".snapshot"))
  if (!names.some((name) => name.endsWith(".wal"))) {
    return hasSnapshots ? `${path} is a directory with backups, and no archive. Name a file in it` : undefined
  }
  const advice = hasSnapshots ? "Name a .snapshot file in it, read it" : "Read it"
  return `${path} is the data directory of a server, and no archive. ${advice} with titan inspect, or use titan recover`
}

const onOutage = (problem: string): Effect.Effect<void> =>
  Console.error(`Waiting a few minutes for the archive: ${problem}`)

/** Runs `use` with the archive at `location`, and converts the errors of the archive. */
export const withArchive = Effect.fnUntraced(function*<A, E, R>(
  given: string,
  use: (archive: Archive["Service"]) => Effect.Effect<A, E | ArchiveError, R>
): Effect.fn.Return<A, E | CommandFailed, R> {
  const { location, side } = Forks.parse(given)
  const problem = ArchiveLocation.problem(location)
  if (problem !== undefined) return yield* usageError(problem)
  const other = yield* Effect.promise(() => describeOtherDirectory(location))
  const run = Effect.gen(function*() {
    const archive = yield* Archive
    // `other` is set if the directory looks like a data directory or a directory with backups.
    // Report that only if it holds no archive, because automatic backups and an archive may share a
    // directory.
    if (other !== undefined && (yield* Histories.listAll(archive)).length === 0) {
      return yield* new ArchiveError({ reason: "NotRestorable", message: other })
    }
    return yield* use(side === undefined ? archive : yield* Forks.side(archive, side))
  })
  return yield* Effect.mapError(
    Effect.provide(run, ArchiveLocation.layer(location, process.env, { onOutage })),
    (error): E | CommandFailed =>
      error instanceof ArchiveError
        ? new CommandFailed({ exitCode: failed, message: error.message, tag: error._tag })
        : error
  )
})
