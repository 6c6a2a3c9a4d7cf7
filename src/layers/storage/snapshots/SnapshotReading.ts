/** Reads a snapshot file of this server, and verifies its bytes before it returns them. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as SharedPages from "../../../services/snapshot-content/SharedPages.ts"
import * as SnapshotSeek from "../../../services/snapshot-content/SnapshotSeek.ts"
import { type SnapshotReader, StorageError } from "../../../services/Storage.ts"
import { trailerBytes } from "../../wire/SnapshotFormat.ts"
import { checkedBytesPerSecond } from "../Limits.ts"
import * as Difference from "../pages/Difference.ts"
import type { PageStore } from "../pages/PageStore.ts"
import * as SharedSnapshot from "../pages/SharedSnapshot.ts"
import { blockBytes, Blocks, type Checksums, corrupt, damageIn, describe, type Read } from "../SnapshotBlocks.ts"
import * as File from "../wal/File.ts"
import { check, type Examined, failed, type Layout, pieceBytes, unsupported } from "./SnapshotRecovery.ts"

/** A file that is open for reading. */
interface Opened {
  readonly path: string
  readonly fd: number
  /** False once the file is closed. From then on, `fd` may refer to another file. */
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

const reading = (file: Opened, sizeBytes: number): Read =>
  Effect.fnUntraced(function*(offset, length) {
    const { fd, path } = file
    if (!file.isOpen) return yield* failed(path, `${path} was closed`)
    const wanted = Math.max(0, Math.min(length, sizeBytes - offset))
    const bytes = yield* File.readInto(fd, path, Buffer.allocUnsafeSlow(wanted), offset)
    if (bytes.length === wanted) return bytes
    return yield* corrupt(path, {
      at: offset + bytes.length,
      problem: `the file ends here, but had ${sizeBytes} bytes`
    })
  })

/**
 * Streams the bytes from `from` to `end` in pieces. `endOfPiece` gets the offset at which a piece
 * begins, and returns the offset at which it ends.
 */
const between = (
  read: Read,
  from: number,
  end: number,
  endOfPiece: (at: number) => number
): SnapshotReader["content"] =>
  Stream.unfold(from, (at) =>
    at < end
      ? Effect.map(read(at, Math.min(endOfPiece(at), end) - at), (bytes) => [bytes, at + bytes.length] as const)
      : Effect.undefined)

const afterCheck = (path: string, read: Read, sizeBytes: number): SnapshotReader["content"] =>
  Stream.unwrap(Effect.gen(function*() {
    const checked = yield* check(read, sizeBytes)
    if (checked._tag === "Unsupported") return yield* unsupported(path, checked.version)
    if (checked._tag === "Damaged") return yield* corrupt(path, checked)
    return between(read, checked.contentAt, checked.contentAt + checked.contentBytes, (at) => at + pieceBytes)
  }))

const inBlocks = (path: string, read: Read, { checksums, contentAt }: Layout): SnapshotReader["content"] => {
  const blocks = new Blocks(path, read, checksums)
  return SnapshotSeek.attach(blocks.content(contentAt, Infinity), (bytes) => blocks.content(contentAt, bytes))
}

/**
 * Opens a snapshot whose database pages are in the file `pages`. Those pages are not freed until
 * the scope closes, even if a later snapshot replaces this one.
 */
export const openSource = Effect.fnUntraced(function*(
  path: string,
  checksums: Checksums,
  shared: SharedSnapshot.Shared,
  store: PageStore
) {
  const file = yield* opened(path)
  yield* Effect.acquireRelease(Effect.sync(() => SharedSnapshot.hold(shared)), () => SharedSnapshot.release(shared))
  // Report an error of the file `pages` under the snapshot's path, by which callers identify the
  // snapshot.
  const { fd } = yield* Effect.mapError(
    opened(store.path),
    ({ message, reason }) => new StorageError({ reason, message, path })
  )
  const readFile = new Blocks(path, reading(file, checksums.sizeBytes), checksums).reading()
  return { path, shared, store, fd, readFile } satisfies SharedSnapshot.Source
})

const sharedReader = Effect.fnUntraced(function*(source: SharedSnapshot.Source, contentAt: number) {
  const { path } = source
  let isOpen = true
  yield* Effect.addFinalizer(() => Effect.sync(() => void (isOpen = false)))
  const all = SharedSnapshot.whole(source)
  const read: Read = (offset, length) =>
    Effect.suspend(() => isOpen ? all.read(offset, length) : Effect.fail(failed(path, `${path} was closed`)))
  SharedPages.attachList(read, () => Difference.listOf(source))
  const end = all.sizeBytes - trailerBytes
  // End each piece at the end of its part (one stretch of pages, or of other bytes). A starting
  // server must read only the pages that it needs, because other pages may be damaged.
  const endOfPiece = (at: number): number => Math.min(all.endOfPart(at), at + 2 * pieceBytes)
  const readPiece: Read = (at, length) =>
    Effect.flatMap(SharedPages.Substitute, (substitute) => {
      if (substitute === undefined || !SharedSnapshot.beginsRun(all, at)) return read(at, length)
      const runBytes = all.endOfPart(at) - at
      const substituted = Effect.sync(() => substitute(runBytes))
      return Effect.catchIf(read(at, runBytes), ({ reason }) => reason === "Corrupt", () => substituted)
    })
  const ending = (bytes: number): SnapshotReader["content"] =>
    between(readPiece, Math.max(contentAt, end - bytes), end, endOfPiece)
  return { content: SnapshotSeek.attach(ending(Infinity), ending), read }
})

/**
 * Opens a snapshot. Without `layout` there are no checksums of blocks, so the `content` stream
 * verifies the whole file before it yields anything.
 */
export const open = Effect.fnUntraced(function*(
  path: string,
  { layout, snapshot, store }: Pick<Examined, "layout" | "snapshot" | "store">
): Effect.fn.Return<SnapshotReader, StorageError, Scope.Scope> {
  if (layout?.shared !== undefined) {
    const source = yield* openSource(path, layout.checksums, layout.shared, store)
    return { snapshot, ...yield* sharedReader(source, layout.contentAt) }
  }
  const read = reading(yield* opened(path), snapshot.sizeBytes)
  const content = layout === undefined ? afterCheck(path, read, snapshot.sizeBytes) : inBlocks(path, read, layout)
  return { snapshot, content, read }
})

/**
 * Verifies the blocks of a snapshot file at a limited speed, and stops early once `isWanted`
 * returns false. Returns a description of the first damage, or `undefined` if it finds none.
 */
export const findDamage = (
  path: string,
  checksums: Checksums,
  isWanted: () => boolean
): Effect.Effect<string | undefined> =>
  Effect.gen(function*() {
    const blocks = new Blocks(path, reading(yield* opened(path), checksums.sizeBytes), checksums)
    for (let block = 0; block < blocks.count && isWanted(); block++) {
      if (!(yield* blocks.intact(block))) return describe(path, damageIn(block))
      yield* Effect.sleep(1000 * blockBytes / checkedBytesPerSecond)
    }
    return undefined
  }).pipe(Effect.scoped, Effect.catch(({ message }) => Effect.succeed(message)))
