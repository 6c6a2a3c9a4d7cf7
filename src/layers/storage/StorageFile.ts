/**
 * `Storage` in a directory, as a write-ahead log in segment files, and snapshots.
 *
 * Its parts, for readers of the code:
 *
 * - `storage/wal/Record.ts`: the format of a record, and how to tell a torn tail from damage
 * - `storage/wal/Segment.ts`: the format of a segment file, and what a crash can leave of it
 * - `storage/wal/Recovery.ts`, `storage/wal/Writer.ts`: reading the log back, and appending to it
 * - `storage/wal/DirectoryLock.ts`: the lock against a second process
 * - `SnapshotFormat.ts`: the format of a snapshot, and its verification
 * - `DisksFile.ts`: the ids of the other servers' disks, which reveal a server that has lost its
 *   data
 * - `MachineFile.ts`: the schemas of the state machines that wrote the log
 * - `SnapshotFile.ts`, `SnapshotRecovery.ts`: the snapshot files, what a crash can leave of them,
 *   and which one a server then uses
 * - `SnapshotReading.ts`, `SnapshotBlocks.ts`: reading a snapshot, or only parts of it
 * - `pages/`: the pages of databases, which snapshots share
 *
 * The reasons for this design are in `decisions/write-ahead-log.md`, `snapshots.md`
 * and `lost-disks.md`.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { randomBytes } from "node:crypto"
import * as Path from "node:path"
import { type Install, isEmptyWrite, type Start, type Write } from "../../domain/Command.ts"
import type { Configuration } from "../../domain/Configuration.ts"
import { origin } from "../../domain/Entry.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { none } from "../../domain/Snapshot.ts"
import * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { type Identity, type Recovered, Storage, StorageError } from "../../services/Storage.ts"
import * as ByteSize from "../../support/ByteSize.ts"
import * as StartGuard from "../../support/StartGuard.ts"
import { decodeEntries } from "../wire/EntryCodec.ts"
import * as SnapshotFormat from "../wire/SnapshotFormat.ts"
import * as DisksFile from "./DisksFile.ts"
import * as DisposableFolders from "./DisposableFolders.ts"
import { segmentBytesDefault, segmentBytesMax, slowWriteMsDefault } from "./Limits.ts"
import * as MachineFile from "./MachineFile.ts"
import * as MistypedPaths from "./MistypedPaths.ts"
import { pagesOnceOpen } from "./pages/Upkeep.ts"
import { Verifying } from "./SnapshotBlocks.ts"
import * as SnapshotFile from "./snapshots/SnapshotFile.ts"
import * as SnapshotRecovery from "./snapshots/SnapshotRecovery.ts"
import { failed } from "./snapshots/SnapshotRecovery.ts"
import * as ClusterIdCorrection from "./wal/ClusterIdCorrection.ts"
import { lock } from "./wal/DirectoryLock.ts"
import * as File from "./wal/File.ts"
import { segmentBytesOn } from "./wal/LogSpace.ts"
import * as Recovery from "./wal/Recovery.ts"
import * as Segment from "./wal/Segment.ts"
import { SlowWrites } from "./wal/SlowWrites.ts"
import * as Writer from "./wal/Writer.ts"

/**
 * Options for the storage of one server: its directory, its identity, and the write-ahead log.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options {
  /**
   * The server's data directory. It is created if it does not exist, with its parents. A new server
   * refuses a directory inside a folder that tools delete, such as `node_modules` or `.next`.
   */
  readonly directory: string
  /**
   * The id of the cluster. Once the server has stored a vote or a log entry, it keeps the stored
   * id, and this option has no effect.
   */
  readonly clusterId: string
  /** The id of this server. It must match the stored id, if the directory has one. */
  readonly nodeId: NodeId
  /**
   * The size of a segment file, in bytes. A larger write gets a larger file. The default is 16 MiB.
   * On a small disk, the size is reduced to 1/64 of the disk, but not below 1 MiB.
   */
  readonly segmentBytes?: number | string
  /**
   * A write to the log that takes longer than this, in milliseconds, is reported in the server's
   * log output. The default is 1000.
   */
  readonly slowWriteMs?: Durations.Ms
}

const segmentBytesMin = Segment.headerBytes + 1024

/**
 * The error message on Windows, which can't sync a directory. Without that sync, a power loss could
 * remove a new or renamed file, and with it votes and acknowledged writes.
 */
const withoutDirectorySync =
  "servers do not run on Windows, which cannot make the names of files durable: run them in WSL 2 or in a Linux container. Clients run everywhere"

const interruptedRestore = (directory: string): StorageError =>
  failed(
    directory,
    `a restore into ${directory} was interrupted: run titan snapshot restore again, or delete ${
      Path.join(directory, Segment.restoringName)
    } and the other files in that directory`
  )

type Wanted = Omit<Identity, "diskId">

/**
 * Replaces the stored cluster id by the one in the options, but only if the log has no vote and no
 * entry yet.
 */
const correctCluster = Effect.fnUntraced(function*(
  directory: string,
  segments: ReadonlyArray<string>,
  wanted: Wanted,
  segmentBytes: number
) {
  const stored = yield* Recovery.readHeaders(segments, wanted.nodeId)
  const identity = stored[0]?.header.identity
  if (identity === undefined || identity.clusterId === wanted.clusterId) return
  if ((yield* ClusterIdCorrection.unused(stored)) === undefined) return
  yield* DisksFile.read(directory, identity)
  yield* DisksFile.remove(directory)
  yield* ClusterIdCorrection.renew(directory, { ...identity, clusterId: wanted.clusterId }, segmentBytes)
})

/**
 * Reads the headers of all segments. In an empty directory, creates the first segment, whose header
 * stores the server's identity with a new disk id.
 */
const openDirectory = Effect.fnUntraced(function*(directory: string, wanted: Wanted, options: Options) {
  const wantedBytes = segmentBytesOf(options)
  yield* DisposableFolders.check(directory)
  yield* File.makeDirectory(directory)
  yield* lock(directory)
  yield* File.warnIfOpen(directory)
  const segmentBytes = yield* segmentBytesOn(directory, wantedBytes)
  const found = yield* Segment.list(directory)
  if (found.segments.length === 0) {
    if ((yield* File.list(directory)).includes(Segment.restoringName)) return yield* interruptedRestore(directory)
    yield* DisksFile.read(directory, undefined)
    yield* File.syncOwnName(directory)
    for (const path of found.blanks) yield* File.unlink(path)
    const blank = yield* Segment.makeBlank(directory, 0, segmentBytes)
    const identity: Identity = { ...wanted, diskId: randomBytes(16).toString("hex") }
    yield* Effect.ensuring(Segment.open(blank, { identity, firstSequence: 1 }), File.close(blank.fd))
  }
  if (found.segments.length > 0) yield* correctCluster(directory, found.segments, wanted, segmentBytes)
  const { blanks, segments } = yield* Segment.list(directory)
  const stored = yield* Recovery.readHeaders(segments, wanted.nodeId)
  const [first] = stored
  if (first === undefined) return yield* failed(directory, `the first segment file of ${directory} has disappeared`)
  const { identity } = first.header
  const knownDisks = yield* DisksFile.read(directory, identity)
  if (identity.clusterId !== wanted.clusterId) {
    yield* Effect.logInfo(
      "the cluster's name or its servers' addresses differ from those of the first start; the stored cluster id stays in use"
    )
      .pipe(
        Effect.annotateLogs({ directory, cluster: identity.clusterId })
      )
  }
  return { blanks, identity, knownDisks, segmentBytes, stored }
})

/** The storage after recovery. */
interface Opened {
  readonly writer: Writer.Writer
  readonly snapshots: SnapshotFile.Snapshots
}

interface Directory {
  readonly directory: string
  readonly identity: Identity
  readonly segmentBytes: number
  readonly scope: Scope.Scope
  readonly watch: SlowWrites
  readonly verifying: Verifying
}

/**
 * Decides which snapshots recovery may use without verifying the whole file. A snapshot whose last
 * entry is not in the log is always verified completely, because recovery would discard the log and
 * rely on that snapshot alone.
 */
const inBlocks = (verifying: Verifying, { entries, prev }: Recovery.Log): SnapshotRecovery.InBlocks | undefined =>
  verifying === "Whole"
    ? undefined
    : { maySkip: ({ last }) => verifying === "Blocks" && SnapshotFormat.logContains(last, prev, entries) }

/** Checks all files before changing anything, then cleans up after a crash. */
const recover = Effect.fnUntraced(function*(
  options: Directory,
  { blanks, stored }: { readonly blanks: ReadonlyArray<string>; readonly stored: ReadonlyArray<Recovery.Stored> },
  initial: Configuration
) {
  const { directory, identity, verifying } = options
  const found = yield* Recovery.read(stored)
  const files = yield* SnapshotRecovery.examine(directory, identity, inBlocks(verifying, found.log))
  const { damage, isReset, snapshot } = SnapshotRecovery.decide(directory, files, found.log)
  const writer = Writer.make(options, yield* Recovery.settle(found))
  const isInBlocks = verifying !== "Whole"
  const snapshots = SnapshotFile.make(
    { ...options, isInBlocks, fail: writer.fail, whileFull: writer.whileFull },
    files,
    snapshot
  )
  const opened: Opened = { writer, snapshots }
  yield* Effect.onError(
    Effect.gen(function*() {
      // The last process may have ended between a rename and its sync, so a visible name may not be
      // durable yet.
      yield* File.syncDirectory(directory)
      // Delete the blanks (files that the last process prepared for future segments) before
      // anything is appended, because an append may prepare a new file under the same name.
      for (const path of blanks) yield* File.unlink(path)
      if (found.log.configuration === undefined) {
        yield* writer.append({ hardState: undefined, start: { ...beginning(initial), keepsLog: true }, entries: [] })
      }
      if (snapshot !== undefined && isReset) yield* writer.append({ ...resetTo(snapshot), hardState: undefined })
      for (const path of found.stale) yield* File.unlink(path)
      yield* DisksFile.clean(directory)
      yield* SnapshotRecovery.clean(directory, files, snapshot)
      yield* snapshots.recoverTransfer
      yield* writer.deleteOld
    }),
    () => writer.close
  )
  if (damage === undefined) {
    for (const problem of files.problems) yield* Effect.logWarning(`a snapshot can't be used: ${problem}`)
  }
  const { configuration = initial, entries, hardState = { term: 0, votedFor: undefined }, prev } = found.log
  const start: Start = isReset && snapshot !== undefined
    ? { prev: snapshot.last, configuration: snapshot.configuration }
    : { prev, configuration }
  const recovered: Recovered = {
    ...start,
    hardState,
    snapshot: snapshot ?? none(configuration),
    entries: isReset ? [] : entries,
    damage,
    ...(found.log.movesTo > start.prev.index ? { movesTo: found.log.movesTo } : {})
  }
  return { opened, recovered }
})

const beginning = (configuration: Configuration): Start => ({ prev: origin, configuration })

/** The write that resets the log to begin after `last`, without entries. */
const resetTo = ({ configuration, last }: Install["snapshot"]) => ({
  start: { prev: last, configuration, keepsLog: false },
  entries: []
})

/**
 * Persists a write that installs a snapshot. Writes the term and vote first, then the snapshot,
 * then the entries. After a crash in between, the stored term is therefore at least as high as
 * every entry's. If the snapshot was installed but the log not reset yet, recovery completes the
 * reset.
 */
const persistInstall = Effect.fnUntraced(function*(
  { snapshots, writer }: Opened,
  { entries, hardState }: Write,
  { keepsLog, snapshot }: Install
) {
  if (snapshot.level !== undefined) yield* writer.allowLevels
  if (hardState !== undefined) yield* writer.append({ hardState, start: undefined, entries: [] })
  yield* Effect.catch(snapshots.install(snapshot.last), writer.fail)
  if (!keepsLog) return yield* writer.append({ ...resetTo(snapshot), hardState: undefined, entries })
  if (entries.length > 0) yield* writer.append({ hardState: undefined, start: undefined, entries })
})

const persist = (opened: Opened, write: Write): Effect.Effect<Writer.Tried, StorageError> => {
  const { entries, hardState, install } = write
  const { writer } = opened
  if (install === undefined) return writer.tryAppend({ hardState, start: undefined, entries })
  const reset = { ...resetTo(install.snapshot), hardState: undefined, entries }
  const installed = Effect.as(persistInstall(opened, write, install), "Durable" as const)
  const noRoom = Effect.succeed("NoRoom" as const)
  // First reserve disk space for both log writes: the vote, and the reset of the log. Otherwise the
  // snapshot could be installed while the reset still has to wait for space.
  return Effect.andThen(
    writer.barrier,
    Effect.uninterruptible(
      Effect.flatMap(
        writer.reserve([{ hardState, start: undefined, entries: [] }, reset]),
        (fits) => fits ? installed : noRoom
      )
    )
  )
}

const durable = Effect.succeed<Writer.Tried>("Durable")

/** Sets the initial configuration of an empty log. */
const begin = ({ writer }: Opened, directory: string, configuration: Configuration) =>
  writer.prev().index === 0
    ? writer.tryAppend({ hardState: undefined, start: { ...beginning(configuration), keepsLog: true }, entries: [] })
    : Effect.fail(failed(directory, `the log in ${directory} is not empty: ask the leader to change the members`))

/** Moves the beginning of the log forward. */
const advance = (
  { snapshots, writer }: Opened,
  directory: string,
  start: Start
): Effect.Effect<Writer.Tried, StorageError> => {
  const { index } = start.prev
  if (index <= writer.prev().index) return durable
  const last = snapshots.latest()?.last.index ?? 0
  return index <= last
    ? writer.tryAppend({ hardState: undefined, start: { ...start, keepsLog: true }, entries: [] })
    : Effect.fail(failed(directory, `no snapshot covers the entries up to ${index}: the latest ends at ${last}`))
}

/**
 * Returns a function that runs writes one at a time, and retries each until it is durable. While a
 * write waits for disk space, later writes may go ahead. A smaller write may still fit, and may
 * free space, as a compaction does.
 */
const makeWritingThen = (writing: Semaphore.Semaphore) => {
  const writingThen = (
    opened: Pick<Opened, "writer">,
    attempt: Effect.Effect<Writer.Tried, StorageError>
  ): Effect.Effect<void, StorageError> =>
    Effect.flatMap(
      writing.withPermit(attempt),
      (tried) => tried === "Durable" ? Effect.void : Effect.andThen(opened.writer.room, writingThen(opened, attempt))
    )
  return writingThen
}

/**
 * Runs `write`, which writes a small file in the log's directory. If the sync of that directory
 * fails, all later writes to the log fail too, because the names of the log's files may not be
 * durable.
 */
const besideLog = (opened: Opened | undefined, write: Effect.Effect<void, StorageError>) =>
  Effect.uninterruptible(Effect.catchIf(write, File.isFailedDirectorySync, opened?.writer.fail ?? Effect.fail))

const notesIn = (
  name: MachineFile.Name,
  directory: string,
  identity: Storage["Service"]["identity"],
  opened: () => Opened | undefined
) => ({
  path: Path.join(directory, name),
  read: MachineFile.read(directory, identity, name),
  write: (notes: Uint8Array) => besideLog(opened(), MachineFile.write(directory, identity, notes, name))
})

const optionNames: KnownOptions.Names<Options> = {
  directory: true,
  clusterId: true,
  nodeId: true,
  segmentBytes: true,
  slowWriteMs: true
}

const segmentBytesOf = (options: Options): number => {
  const wantedBytes = ByteSize.ofOption("segmentBytes", options.segmentBytes) ?? segmentBytesDefault
  return Math.min(Math.max(wantedBytes, segmentBytesMin), segmentBytesMax)
}

const notRecovered = (directory: string): StorageError =>
  failed(directory, `${directory} is not recovered yet: call recover first`)

const platformProblem = (): string | undefined =>
  process.platform === "win32" ? withoutDirectorySync : File.permissionProblem()

const make = Effect.fnUntraced(function*(options: Options) {
  StartGuard.check()
  KnownOptions.check(options, optionNames, "the storage")
  const directory = Path.resolve(options.directory)
  const wanted: Wanted = { clusterId: options.clusterId, nodeId: options.nodeId }
  const problem = platformProblem() ?? MistypedPaths.problemOf("directory", options.directory)
    ?? Segment.identityProblem(wanted)
  if (problem !== undefined) return yield* failed(directory, problem)
  const { identity, knownDisks, segmentBytes, ...files } = yield* openDirectory(directory, wanted, options)
  const scope = yield* Effect.scope
  const verifying = yield* Verifying
  const watch = new SlowWrites(directory, Durations.normalized(options.slowWriteMs) ?? slowWriteMsDefault)
  const writing = Semaphore.makeUnsafe(1)
  const deleting = Semaphore.makeUnsafe(1)
  const writingThen = makeWritingThen(writing)
  let opened: Opened | undefined

  const recoverOnce = Effect.fnUntraced(function*(initial: Configuration) {
    if (opened !== undefined) {
      return yield* failed(directory, `${directory} was already recovered: call recover only once`)
    }
    const outcome = yield* recover({ directory, identity, segmentBytes, scope, watch, verifying }, files, initial)
    yield* Scope.addFinalizer(scope, deleting.withPermit(writing.withPermit(outcome.opened.writer.close)))
    opened = outcome.opened
    opened.writer.begin()
    return outcome.recovered
  })

  const whenRecovered = <A, R>(
    use: (opened: Opened) => Effect.Effect<A, StorageError, R>
  ): Effect.Effect<A, StorageError, R> =>
    Effect.suspend(() => opened === undefined ? Effect.fail(notRecovered(directory)) : use(opened))

  return Storage.of({
    identity,
    knownDisks,
    rememberDisks: (known) => besideLog(opened, DisksFile.write(directory, identity, known)),
    machineNotes: notesIn("machine", directory, identity, () => opened),
    verdictNotes: notesIn("verdict", directory, identity, () => opened),
    trialNotes: notesIn("trials", directory, identity, () => opened),
    checksumNotes: notesIn("checksums", directory, identity, () => opened),
    recover: (initial) => writing.withPermit(Effect.uninterruptible(recoverOnce(initial))),
    begin: (configuration) =>
      whenRecovered((opened) => writingThen(opened, Effect.suspend(() => begin(opened, directory, configuration)))),
    persist: (write) =>
      whenRecovered((opened) =>
        isEmptyWrite(write)
          ? opened.writer.barrier
          : writingThen(opened, Effect.suspend(() => persist(opened, write)))
      ),
    writes: watch.writes,
    hasRoom: () => opened?.writer.hasRoom() ?? true,
    space: Effect.suspend(() => opened?.writer.space ?? Effect.undefined),
    saveSnapshot: (of, content) => whenRecovered(({ snapshots }) => snapshots.save(of, content)),
    prepareSnapshot: (of, content) => whenRecovered(({ snapshots }) => snapshots.prepare(of, content)),
    openSnapshot: whenRecovered(({ snapshots }) => snapshots.open),
    ...(verifying === "Blocks" && { checkSnapshot: Effect.suspend(() => opened?.snapshots.check ?? Effect.undefined) }),
    decodeEntries,
    pages: pagesOnceOpen(() => opened?.snapshots.pages),
    receiveSnapshot: (snapshot) => whenRecovered(({ snapshots }) => snapshots.receive(snapshot)),
    discardSnapshot: (last) => whenRecovered(({ snapshots }) => snapshots.discard(last)),
    compact: (start) =>
      whenRecovered((opened) =>
        Effect.andThen(
          writingThen(opened, Effect.suspend(() => advance(opened, directory, start))),
          deleting.withPermit(opened.writer.deleteOld)
        )
      )
  })
})

/**
 * Creates a layer that stores a server's state in `directory`. It locks the directory against other
 * processes until its scope closes.
 *
 * **Details**
 *
 * Stored data survives `kill -9` and power loss. Building the layer fails with reason "Locked",
 * "Foreign", "Unsupported", "Corrupt" (a header), "DiskFull" or "Failed". `recover` fails with
 * "Corrupt" (a record), "Foreign" or "Unsupported" (a snapshot), "DiskFull" or "Failed". After
 * "Locked", "Foreign", "Unsupported" or "Corrupt", the directory is unchanged.
 *
 * **Gotchas**
 *
 * Never start a server on an old copy of its directory, or on an empty directory under its old id.
 * It would have forgotten votes and entries that other servers rely on.
 *
 * **Example** (Storing the state of node n1)
 *
 * ```ts
 * import { StorageFile } from "titan-raft"
 *
 * const Storage = StorageFile.layer({ directory: "/var/lib/orders", clusterId: "orders", nodeId: "n1" })
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: Options): Layer.Layer<Storage, StorageError> => Layer.effect(Storage, make(options))
