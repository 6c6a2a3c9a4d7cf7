/**
 * Runs `titan machine export`. Each source yields a snapshot, and an archive also the entries up to
 * the chosen moment. If those change the state, the user's program computes the new one, and stores
 * it as a snapshot would. So all sources give the same lines.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import type { Entry } from "../../../domain/Entry.ts"
import * as ArchiveReader from "../../../features/archive/reading/ArchiveReader.ts"
import { formatTime } from "../../../features/archive/reading/Periods.ts"
import * as BackupFile from "../../../layers/storage/backups/BackupFile.ts"
import type { Source } from "../../../layers/storage/backups/Restore.ts"
import * as DropEntries from "../../../services/machine/encoding/DropEntries.ts"
import { commandsIn } from "../../../services/machine/interface/EntryCommand.ts"
import * as StateContent from "../../../services/machine/state/StateContent.ts"
import { Incoming } from "../../../services/snapshot-content/ContentFrames.ts"
import { databaseOf } from "../../../services/status/MachineStatus.ts"
import type { StorageError } from "../../../services/Storage.ts"
import { counted, listed } from "../../../services/text/Wording.ts"
import { messageOf } from "../../../support/Properties.ts"
import * as ArchivedMachines from "../../data/ArchivedMachines.ts"
import * as BackupSource from "../../data/BackupSource.ts"
import * as Moment from "../../data/Moment.ts"
import { warnOfForks, withAllHistories } from "../../data/OtherHistories.ts"
import * as SnapshotSave from "../../data/SnapshotSave.ts"
import { type CommandFailed, failed, notMet, usageError } from "../../ExitCodes.ts"
import { failure } from "../../sql/Export.ts"
import * as StandardError from "../../text/StandardError.ts"
import * as StandardOutput from "../../text/StandardOutput.ts"
import type { HasSecrets, UnknownNames } from "./JsonValues.ts"
import * as ProgramModule from "./ProgramModule.ts"
import * as StateLines from "./StateLines.ts"
import * as StoredState from "./StoredState.ts"

export interface Flags extends Moment.Flags, SnapshotSave.ClusterFlags {
  readonly machine: string
  readonly from: Option.Option<string>
  readonly program: Option.Option<string>
  readonly withSecrets: boolean
}

const progressMs = 1000

const tell = (message: string): Effect.Effect<void> => StandardError.print({ _tag: "Progress", message }, message)

/** Returns a function that prints a message, unless one was printed within `progressMs`. */
const makeProgress = Effect.map(Clock.currentTimeMillis, (startMs) => {
  let toldMs = startMs
  return (message: string): Effect.Effect<void> =>
    Effect.flatMap(Clock.currentTimeMillis, (nowMs) => {
      if (Math.abs(nowMs - toldMs) < progressMs) return Effect.void
      toldMs = nowMs
      return tell(message)
    })
})

const encoder = new TextEncoder()

/** Prints the lines of a state. `isOpen` is false if the output was closed before their end. */
const print = Effect.fnUntraced(function*<E>(state: StoredState.State<E>, withSecrets: boolean) {
  const { content, isEarly, layout, version } = state
  const incoming = new Incoming<E>(yield* Stream.toPull(content))
  if (layout === undefined || !StateContent.hasMark(yield* incoming.peek(StateContent.markBytes))) {
    const problem = "the snapshot doesn't describe this state, because an early release or your own code has written it"
    return yield* new StoredState.NeedsProgram({ problem })
  }
  if (isEarly === true && !withSecrets) {
    const problem = "a snapshot from before Titan 0.8.0 doesn't show whether the state has Redacted values, "
      + "which only --with-secrets may print"
    return yield* new StoredState.NeedsProgram({ problem })
  }
  yield* incoming.take(StateContent.markBytes)
  const progress = yield* makeProgress
  let lines = 0
  const isOpen = yield* StandardOutput.write(
    StateLines.read(incoming, layout, withSecrets).pipe(
      Stream.chunks,
      Stream.tap((some) => progress(`wrote ${counted(lines += some.length, "line")}`)),
      Stream.map((some) => encoder.encode(`${some.join("\n")}\n`))
    )
  )
  // The source verifies its checksum at its end.
  if (isOpen) yield* Stream.runDrain(incoming.rest)
  return { version, lines, isOpen }
}, Effect.scoped)

const noMachine = (name: string, machines: ReadonlyArray<string>, revision: number): CommandFailed => {
  const others = listed(machines) || "none"
  const message = `the cluster had no machine ${name} at revision ${revision}; it had ${others}`
  return failure(notMet, "NotFound", message)
}

/** Reads the whole source once, so that damage and a wrong name show before the first line. */
const examine = Effect.fnUntraced(
  function*(given: Source & Partial<Pick<ArchiveReader.Opened, "extended" | "nextSnapshot">>, machine: string) {
    const base = given.snapshot.last.index
    const revision = given.log?.last.index ?? base
    yield* tell(`reading the snapshot of revision ${base}`)
    yield* Stream.runDrain(given.content)
    const progress = yield* makeProgress
    const { hasStore, machines, source } = yield* ArchivedMachines.observe(given)
    const entries = Stream.tap(
      source.log?.entries ?? Stream.empty,
      (some) => progress(`read the log up to revision ${some.at(-1)?.index} of ${revision}`)
    )
    const name = hasStore ? machine : undefined
    let isChanged = hasStore && !machines().includes(machine)
    const dropped = new Set<string>()
    const note = (entry: Entry): void => {
      isChanged ||= StoredState.mayChange(entry, name)
      for (const { command } of commandsIn(entry)) {
        const gone = DropEntries.machineIn(command)
        if (gone !== undefined) dropped.add(gone)
      }
    }
    yield* Stream.runForEach(entries, (some) => Effect.sync(() => some.forEach(note)))
    const present = machines().filter((one) => !dropped.has(one) && databaseOf(one) === undefined)
    if (hasStore && !present.includes(machine)) return yield* noMachine(machine, present, revision)
    return {
      base,
      revision,
      name,
      isChanged,
      content: source.content,
      entries,
      extended: given.extended ?? Stream.empty,
      nextSnapshot: given.nextSnapshot
    }
  }
)

type Examined = Effect.Success<ReturnType<typeof examine>>

type Failure = StorageError | StoredState.NeedsProgram | HasSecrets | UnknownNames

const printSnapshot = Effect.fnUntraced(function*({ base, content, isChanged, name }: Examined, withSecrets: boolean) {
  if (isChanged) {
    const problem = `the machine has changed since the archive's snapshot of revision ${base}`
    return yield* new StoredState.NeedsProgram({ problem })
  }
  const printed = yield* StoredState.read(
    content,
    name,
    (state: StoredState.State<Failure>) => print(state, withSecrets)
  )
  if (printed !== undefined) return printed
  const message =
    "this snapshot comes from a directory that was restored and has not run since. Export from the archive"
  return yield* failure(failed, "Unsupported", message)
})

const toFailed = (error: unknown): CommandFailed => failure(failed, "HistoryError", messageOf(error))

const printReplayed = Effect.fnUntraced(
  function*(examined: Examined, replay: ProgramModule.Replay, withSecrets: boolean) {
    const { base, name, revision } = examined
    yield* tell(`running the handlers up to revision ${revision}`)
    const content = yield* Stream.toAsyncIterableEffect(examined.content)
    const entries = yield* Stream.toAsyncIterableEffect(examined.entries)
    const extended = yield* Stream.toAsyncIterableEffect(examined.extended)
    const next = examined.nextSnapshot
    const nextSnapshot = next && { index: next.index, content: yield* Stream.toAsyncIterableEffect(next.content) }
    const source = { base, last: revision, isAlone: name === undefined, content, entries, extended, nextSnapshot }
    const stored = yield* Effect.tryPromise({ try: () => replay(source), catch: toFailed })
    return yield* print({ ...stored, content: Stream.fromAsyncIterable(stored.content, toFailed) }, withSecrets)
  }
)

/** Prints the state, and then the line that marks the export as complete. */
const printAll = Effect.fnUntraced(function*(flags: Flags, examined: Examined, replay?: ProgramModule.Replay) {
  const { machine, withSecrets } = flags
  const { isOpen, lines, version } = yield* printSnapshot(examined, withSecrets).pipe(
    Effect.catchTag(
      "NeedsProgram",
      (error) => replay ? printReplayed(examined, replay, withSecrets) : Effect.fail(error)
    ),
    Effect.catchTag("NeedsProgram", ({ problem }) =>
      Effect.fail(usageError(
        `nothing was exported: ${problem}. Add --program FILE, with the module that exports the machine's handlers`
      ))),
    Effect.catchTag("UnknownNames", () =>
      Effect.fail(failure(
        failed,
        "Unsupported",
        `the export of ${machine} has stopped at a value whose fields it can't name: they are stored under ids, `
          + "and the value doesn't show which member of its union it is. Read this state with a query, or with "
          + "MachineHistory.stateAt"
      ))),
    Effect.catchTag("HasSecrets", () =>
      Effect.fail(usageError(
        `the state of ${machine} has Redacted values, so the export has stopped before the first of them. `
          + "To print them in plain text, add --with-secrets"
      )))
  )
  const end = { complete: true, machine, version, revision: examined.revision, lines }
  if (!isOpen || !(yield* StandardOutput.write(Stream.succeed(encoder.encode(`${JSON.stringify(end)}\n`))))) return
  yield* StandardError.print(end, `exported ${machine} at revision ${end.revision}: ${counted(lines, "line")}`)
})

/** Downloads a backup, and opens it. Its file loses its name at once, because it has all data. */
const download = (flags: Flags) =>
  Effect.acquireUseRelease(
    BackupFile.attempt("make a folder in", tmpdir(), () => mkdtemp(join(tmpdir(), "titan-export-"))),
    Effect.fnUntraced(function*(folder) {
      const file = join(folder, "snapshot")
      yield* tell("fetching a snapshot from the cluster")
      yield* SnapshotSave.save(flags, file, "standard output")
      return yield* BackupFile.open(file)
    }),
    (folder) => Effect.promise(() => rm(folder, { recursive: true, force: true }))
  )

export const run = Effect.fnUntraced(
  function*(flags: Flags) {
    const { machine } = flags
    const from = Option.getOrUndefined(flags.from)
    const moment = yield* Moment.parse(flags)
    const kind = from === undefined ? "cluster" : yield* BackupSource.kindOf(from)
    if (kind === "missing") return yield* usageError(`--from ${from}: there is no such backup or archive`)
    const flag = Moment.givenFlag(flags)
    if (flag !== undefined && kind !== "archive") return yield* usageError(`${flag} needs an archive in --from`)
    const replay = Option.isSome(flags.program) ? yield* ProgramModule.load(flags.program.value, machine) : undefined
    if (from === undefined || kind === "file") {
      const backup = from === undefined ? yield* download(flags) : yield* BackupFile.open(from)
      return yield* printAll(flags, yield* examine(backup, machine), replay)
    }
    yield* withAllHistories(
      from,
      Effect.fnUntraced(function*(archive) {
        // Print outside of `read`, which starts over if it meets a damaged object.
        const { examined, opened } = yield* ArchiveReader.read(
          archive,
          moment,
          (opened) => Effect.map(examine(opened, machine), (examined) => ({ examined, opened }))
        )
        yield* warnOfForks(archive.location, moment, opened)
        for (const problem of opened.damage()) yield* StandardError.warn(problem)
        yield* tell(`the archive has revision ${examined.revision} for ${formatTime(opened.timeMs)}`)
        yield* printAll(flags, examined, replay)
      })
    )
  },
  Effect.scoped,
  Effect.catchTag("StorageError", (error) => Effect.fail(SnapshotSave.toFailed("standard input")(error)))
)
