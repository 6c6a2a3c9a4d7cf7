/**
 * Creates the directory of a server of a new cluster from a backup.
 *
 * Every server of the new cluster is created separately, from the same backup and the same list of
 * servers. Everything that the servers must agree on is therefore derived from these two: the
 * cluster id, the configuration, and where the log begins. The log begins after a snapshot with the
 * backup's state, and has no entries yet. A server that was created from another backup, or from
 * none, belongs to another cluster, and the others refuse it.
 *
 * The log continues at a higher index than in the backup (`skippedIndices`, `restoredAtMs`). Writes
 * made after the backup are lost, but clients may still hold revisions and session ids from that
 * time. Revisions and session ids are log indices, so the new cluster must not reuse the lost
 * indices. Other systems may also hold revisions as fencing tokens, including revisions of an
 * earlier cluster that was restored from the same backup.
 *
 * At a low feature level (the cluster-wide version that enables features), a server of 0.7.0 takes
 * requests while a member is missing. But the key-value store then can't tell leases of the
 * lost cluster from its own. So the restore itself raises the level to `levelMin`, at which the
 * store can.
 *
 * An archive holds backups and also the log entries that follow them. A restore from an archive
 * puts those entries into the snapshot, and the server applies them at its first start
 * (`services/node/recovery/Replay.ts`). The new cluster's first index and id then depend on the
 * last of those entries and not on the backup, so servers may be created from different backups in
 * the archive.
 *
 * ```
 * DIR/restoring/*      DIR/*.snapshot    DIR/*.wal
 * some                                                 written, synced, read back
 * wal and snapshot                                     the snapshot renamed, DIR synced
 * wal                  there                           the segment renamed, DIR synced
 *                      there             there         whole
 * ```
 *
 * The table shows the files after each step. The log's segment (`.wal`) is moved into DIR last, and
 * a server refuses to start in a directory that contains `restoring` but no segment
 * (`StorageFile.ts`). An interrupted restore therefore never looks complete, and the next one
 * starts over. All files stay within DIR, because DIR may be a mount point and its parent may
 * belong to another user.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { createHash } from "node:crypto"
import * as Path from "node:path"
import * as Configuration from "../../../domain/Configuration.ts"
import type { Entry, EntryId, LogIndex } from "../../../domain/Entry.ts"
import type * as Levels from "../../../domain/Levels.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { lostIndicesMax, termAt } from "../../../domain/Numbering.ts"
import { refusing } from "../../../services/machine/compatibility/StartupCheck.ts"
import * as ReplayContent from "../../../services/node/recovery/ReplayContent.ts"
import * as SessionContent from "../../../services/snapshot-content/SessionContent.ts"
import { Storage, StorageError } from "../../../services/Storage.ts"
import { encodeEntries } from "../../wire/EntryCodec.ts"
import * as RestoredId from "../../wire/RestoredId.ts"
import * as DisposableFolders from "../DisposableFolders.ts"
import { fileName as pagesName } from "../pages/PageStore.ts"
import * as StorageFile from "../StorageFile.ts"
import { lock } from "../wal/DirectoryLock.ts"
import * as File from "../wal/File.ts"
import { refused } from "../wal/File.ts"
import * as Segment from "../wal/Segment.ts"
import type { Backup } from "./BackupFile.ts"
import * as LostQuorum from "./LostQuorum.ts"
import * as Origin from "./Origin.ts"
import * as Succession from "./Succession.ts"

/** A backup, and the committed entries that follow it. Each stream is read once. */
export interface Source extends Pick<Backup, "path" | "head" | "snapshot" | "content"> {
  /**
   * The folder of the archive that the source comes from. It is needed to identify the source,
   * because different folders may hold different logs with the same cluster id and indices.
   */
  readonly folder?: string | undefined
  readonly log?: {
    readonly last: EntryId
    /** Exactly the entries after `snapshot.last`, up to `last`. */
    readonly entries: Stream.Stream<ReadonlyArray<Entry>, StorageError>
  } | undefined
}

export interface Options extends Pick<StorageFile.Options, "segmentBytes"> {
  readonly directory: string
  readonly nodeId: NodeId
  /** The URL of each voter of the new cluster, including `nodeId`. */
  readonly urls: ReadonlyMap<NodeId, string>
  /**
   * The least number of indices to skip after the backup's last one (`toSkip`). It must be the same
   * on all servers.
   */
  readonly skippedIndices: number
  /**
   * The time of the restore, in milliseconds since 1970. It must be the same on all servers. The
   * log begins no lower than an index that is computed from this time (`Succession.indexAt`).
   */
  readonly restoredAtMs: number
  /**
   * The lowest feature level with which the cluster begins. All its servers must support it. A
   * backup of level 0 keeps its level, because it has no leases.
   */
  readonly levelMin?: number | undefined
}

export const skippedIndicesDefault = lostIndicesMax

/**
 * Returns the value of `skippedIndices` for a restore at this time. Returns `undefined` if the time
 * is implausible (see `Succession.indexAfter`).
 */
export const toSkip = (source: Succession.Source, restoredAtMs: number): number | undefined => {
  const index = Succession.indexAfter(source, restoredAtMs)
  if (index === undefined) return undefined
  return index > Succession.indexAt(restoredAtMs) ? index - source.last.index : skippedIndicesDefault
}

/**
 * Returns true for files that don't belong to a server: those that file systems and the directory
 * lock (`storage/wal/DirectoryLock.ts`) create, and hidden ones. Hidden files are allowed because
 * the directory may be the home of the server's user, where `titan` keeps its cache of compiled
 * code.
 */
const isOtherFile = (name: string): boolean => name === "lost+found" || name === "lock" || name.startsWith(".")

const isOfSnapshot = (name: string): boolean =>
  name === pagesName || name === Origin.fileName || /^\d{15}-\d+\.snapshot$/.test(name)
const isSegment = (name: string): boolean => name.endsWith(".wal")

/**
 * Deletes the files of an interrupted restore, and refuses a directory with any other files. Never
 * deletes the backup itself, which may be in the directory and be named like a snapshot.
 */
const clear = Effect.fnUntraced(function*(directory: string, staging: string, backup: Source) {
  const names = (yield* File.list(directory)).filter((name) => !isOtherFile(name))
  const isInterrupted = names.includes(Segment.restoringName) && !names.some(isSegment)
  const place = yield* File.realPath(directory)
  const source = yield* File.realPath(backup.path)
  const isSource = (name: string): boolean => Path.join(place ?? directory, name) === source
  const leftovers = isInterrupted ? names.filter((name) => isOfSnapshot(name) && !isSource(name)) : []
  const others = names.filter((name) => !(isInterrupted && name === Segment.restoringName) && !leftovers.includes(name))
  if (others.length > 0) {
    const some = `${others.slice(0, 3).join(", ")}${others.length > 3 ? ", …" : ""}`
    const advice = "Restore into a new directory, and make it the server's data directory"
    return yield* refused(directory, `${directory} is not empty: it contains ${some}. ${advice}`)
  }
  if (!isInterrupted) return
  for (const name of leftovers) yield* File.unlink(Path.join(directory, name))
  for (const name of yield* File.list(staging)) yield* File.unlink(Path.join(staging, name))
  yield* File.removeDirectory(staging)
})

/** The state with which every server of the new cluster begins. */
interface Beginning {
  readonly last: EntryId
  readonly configuration: Configuration.Configuration
  /**
   * The feature level, which is absent if it is 0. Replaying the entries after the backup may raise
   * it.
   */
  readonly level?: Levels.Raised
  /** Present if entries follow the backup. */
  readonly replay?: ReplayContent.Head
}

export const planBeginning = (
  { log, snapshot }: Pick<Source, "snapshot" | "log">,
  { levelMin = 0, restoredAtMs, skippedIndices, urls }: Omit<Options, "directory" | "nodeId" | "segmentBytes">
): Beginning => {
  const { index, term } = log?.last ?? snapshot.last
  const last = { term, index: Math.max(index + skippedIndices, Succession.indexAt(restoredAtMs)) }
  const configuration = Configuration.ofVoters([...urls.keys()].toSorted(), urls)
  const level = ReplayContent.levelAtLeast(snapshot.level, levelMin, last.index)
  const base = snapshot.last.index
  return {
    last,
    configuration,
    ...(level && { level }),
    ...(index !== base && { replay: { base, last: index, levelMin } })
  }
}

/**
 * Returns a cluster id that is the same on every server restored from this state with this list of
 * servers and this time.
 */
export const deriveClusterId = (
  { folder = "", head, log, snapshot }: Source,
  { last }: Beginning,
  { restoredAtMs, urls }: Pick<Options, "restoredAtMs" | "urls">
): string => {
  const servers = Array.from(urls, ([id, url]) => `${id}=${url}`).toSorted()
  // `last.index` may come from the clock and then doesn't identify the state, so also hash the
  // source's last index.
  const what = ["restored", head.clusterId, last.term, last.index, servers, (log ?? snapshot).last.index, folder]
  const hash = createHash("sha256").update(JSON.stringify(what)).digest("hex").slice(0, 16)
  return RestoredId.make(restoredAtMs, hash)
}

/**
 * Checks that the entries lead from `base` to `last` without a gap, and encodes them in blocks. The
 * blocks are small, because the server keeps a whole block in memory while it replays it.
 */
const toBlocks = (
  { entries, last }: NonNullable<Source["log"]>,
  base: LogIndex
): Stream.Stream<Uint8Array, StorageError> =>
  Stream.suspend(() => {
    let reached: EntryId = { index: base, term: last.term }
    const misfit = (): StorageError =>
      new StorageError({
        reason: "Corrupt",
        path: "log",
        message:
          `the entries to restore lead from index ${base} only to ${reached.index}, and not to entry ${last.index} of term ${last.term}. Restore an earlier moment`
      })
    const checked = Stream.mapEffect(entries, (batch) => {
      for (const entry of batch) {
        if (entry.index !== reached.index + 1 || entry.index > last.index) return Effect.fail(misfit())
        reached = entry
      }
      return Effect.succeed(LostQuorum.batchesOf(batch, base))
    })
    const isComplete = (): boolean => reached.index === last.index && reached.term === last.term
    return Stream.concat(
      Stream.map(Stream.flattenIterable(checked), encodeEntries),
      Stream.suspend(() => isComplete() ? Stream.empty : Stream.fail(misfit()))
    )
  })

/** Returns the content of the snapshot with which the server begins. */
export const contentOf = (
  { content, log }: Pick<Source, "content" | "log">,
  { level, replay }: Pick<Beginning, "level" | "replay">
): Stream.Stream<Uint8Array, StorageError> => {
  if (log !== undefined && replay !== undefined) return ReplayContent.write(replay, content, toBlocks(log, replay.base))
  return level === undefined ? content : SessionContent.withLevel(content, level)
}

/**
 * Writes the first snapshot of the new cluster to a server's storage. `beginning` describes the
 * snapshot, and `source` provides its content.
 */
export const begin = Effect.fnUntraced(function*(
  source: Pick<Source, "content" | "log">,
  beginning: Beginning
) {
  const { configuration, last } = beginning
  const storage = yield* Storage
  yield* storage.recover(configuration)
  if (storage.prepareSnapshot === undefined) return yield* Effect.die(new Error("a restore needs prepareSnapshot"))
  // `prepareSnapshot` takes only a stream that can't fail, so errors of the source become defects.
  // The storage then discards what it has written.
  const snapshot = yield* refusing(storage.prepareSnapshot(beginning, Stream.orDie(contentOf(source, beginning))))
  yield* storage.persist({
    // Terms are used as fencing tokens, and the lost cluster may have reached later terms than its
    // backup has. So derive the term from the clock if that gives a higher one. The servers' clocks
    // may differ, but they need not start with the same term.
    hardState: { term: Math.max(last.term, termAt(yield* Clock.currentTimeMillis)), votedFor: undefined },
    install: { snapshot, keepsLog: false },
    entries: []
  })
})

const write = Effect.fnUntraced(function*(staging: string, backup: Source, beginning: Beginning, options: Options) {
  const { nodeId, segmentBytes } = options
  const clusterId = deriveClusterId(backup, beginning, options)
  const layer = StorageFile.layer({
    directory: staging,
    clusterId,
    nodeId,
    ...(segmentBytes === undefined ? {} : { segmentBytes })
  })
  yield* Effect.scoped(Effect.provide(begin(backup, beginning), layer, { local: true }))
  if (backup.folder === undefined) return
  const revision = (backup.log ?? backup.snapshot).last.index
  yield* Origin.write(staging, { version: 1, clusterId, history: backup.folder, revision })
})

/** Reads the directory back as its server will. */
const verify = (staging: string, last: EntryId) =>
  Effect.scoped(Effect.gen(function*() {
    yield* lock(staging)
    const held = yield* LostQuorum.read(staging)
    const found = held.snapshot?.last
    if (found?.index === last.index && found.term === last.term && held.entries.length === 0) return held
    return yield* refused(
      staging,
      `${staging} was written, but its contents are wrong. This is a bug in Titan: please report it`
    )
  }))

/**
 * Creates the directory, and returns once it is durable. After a failure or a crash, running it
 * again completes the restore.
 */
export const restore = Effect.fnUntraced(function*(backup: Source, options: Options) {
  const directory = Path.resolve(options.directory)
  const staging = Path.join(directory, Segment.restoringName)
  const beginning = planBeginning(backup, options)
  const { last } = beginning
  yield* LostQuorum.checkRoom(directory, last.index)
  yield* File.makeDirectory(directory)
  yield* lock(directory)
  yield* clear(directory, staging, backup)
  yield* Effect.provideService(write(staging, backup, beginning, options), DisposableFolders.IsStaging, true)
  const held = yield* verify(staging, last)
  const names = yield* File.list(staging)
  for (const isNext of [isOfSnapshot, isSegment]) {
    for (const name of names.filter(isNext)) yield* File.rename(Path.join(staging, name), Path.join(directory, name))
    yield* File.syncDirectory(directory)
  }
  yield* File.syncOwnName(directory)
  for (const name of yield* File.list(staging)) yield* File.unlink(Path.join(staging, name))
  yield* File.removeDirectory(staging)
  return { ...held, directory }
}, Effect.scoped)
