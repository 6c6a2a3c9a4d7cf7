/**
 * The snapshot files in a server's directory, beside its write-ahead log. `SnapshotFormat.ts`
 * defines the format of a file.
 *
 * - `<index, 15 digits>-<term>.snapshot`: covers the entries up to that one. The latest file is the
 *   one in use.
 * - `<index>-<term>.received`: complete and durable, sent by a leader, not installed yet.
 * - `<index>-<term>.<n>.partial`: still being written.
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
import {
  type Identity,
  type SnapshotReader,
  type SnapshotWriter,
  Storage,
  StorageError
} from "../../services/Storage.ts"
import * as SnapshotFormat from "../wire/SnapshotFormat.ts"
import {
  check,
  describe,
  failed,
  fileStem,
  type Found,
  isOlder,
  pieceBytes,
  remove,
  unsupported
} from "./SnapshotRecovery.ts"
import type { WhileFull } from "./wal/DiskSpace.ts"
import * as File from "./wal/File.ts"

const unsyncedBytesMax = 4 << 20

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
}

const grow = Effect.fnUntraced(function*(file: PartialFile, bytes: Uint8Array) {
  yield* File.write(file.fd, file.path, bytes, file.position)
  file.position += bytes.length
  file.unsyncedBytes += bytes.length
  if (file.unsyncedBytes < unsyncedBytesMax) return
  yield* File.syncData(file.fd, file.path)
  file.unsyncedBytes = 0
})

const begin = (path: string): Effect.Effect<PartialFile, StorageError> =>
  Effect.map(File.open(path, "wx"), (fd) => ({ path, fd, position: 0, unsyncedBytes: 0, isThere: true }))

const end = (file: PartialFile): Effect.Effect<void> =>
  Effect.andThen(File.close(file.fd), Effect.suspend(() => file.isThere ? remove(file.path) : Effect.void))

/** Writes head, content and trailer. The content is collected into writes of equal size. */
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
  /** Held while files are renamed. */
  readonly naming: Semaphore.Semaphore
  latest: Snapshot | undefined
  /** The names of the snapshot files on disk. */
  names: ReadonlyArray<string>
  readonly received: Map<string, Snapshot>
  partials: number
}

const snapshotPath = ({ directory }: State, last: EntryId, kind: string): string =>
  Path.join(directory, `${fileStem(last)}.${kind}`)

const partialPath = (state: State, last: EntryId): string => snapshotPath(state, last, `${++state.partials}.partial`)

/**
 * Renames the file at `from` to a `.snapshot` and deletes older ones, unless a later snapshot
 * exists.
 */
const publish = Effect.fnUntraced(function*(
  state: State,
  from: string,
  snapshot: Snapshot,
  whileFull: WhileFull = (attempt) => attempt
) {
  const { directory, latest, scope } = state
  if (latest !== undefined && latest.last.index > snapshot.last.index) {
    yield* remove(from)
    return latest
  }
  const path = snapshotPath(state, snapshot.last, "snapshot")
  yield* whileFull(File.rename(from, path))
  yield* File.syncDirectory(directory)
  state.latest = snapshot
  const old = state.names.filter((name) => isOlder(name, snapshot.last))
  state.names = [...new Set([...state.names.filter((name) => !old.includes(name)), Path.basename(path)])]
  yield* Effect.forkIn(Effect.forEach(old, (name) => remove(Path.join(directory, name))), scope)
  return snapshot
})

/** Renames the synced file at `from` to a `.received`, for `install`. */
const keepReceived = Effect.fnUntraced(function*(state: State, from: string, snapshot: Snapshot) {
  yield* File.rename(from, snapshotPath(state, snapshot.last, "received"))
  yield* File.syncDirectory(state.directory)
  state.received.set(fileStem(snapshot.last), snapshot)
  return snapshot
})

/** Writes a snapshot of this server's own state and renames its file with `name`. */
const saveBy = (state: State, name: typeof publish): Snapshots["save"] => (of, content) =>
  Effect.acquireUseRelease(
    Effect.suspend(() => begin(partialPath(state, of.last))),
    Effect.fnUntraced(function*(file) {
      const { clusterId, nodeId } = state.identity
      const described = SnapshotFormat.described(of)
      yield* writeAll(file, { clusterId, takenBy: nodeId, ...described }, content)
      const snapshot: Snapshot = { ...described, sizeBytes: file.position }
      const named = Effect.suspend(() => {
        file.isThere = false
        return name(state, file.path, snapshot)
      })
      return yield* Effect.uninterruptible(state.naming.withPermit(named))
    }),
    end
  )

const corrupt = (path: string, damage: { readonly at: number; readonly problem: string }): StorageError =>
  new StorageError({
    reason: "Corrupt",
    path,
    message: `${describe(path, damage)}. Restart this server: it will use an older snapshot, or get one from the leader`
  })

/** A file that is open for reading. */
interface Opened {
  readonly path: string
  readonly fd: number
  /** False once the file is closed, when the descriptor may belong to another file. */
  isOpen: boolean
}

const opened = (path: string): Effect.Effect<Opened, StorageError, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.map(File.open(path, "r"), (fd): Opened => ({ path, fd, isOpen: true })),
    (file) =>
      Effect.suspend(() => {
        file.isOpen = false
        return File.close(file.fd)
      })
  )

const makeReader = (file: Opened, snapshot: Snapshot): SnapshotReader => {
  const { fd, path } = file
  const { sizeBytes } = snapshot

  const read = Effect.fnUntraced(function*(offset: number, length: number) {
    if (!file.isOpen) return yield* failed(path, `${path} was closed`)
    const wanted = Math.max(0, Math.min(length, sizeBytes - offset))
    const bytes = yield* File.readInto(fd, path, Buffer.allocUnsafeSlow(wanted), offset)
    if (bytes.length === wanted) return bytes
    return yield* corrupt(path, {
      at: offset + bytes.length,
      problem: `the file ends here, but had ${sizeBytes} bytes`
    })
  })

  const content = Stream.unwrap(Effect.gen(function*() {
    const checked = yield* check(read, sizeBytes)
    if (checked._tag === "Unsupported") return yield* unsupported(path, checked.version)
    if (checked._tag === "Damaged") return yield* corrupt(path, checked)
    const end = checked.contentAt + checked.contentBytes
    return Stream.unfold(checked.contentAt, (at) =>
      at < end
        ? Effect.map(read(at, Math.min(pieceBytes, end - at)), (bytes) => [bytes, at + bytes.length] as const)
        : Effect.undefined)
  }))

  return { snapshot, content, read }
}

/**
 * Opens the latest snapshot until the scope closes. A later snapshot only unlinks the file, so
 * reading can continue.
 */
const openLatest = (state: State): Snapshots["open"] =>
  state.naming.withPermit(Effect.suspend(() => {
    const { latest } = state
    return latest === undefined
      ? Effect.undefined
      : Effect.map(opened(snapshotPath(state, latest.last, "snapshot")), (file) => makeReader(file, latest))
  }))

const receive = (state: State): Snapshots["receive"] =>
  Effect.fnUntraced(function*(snapshot) {
    const file = yield* Effect.acquireRelease(Effect.suspend(() => begin(partialPath(state, snapshot.last))), end)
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
      const problem = SnapshotFormat.mismatch(checker.end(), snapshot, state.identity.clusterId)
      if (problem !== undefined) {
        file.isThere = false
        yield* remove(file.path)
        return problem
      }
      yield* File.sync(file.fd, file.path)
      file.isThere = false
      yield* keepReceived(state, file.path, snapshot)
      return undefined
    })

    return { write, finish: state.naming.withPermit(Effect.uninterruptible(finish)) } satisfies SnapshotWriter
  })

const install = (state: State): Snapshots["install"] => (last) =>
  Effect.uninterruptible(state.naming.withPermit(Effect.suspend(() => {
    const snapshot = state.received.get(fileStem(last))
    const path = snapshotPath(state, last, "received")
    if (snapshot === undefined) return Effect.fail(failed(path, `no snapshot ${fileStem(last)} was received`))
    state.received.delete(fileStem(last))
    return publish(state, path, snapshot, state.whileFull)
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
  options: Pick<State, "directory" | "identity" | "scope" | "whileFull">,
  found: Found,
  latest: Snapshot | undefined
): Snapshots => {
  const names = found.names.filter((name) => !isOlder(name, latest?.last ?? origin))
  const naming = Semaphore.makeUnsafe(1)
  const state: State = { ...options, naming, latest, names, received: new Map(), partials: 0 }
  return {
    latest: () => state.latest,
    save: saveBy(state, publish),
    prepare: saveBy(state, keepReceived),
    open: openLatest(state),
    receive: receive(state),
    discard: discard(state),
    install: install(state)
  }
}
