/**
 * `titan sql NAME --export FILE --archive LOCATION`: saves a database of an archive as a SQLite
 * file.
 *
 * The export needs room for the archive's snapshot, the log after that snapshot, and two copies of
 * the database. It stores them in a hidden folder beside FILE, because the system's temporary
 * folder may be too small.
 */
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { truncateSync } from "node:fs"
import { mkdtemp, open, rm } from "node:fs/promises"
import { dirname, join } from "node:path"
import * as ArchiveReader from "../../features/archive/reading/ArchiveReader.ts"
import { formatTime } from "../../features/archive/reading/Periods.ts"
import { locationOf } from "../../features/archive/reading/RestorePlan.ts"
import { Exporter } from "../../features/sql/engine/Exporter.ts"
import { machinePrefix } from "../../features/sql/model/Limits.ts"
import { attempt } from "../../layers/storage/backups/BackupFile.ts"
import * as Restore from "../../layers/storage/backups/Restore.ts"
import { databaseOf } from "../../services/status/MachineStatus.ts"
import type { StorageError } from "../../services/Storage.ts"
import { byteSize, listed } from "../../services/text/Wording.ts"
import { messageOf } from "../../support/Properties.ts"
import { warnOfForks, withAllHistories } from "../data/OtherHistories.ts"
import { type CommandFailed, failed, notMet } from "../ExitCodes.ts"
import * as StandardError from "../text/StandardError.ts"
import { failure, io, publish } from "./Export.ts"
import * as LocalReplay from "./LocalReplay.ts"
import { type Doubt, SkippedMachines } from "./SkippedMachines.ts"

export interface Options {
  readonly location: string
  readonly moment: ArchiveReader.Moment
  readonly name: string
  readonly path: string
  readonly mayOverwrite: boolean
}

const pieceBytes = 1 << 20

/**
 * Downloads and verifies the snapshot and its log, and stores them at `path`, because a replay
 * reads them more than once. Returns a stream of that file.
 */
const download = Effect.fnUntraced(function*(source: Restore.Source, path: string, skipped: SkippedMachines) {
  const { entries = Stream.empty, last = source.snapshot.last } = source.log ?? {}
  const seen = Stream.tap(entries, (batch) => Effect.sync(() => batch.forEach((entry) => skipped.see(entry))))
  const replay = { base: source.snapshot.last.index, last: last.index, levelMin: 0 }
  const file = yield* Effect.acquireRelease(
    attempt("write", path, () => open(path, "wx+", 0o600)),
    (opened) => Effect.promise(() => opened.close())
  )
  yield* Stream.runForEach(
    Restore.contentOf({ ...source, log: { last, entries: seen } }, { replay }),
    (piece) => attempt("write to", path, () => file.writeFile(piece))
  )
  return Stream.unfold(0, (at) =>
    Effect.map(
      attempt("read", path, () => file.read(Buffer.allocUnsafe(pieceBytes), 0, pieceBytes, at)),
      ({ buffer, bytesRead }) => bytesRead === 0 ? undefined : [buffer.subarray(0, bytesRead), at + bytesRead] as const
    ))
})

const noDatabase = (name: string, machines: Iterable<string>, moment: string): CommandFailed => {
  const others = [...machines].flatMap((machine) => databaseOf(machine) ?? [])
  const found = others.length === 0 ? "It had none" : `It had ${listed(others)}`
  const message = `the cluster had no database ${name} at ${moment}. ${found}. Check the name, or choose a later moment`
  return failure(notMet, "NotFound", message)
}

const describeDoubt = ({ index, machine }: Doubt): string =>
  `the transaction at revision ${index} uses keys or jobs, and follows commands of the state machine ${machine}, which only your program has`

const withProgram = "restore a server from the archive, start your program in the new directory, and export from there"

const refuseCall = (name: string) => ({ problem: `it needs your program's function ${name}(), so ${withProgram}` })

/**
 * Copies a database into a plain SQLite file. The schema may use SQL functions of the user's
 * program, which `titan` lacks. SQLite needs them to be defined, although it calls none for a copy.
 * So each function that SQLite reports as missing gets a stub, and the copy starts again.
 */
const copy = (from: string, to: string, missing: ReadonlyArray<string> = []): void => {
  const functions = missing.map((name) => ({ name, deterministic: true }))
  const exporter = new Exporter({ path: from, additions: { extensions: [], functions, call: refuseCall } })
  try {
    exporter.copyTo(to)
  } catch (error) {
    const [, name] = /^no such function: (.+)$/.exec(messageOf(error)) ?? []
    if (name === undefined || missing.includes(name)) throw error
    truncateSync(to)
    copy(from, to, [...missing, name])
  } finally {
    exporter.close()
  }
}

const save = Effect.fnUntraced(
  function*({ location, mayOverwrite, moment, name, path }: Options, opened: ArchiveReader.Opened) {
    const folder = yield* Effect.acquireRelease(
      io(path, () => mkdtemp(join(dirname(path), ".titan-export-"))),
      (made) => Effect.ignore(io(path, () => rm(made, { recursive: true, force: true })))
    )
    const machine = machinePrefix + name
    const skipped = new SkippedMachines(machine)
    const content = yield* download(opened, join(folder, "source"), skipped)
    for (const head of yield* LocalReplay.machinesIn(content)) skipped.open(head)
    const time = formatTime(opened.timeMs)
    const { index } = (opened.log ?? opened.snapshot).last
    const machines = [...skipped.opened.keys()]
    if (!machines.includes(machine)) return yield* noDatabase(name, machines, `${time} (revision ${index})`)
    const { doubts } = skipped
    const serious = doubts.find(({ hasSchema }) => !hasSchema)
    if (serious !== undefined) {
      const message = `${path} was not written, because its rows could be wrong: ${describeDoubt(serious)}. ` +
        `Use --at-revision ${serious.index - 1}, or ${withProgram}`
      return yield* failure(failed, "Unsupported", message)
    }
    const { file, revision } = yield* LocalReplay.run({ content, folder, machine, machines })
    const temporary = join(folder, "export")
    const handle = yield* Effect.acquireRelease(
      io(path, () => open(temporary, "wx", 0o600)),
      (made) => Effect.promise(() => made.close())
    )
    yield* io(path, async () => copy(file, temporary))
    const { size } = yield* io(path, () => handle.sync().then(() => handle.stat()))
    yield* publish(temporary, path, mayOverwrite)
    yield* warnOfForks(location, moment, opened)
    for (const problem of opened.damage()) yield* StandardError.warn(problem)
    for (const doubt of doubts) {
      yield* StandardError.warn(
        `${describeDoubt(doubt)}. If that machine has storeCommandOf, rows may be wrong: ${withProgram}`
      )
    }
    const history = locationOf(location, opened.history)
    return {
      json: { database: name, file: path, revision, sizeBytes: size, at: time, atRevision: index, location: history },
      text: `saved database ${name} as it was at revision ${index} (${time}) in ${path}: ${byteSize(size)}\n` +
        `The database comes from the history ${history}. Its last change until then has revision ${revision}.`
    }
  },
  Effect.scoped
)

export const run = (options: Options) =>
  withAllHistories(
    options.location,
    (archive) =>
      ArchiveReader.read(archive, options.moment, (opened) => save({ ...options, location: archive.location }, opened))
  ).pipe(
    Effect.catchTag(
      "StorageError",
      ({ _tag, message }: StorageError) =>
        Effect.fail(failure(failed, _tag, `${options.path} was not written: ${message}`))
    ),
    // Show only errors, because the replay's progress messages are meant for a server's log.
    Effect.provideService(References.MinimumLogLevel, "Error")
  )
