/**
 * The snapshot files in a server's directory, beside its write-ahead log. `SnapshotFormat.ts`
 * defines the format of a file.
 *
 * - `<index, 15 digits>-<term>.snapshot`: covers the entries up to that one. The latest file is the
 *   one in use.
 * - `<index>-<term>.received`: complete and durable, sent by a leader, not installed yet.
 * - `<index>-<term>.<n>.partial`: still being written.
 * - `<index>-<term>.checksums`: lets a server with databases skip parts (`SnapshotBlocks.ts`).
 *
 * Each file is written as `.partial`, synced and renamed, and then the directory is synced. Only
 * after that are older snapshots deleted. So a crash leaves either the old or the new snapshot as
 * the latest one, and possibly files that are no longer needed: partial and received files, and
 * older snapshots. The next start deletes these once it has found everything else in order.
 *
 * To install a received snapshot, its file is renamed first. If the log doesn't continue from the
 * snapshot, the log is then reset to begin after it. A crash between these two steps leaves a
 * snapshot whose last entry is not in the log. Nothing else causes that, so recovery knows that it
 * has to complete the reset (`SnapshotRecovery.decide`).
 *
 * A damaged or unreadable snapshot is never used. It stays until a later one is durable, because it
 * may help to repair the disk. If an older, intact snapshot has not been deleted yet, the server
 * uses that one. If the log is complete, the state can be rebuilt from it. Otherwise this server
 * has lost its state, and recovery reports it; the log stays, with everything that it promised to
 * other servers.
 *
 * Files are read and written in small pieces and synced every few MiB, because one long sync at the
 * end would delay the syncs of the log.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import { type EntryId, origin } from "../../domain/Entry.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import { type Identity, type SnapshotWriter, Storage, type StorageError } from "../../services/Storage.ts"
import * as SnapshotFormat from "../wire/SnapshotFormat.ts"
import { unsyncedBytesMax } from "./Limits.ts"
import * as SnapshotBlocks from "./SnapshotBlocks.ts"
import * as SnapshotReading from "./SnapshotReading.ts"
import { failed, fileStem, type Found, isOlder, type Layout, remove } from "./SnapshotRecovery.ts"
import type { WhileFull } from "./wal/DiskSpace.ts"
import * as File from "./wal/File.ts"

/** The size of one write. Each one wakes a thread, which takes longer than copying 64 KiB. */
const writeBytes = 1 << 18

/** A file that is being written under a `.partial` name. */
interface PartialFile {
  readonly path: string
  readonly fd: number
  position: number
  unsyncedBytes: number
  /** False once the file was deleted or renamed. */
  isThere: boolean
  /** Present if the storage verifies blocks. */
  readonly checksums: SnapshotBlocks.Checksums | undefined
}

/** A complete snapshot file. */
interface Complete {
  readonly snapshot: Snapshot
  readonly layout: Layout | undefined
}

const completed = ({ checksums }: PartialFile, snapshot: Snapshot, contentAt: number): Complete => ({
  snapshot,
  layout: checksums && { checksums, contentAt }
})

const grow = Effect.fnUntraced(function*(file: PartialFile, bytes: Uint8Array) {
  yield* File.write(file.fd, file.path, bytes, file.position)
  file.checksums?.add(bytes)
  file.position += bytes.length
  file.unsyncedBytes += bytes.length
  if (file.unsyncedBytes < unsyncedBytesMax) return
  yield* File.syncData(file.fd, file.path)
  file.unsyncedBytes = 0
})

const begin = (state: State, last: EntryId): Effect.Effect<PartialFile, StorageError> =>
  Effect.suspend(() => {
    const path = snapshotPath(state, last, `${++state.partials}.partial`)
    const checksums = state.isInBlocks === true ? new SnapshotBlocks.Checksums() : undefined
    return Effect.map(
      File.open(path, "wx"),
      (fd) => ({ path, fd, position: 0, unsyncedBytes: 0, isThere: true, checksums })
    )
  })

const end = (file: PartialFile): Effect.Effect<void> =>
  Effect.andThen(File.close(file.fd), Effect.suspend(() => file.isThere ? remove(file.path) : Effect.void))

/**
 * Writes head, content and trailer, and returns the offset of the content. The content is collected
 * into writes of equal size.
 */
const writeAll = Effect.fnUntraced(function*(
  file: PartialFile,
  head: SnapshotFormat.Head,
  content: Stream.Stream<Uint8Array>
) {
  const encoder = SnapshotFormat.encoder(head)
  const collected = Buffer.allocUnsafeSlow(writeBytes)
  let filled = 0
  const flush = Effect.suspend(() => {
    if (filled === 0) return Effect.void
    const bytes = collected.subarray(0, filled)
    filled = 0
    encoder.add(bytes)
    return grow(file, bytes)
  })
  yield* grow(file, encoder.head)
  yield* Stream.runForEach(
    content,
    Effect.fnUntraced(function*(bytes) {
      for (let at = 0; at < bytes.length;) {
        const part = bytes.subarray(at, at + writeBytes - filled)
        collected.set(part, filled)
        filled += part.length
        at += part.length
        if (filled === writeBytes) yield* flush
      }
    })
  )
  yield* flush
  yield* grow(file, encoder.trailer())
  yield* File.sync(file.fd, file.path)
  return encoder.head.length
})

/** The snapshots of a directory, after recovery. */
export interface Snapshots {
  readonly latest: () => Snapshot | undefined
  readonly save: Storage["Service"]["saveSnapshot"]
  /**
   * Writes a snapshot of this server's own state as if a leader had sent it, so that `install` can
   * use it.
   */
  readonly prepare: Storage["Service"]["saveSnapshot"]
  readonly open: Storage["Service"]["openSnapshot"]
  /** See `Storage.checkSnapshot`. */
  readonly check: Effect.Effect<string | undefined>
  readonly receive: Storage["Service"]["receiveSnapshot"]
  readonly discard: Storage["Service"]["discardSnapshot"]
  /** Makes the received snapshot that ends at `last` the latest one, unless a later one exists. */
  readonly install: (last: EntryId) => Effect.Effect<void, StorageError>
}

interface State {
  readonly directory: string
  readonly identity: Identity
  /** The scope of the background fibers that delete older snapshots. */
  readonly scope: Scope.Scope
  /**
   * Retries a step of an installation until the disk has room for it, because the entries that
   * follow in the log depend on the snapshot.
   */
  readonly whileFull?: WhileFull
  /** True if the storage verifies blocks as they are read. */
  readonly isInBlocks?: boolean
  /** Held while files are renamed. */
  readonly naming: Semaphore.Semaphore
  latest: Complete | undefined
  /** The names of the snapshot files on disk. */
  names: ReadonlyArray<string>
  readonly received: Map<string, Complete>
  partials: number
}

const snapshotPath = ({ directory }: State, last: EntryId, kind: string): string =>
  Path.join(directory, `${fileStem(last)}.${kind}`)

/**
 * Renames the file at `from` to a `.snapshot` and deletes older ones, unless a later snapshot
 * exists.
 */
const publish = Effect.fnUntraced(function*(
  state: State,
  from: string,
  complete: Complete,
  whileFull: WhileFull = (attempt) => attempt
) {
  const { directory, scope } = state
  const { layout, snapshot } = complete
  const latest = state.latest?.snapshot
  if (latest !== undefined && latest.last.index > snapshot.last.index) {
    yield* remove(from)
    return latest
  }
  const path = snapshotPath(state, snapshot.last, "snapshot")
  yield* whileFull(File.rename(from, path))
  yield* File.syncDirectory(directory)
  if (layout !== undefined) yield* SnapshotBlocks.store(path, layout.checksums)
  state.latest = complete
  const old = state.names.filter((name) => isOlder(name, snapshot.last))
  state.names = [...new Set([...state.names.filter((name) => !old.includes(name)), Path.basename(path)])]
  const removeOld = (older: string): Effect.Effect<void> =>
    layout === undefined
      ? remove(older)
      : Effect.andThen(remove(older), Effect.ignore(File.unlink(SnapshotBlocks.pathOf(older))))
  yield* Effect.forkIn(Effect.forEach(old, (name) => removeOld(Path.join(directory, name))), scope)
  return snapshot
})

/** Renames the synced file at `from` to a `.received`, for `install`. */
const keepReceived = Effect.fnUntraced(function*(state: State, from: string, complete: Complete) {
  const { snapshot } = complete
  yield* File.rename(from, snapshotPath(state, snapshot.last, "received"))
  yield* File.syncDirectory(state.directory)
  state.received.set(fileStem(snapshot.last), complete)
  return snapshot
})

/** Writes a snapshot of this server's own state and renames its file with `name`. */
const saveBy = (state: State, name: typeof publish): Snapshots["save"] => (of, content) =>
  Effect.acquireUseRelease(
    begin(state, of.last),
    Effect.fnUntraced(function*(file) {
      const { clusterId, nodeId } = state.identity
      const described = SnapshotFormat.described(of)
      const contentAt = yield* writeAll(file, { clusterId, takenBy: nodeId, ...described }, content)
      const snapshot: Snapshot = { ...described, sizeBytes: file.position }
      const named = Effect.suspend(() => {
        file.isThere = false
        return name(state, file.path, completed(file, snapshot, contentAt))
      })
      return yield* Effect.uninterruptible(state.naming.withPermit(named))
    }),
    end
  )

/**
 * Opens the latest snapshot until the scope closes. A later snapshot only unlinks the file, so
 * reading can continue.
 */
const openLatest = (state: State): Snapshots["open"] =>
  state.naming.withPermit(Effect.suspend(() => {
    const { latest } = state
    return latest === undefined
      ? Effect.undefined
      : SnapshotReading.open(snapshotPath(state, latest.snapshot.last, "snapshot"), latest.snapshot, latest.layout)
  }))

/** Checks the snapshot that the start has found, for as long as it is the latest one. */
const checkFound = (state: State): Snapshots["check"] => {
  const found = state.latest
  if (found?.layout?.isUnchecked !== true) return Effect.undefined
  const { layout: { checksums }, snapshot } = found
  const isLatest = (): boolean => state.latest === found
  const path = snapshotPath(state, snapshot.last, "snapshot")
  let known: { readonly damage: string | undefined } | undefined
  return Effect.gen(function*() {
    known ??= { damage: yield* SnapshotReading.findDamage(path, checksums, isLatest) }
    return isLatest() ? known.damage : undefined
  })
}

const receive = (state: State): Snapshots["receive"] =>
  Effect.fnUntraced(function*(snapshot) {
    const file = yield* Effect.acquireRelease(begin(state, snapshot.last), end)
    const checker = SnapshotFormat.checker(snapshot.sizeBytes)
    let isFinished = false
    const finished = failed(file.path, "the snapshot is finished: nothing more can be written to it")

    const write = (bytes: Uint8Array) =>
      Effect.suspend(() => {
        if (isFinished) return Effect.fail(finished)
        checker.add(bytes)
        // A snapshot longer than announced will be refused, so the excess is not written.
        return grow(file, bytes.subarray(0, snapshot.sizeBytes - file.position))
      })

    const finish = Effect.gen(function*() {
      if (isFinished) return yield* finished
      isFinished = true
      const checked = checker.end()
      const problem = SnapshotFormat.mismatch(checked, snapshot, state.identity.clusterId)
      if (problem !== undefined || checked._tag !== "Whole") {
        file.isThere = false
        yield* remove(file.path)
        return problem
      }
      yield* File.sync(file.fd, file.path)
      file.isThere = false
      yield* keepReceived(state, file.path, completed(file, snapshot, checked.contentAt))
      return undefined
    })

    return { write, finish: state.naming.withPermit(Effect.uninterruptible(finish)) } satisfies SnapshotWriter
  })

const install = (state: State): Snapshots["install"] => (last) =>
  Effect.uninterruptible(state.naming.withPermit(Effect.suspend(() => {
    const complete = state.received.get(fileStem(last))
    const path = snapshotPath(state, last, "received")
    if (complete === undefined) return Effect.fail(failed(path, `no snapshot ${fileStem(last)} was received`))
    state.received.delete(fileStem(last))
    return publish(state, path, complete, state.whileFull)
  })))

const discard = (state: State): Snapshots["discard"] => (last) =>
  Effect.uninterruptible(
    state.naming.withPermit(
      Effect.suspend(() =>
        state.received.delete(fileStem(last)) ? remove(snapshotPath(state, last, "received")) : Effect.void
      )
    )
  )

/**
 * Copies the content of another storage's snapshot into this one, with a head of this storage, so
 * that a write with `install` can use it. Returns the new snapshot, or a description of the problem
 * if the copy is not valid.
 */
export const copyContent = Effect.fnUntraced(function*(
  of: Pick<Snapshot, "last" | "configuration" | "level">,
  content: Stream.Stream<Uint8Array, StorageError>,
  contentBytes: number
) {
  const storage = yield* Storage
  const { clusterId, nodeId } = storage.identity
  const described = SnapshotFormat.described(of)
  const encoder = SnapshotFormat.encoder({ clusterId, takenBy: nodeId, ...described })
  const sizeBytes = encoder.head.length + contentBytes + SnapshotFormat.trailerBytes
  const snapshot: Snapshot = { ...described, sizeBytes }
  const writer = yield* storage.receiveSnapshot(snapshot)
  yield* writer.write(encoder.head)
  yield* Stream.runForEach(content, (bytes) => {
    encoder.add(bytes)
    return writer.write(bytes)
  })
  yield* writer.write(encoder.trailer())
  return (yield* writer.finish) ?? snapshot
}, Effect.scoped)

/**
 * Manages the snapshots that recovery found. `latest` is the one in use; older ones are deleted.
 */
export const make = (
  options: Pick<State, "directory" | "identity" | "isInBlocks" | "scope" | "whileFull">,
  found: Found,
  latest: Snapshot | undefined
): Snapshots => {
  const names = found.names.filter((name) => !isOlder(name, latest?.last ?? origin))
  const naming = Semaphore.makeUnsafe(1)
  const complete = latest && { snapshot: latest, layout: found.layout }
  const state: State = { ...options, naming, latest: complete, names, received: new Map(), partials: 0 }
  return {
    latest: () => state.latest?.snapshot,
    save: saveBy(state, publish),
    prepare: saveBy(state, keepReceived),
    open: openLatest(state),
    check: checkFound(state),
    receive: receive(state),
    discard: discard(state),
    install: install(state)
  }
}
