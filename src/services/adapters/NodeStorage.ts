/**
 * Adapts a program's `Storage` for its node.
 *
 * A snapshot can refer to pages of SQL databases that are already stored, instead of containing
 * them (`SharedPages.ts`). The node then leaves these *shared* pages out of the bytes that it
 * writes or sends. A program may decorate the storage. If its decorator replaces a snapshot's
 * stream, `read` or `write`, the decorator may change or copy the bytes, so it must get the whole
 * snapshot. With any other decorator, the pages are still left out.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Snapshot } from "../../domain/Snapshot.ts"
import { attached, bound } from "../composition/BoundService.ts"
import * as SharedPages from "../snapshot-content/SharedPages.ts"
import * as SnapshotSeek from "../snapshot-content/SnapshotSeek.ts"
import type { SnapshotReader, SnapshotWriter, Storage, StorageError } from "../Storage.ts"

type Service = Storage["Service"]

export interface Outgoing extends SnapshotReader {
  /** The shared pages that the snapshot refers to, or `undefined` if it must be sent whole. */
  readonly pages: SharedPages.PageList<StorageError> | undefined
}

export interface Incoming extends SnapshotWriter {
  /**
   * Returns false if these bytes begin a snapshot that leaves out shared pages, but this writer
   * needs a whole snapshot.
   */
  readonly canBeginWith: (bytes: Uint8Array) => boolean
  /**
   * Returns the size of the finished snapshot. It differs from the size that the leader has
   * announced if the leader left out pages.
   */
  readonly sizeBytes: () => number
}

/**
 * A storage as the node uses it. The optional members of `Storage` get no defaults, because the
 * node behaves differently when one of them is missing.
 */
export interface NodeStorage extends Service {
  readonly openToSend: Effect.Effect<Outgoing | undefined, StorageError, Scope.Scope>
  readonly receiveSnapshot: (snapshot: Snapshot) => Effect.Effect<Incoming, StorageError, Scope.Scope>
  /**
   * Tells a leader which shared pages this storage already has, so that a snapshot transfer can
   * leave them out (`PageStorage.claim`). Returns "Never" if this storage needs whole snapshots.
   */
  readonly claimPages: (transfer: string, keys: Uint8Array) => Effect.Effect<Uint8Array | "Later" | "Never">
}

const losses = {
  reuse: "replaces the content of saveSnapshot, so each snapshot reads all pages of the databases",
  seek: "replaces the content of openSnapshot, so each start reads all pages of the databases",
  read: "replaces the function read of openSnapshot, so this server sends all pages of the databases",
  write: "replaces the function write of receiveSnapshot, so this server receives all pages of the databases",
  pages: "doesn't begin with ...storage, so this server receives all pages of the databases"
}

type Warn = (loss: keyof typeof losses) => Effect.Effect<void>

const warningOnce = (node: string): Warn => {
  const logged = new Set<string>()
  return (loss) =>
    Effect.suspend(() => {
      if (logged.has(loss)) return Effect.void
      logged.add(loss)
      return Effect.annotateLogs(Effect.logWarning(`a decorator of the storage ${losses[loss]}`), { node })
    })
}

/**
 * Lets `content` emit placeholders for pages that the storage has already (`SharedPages.Reuse`).
 * That works only if the storage itself runs the returned stream. If a decorator has replaced the
 * stream, `onReplaced` runs instead.
 */
export const allowReuse = (
  content: Stream.Stream<Uint8Array>,
  onReplaced: Effect.Effect<void> = Effect.void
): Stream.Stream<Uint8Array> => {
  const given: Stream.Stream<Uint8Array> = Stream.unwrap(Effect.flatMap(SharedPages.ReuseOffer, (offer) => {
    if (offer === undefined) return Effect.succeed(content)
    if (offer.content !== given) return Effect.as(onReplaced, content)
    return Effect.succeed(Stream.provideService(content, SharedPages.Reuse, offer.reuse))
  }))
  return given
}

const reading = (storage: Service, warn: Warn): Pick<NodeStorage, "openSnapshot" | "openToSend"> => {
  const { pages } = storage
  const open = Effect.gen(function*() {
    // Warn about a decorator only if the opened snapshot has shared pages. `isInUse` tells that for
    // the latest snapshot. Ask it both before and after opening, because a newer snapshot may
    // become the latest one in between.
    const wasShared = pages?.isInUse() === true
    const reader = yield* storage.openSnapshot
    if (reader === undefined || !wasShared || !pages.isInUse()) return reader
    if (SnapshotSeek.of(reader.content) === undefined) yield* warn("seek")
    if (SharedPages.listOf(reader.read) === undefined) yield* warn("read")
    return reader
  })
  return {
    openSnapshot: open,
    openToSend: Effect.map(open, (reader) => reader && { ...bound(reader), pages: SharedPages.listOf(reader.read)?.() })
  }
}

const receiving = (storage: Service, warn: Warn): Pick<NodeStorage, "claimPages" | "receiveSnapshot"> => {
  const { pages } = storage
  // The node learns that a decorator has replaced `write` only when it opens a writer. So the first
  // transfer may wrongly begin with the shared pages left out, and then has to begin again.
  let isWriteReplaced = false
  let wasAsked = false
  return {
    claimPages: Effect.fnUntraced(function*(transfer, keys) {
      wasAsked = true
      if (pages === undefined) return "Never"
      if (!isWriteReplaced) return (yield* pages.claim(transfer, keys)) ?? "Later"
      yield* warn("write")
      return "Never"
    }),
    receiveSnapshot: Effect.fnUntraced(function*(snapshot) {
      const writer = yield* storage.receiveSnapshot(snapshot)
      const finishedSize = SharedPages.finishedSizeOf(writer.write)
      const isStandard = finishedSize !== undefined
      isWriteReplaced ||= !isStandard
      if (isStandard && wasAsked && pages === undefined) yield* warn("pages")
      return {
        write: (bytes) => writer.write(bytes),
        finish: Effect.suspend(() => writer.finish),
        canBeginWith: (bytes) => isStandard || pages?.isDifference(bytes) !== true,
        sizeBytes: finishedSize ?? (() => snapshot.sizeBytes)
      } satisfies Incoming
    })
  }
}

export const adapt = (given: Service): NodeStorage => {
  const storage = bound(given)
  const { pages, prepareSnapshot } = storage
  const warn = warningOnce(storage.identity.nodeId)
  const reusing = (save: Service["saveSnapshot"]): Service["saveSnapshot"] => (of, content) =>
    save.call(storage, of, pages === undefined ? content : allowReuse(content, warn("reuse")))
  return {
    ...attached(storage),
    // Look these methods up at each call, because a program may replace them later, for example to
    // inject a fault.
    persist: (write) => storage.persist(write),
    compact: (start) => storage.compact(start),
    discardSnapshot: (last) => storage.discardSnapshot(last),
    saveSnapshot: reusing((of, content) => storage.saveSnapshot(of, content)),
    ...(prepareSnapshot && { prepareSnapshot: reusing(prepareSnapshot) }),
    ...reading(storage, warn),
    ...receiving(storage, warn)
  }
}
