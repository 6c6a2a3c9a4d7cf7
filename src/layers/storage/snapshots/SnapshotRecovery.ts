/**
 * Examines the snapshots in a directory when a server starts, and decides which one to use.
 * `SnapshotFile.ts` describes what a crash can leave.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import { type EntryId, origin } from "../../../domain/Entry.ts"
import type { Snapshot } from "../../../domain/Snapshot.ts"
import { type Identity, StorageError } from "../../../services/Storage.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import { PageStore } from "../pages/PageStore.ts"
import * as SharedSnapshot from "../pages/SharedSnapshot.ts"
import * as SnapshotBlocks from "../SnapshotBlocks.ts"
import * as File from "../wal/File.ts"
import type { Log } from "../wal/Recovery.ts"

/** The size of one read or write, in bytes. */
export const pieceBytes = 1 << 18

export const fileStem = ({ index, term }: EntryId): string => `${String(index).padStart(15, "0")}-${term}`

/** Returns the index in the name of a snapshot file, or `undefined` for any other name. */
const parseIndex = (name: string): number | undefined => {
  const index = /^(\d{15})-\d+\.snapshot$/.exec(name)?.[1]
  return index === undefined ? undefined : Number(index)
}

/** Returns true if `name` is a snapshot file that ends before `last`. */
export const isOlder = (name: string, last: EntryId): boolean => (parseIndex(name) ?? Infinity) < last.index

const isLeftover = (name: string): boolean => /^\d{15}-\d+\.(?:received|\d+\.partial|checksums)$/.test(name)

export const failed = (path: string, message: string): StorageError =>
  new StorageError({ reason: "Failed", path, message })

/** Deletes a file that is no longer needed. If that fails, the next start tries again. */
export const remove = (path: string): Effect.Effect<void> =>
  Effect.catch(File.unlink(path), () =>
    Effect.annotateLogs(
      Effect.logWarning("could not delete a file that is no longer needed; the next start tries again"),
      { path }
    ))

/** Reads a whole snapshot file and verifies it. Adds its bytes to `checksums`. */
export const check = Effect.fnUntraced(function*(
  read: SnapshotBlocks.Read,
  sizeBytes: number,
  checksums?: SnapshotBlocks.Checksums
) {
  const checker = SnapshotFormat.checker(sizeBytes, SnapshotFormat.sharedVersion)
  for (let at = 0; at < sizeBytes; at += pieceBytes) {
    const bytes = yield* read(at, Math.min(pieceBytes, sizeBytes - at))
    checker.add(bytes)
    checksums?.add(bytes)
  }
  return checker.end()
})

/** The data with which a server verifies the blocks of a snapshot as it reads them. */
export interface Layout {
  readonly checksums: SnapshotBlocks.Checksums
  /** The offset of the content. */
  readonly contentAt: number
  /** True if only the first and the last block have been verified. */
  readonly isUnchecked?: boolean
  /** Present if the snapshot's database pages are in the file `pages`. */
  readonly shared?: SharedSnapshot.Shared | undefined
}

/**
 * Verifies only the first and the last block against the stored checksums. The last block holds the
 * CRC of the whole file, so this also detects checksums that belong to another snapshot. Returns
 * `undefined` if the checksums are missing or anything doesn't match.
 */
const checkEnds = Effect.fnUntraced(function*(path: string, read: SnapshotBlocks.Read, sizeBytes: number) {
  const checksums = yield* SnapshotBlocks.load(path, sizeBytes)
  if (checksums === undefined) return undefined
  const blocks = new SnapshotBlocks.Blocks(path, read, checksums)
  // Start at the block in which the trailer with the CRC begins, because it may span two blocks.
  const crcBlock = Math.floor(Math.max(0, sizeBytes - SnapshotFormat.trailerBytes) / SnapshotBlocks.blockBytes)
  for (let block = crcBlock; block < blocks.count; block++) if (!(yield* blocks.intact(block))) return undefined
  const first = yield* blocks.intact(0)
  const opening = first && SnapshotFormat.decodeHead(Buffer.from(first), SnapshotFormat.sharedVersion)
  if (opening?._tag !== "Head") return undefined
  const { bytes: contentAt, head } = opening
  const snapshot: Snapshot = { ...SnapshotFormat.described(head), sizeBytes }
  const layout: Layout = { checksums, contentAt, isUnchecked: true }
  return { _tag: "Whole", head, snapshot, layout } as const
})

/** Options for a storage that verifies each block of a snapshot when it reads that block. */
export interface InBlocks {
  /** Returns true if a starting server may use this snapshot without verifying all of it. */
  readonly maySkip: (snapshot: Snapshot) => boolean
}

/** A snapshot file that can be used. */
export interface Examined {
  readonly head: SnapshotFormat.Head
  readonly snapshot: Snapshot
  readonly layout: Layout | undefined
  readonly store: PageStore
}

/**
 * A snapshot whose own file is intact, but whose database pages in the file `pages` are damaged or
 * missing.
 */
export interface Incomplete {
  readonly problem: string
  readonly shared: SharedSnapshot.Shared
  readonly store: PageStore
}

/**
 * Loads the page table of a snapshot whose pages are in the file `pages`, and verifies the pages.
 * With `maySkip`, they are not verified, because the server can repair a damaged page later from
 * the database's file.
 */
const withPages = Effect.fnUntraced(
  function*(path: string, read: SnapshotBlocks.Read, file: Examined, layout: Layout, maySkip: boolean) {
    const { head, snapshot, store } = file
    const blocks = new SnapshotBlocks.Blocks(path, read, layout.checksums)
    const shared = yield* SharedSnapshot.load(blocks.reading(), snapshot.sizeBytes, store.slots)
    const isReadable = maySkip || (yield* Effect.isSuccess(store.check(false)))
    const incomplete = (problem: string): Incomplete => ({ problem, shared, store })
    if (!isReadable) return incomplete(`${path} needs ${store.path}, which is missing or can't be opened`)
    const [damaged] = store.slots.damaged
    if (damaged !== undefined) return incomplete(SharedSnapshot.describeDamage(store, damaged))
    const sizeBytes = SharedSnapshot.sizeOf(shared)
    return { head, snapshot: { ...snapshot, sizeBytes }, layout: { ...layout, shared }, store } satisfies Examined
  }
)

const checkFile = Effect.fnUntraced(function*(fd: number, path: string, inBlocks: InBlocks | undefined) {
  const piece = Buffer.allocUnsafeSlow(Math.max(pieceBytes, SnapshotBlocks.blockBytes))
  const read: SnapshotBlocks.Read = (offset, length) => File.readInto(fd, path, piece.subarray(0, length), offset)
  const sizeBytes = yield* File.fileSize(fd, path)
  const isShared = SnapshotFormat.isShared(yield* File.read(fd, path, SharedSnapshot.openingBytes))
  const ends = inBlocks && (yield* checkEnds(path, read, sizeBytes))
  const checksums = inBlocks !== undefined || isShared ? new SnapshotBlocks.Checksums() : undefined
  const isSkipped = ends !== undefined && inBlocks?.maySkip(ends.snapshot) === true
  const checked = isSkipped ? ends : yield* check(read, sizeBytes, checksums)
  if (checked._tag === "Unsupported") return yield* unsupported(path, checked.version)
  if (checked._tag === "Damaged") return SnapshotBlocks.describe(path, checked)
  const layout = "layout" in checked ? checked.layout : checksums && { checksums, contentAt: checked.contentAt }
  const store = new PageStore(Path.dirname(path))
  const file: Examined = { head: checked.head, snapshot: checked.snapshot, layout, store }
  return isShared && layout !== undefined
    ? yield* withPages(path, read, file, layout, inBlocks?.maySkip(file.snapshot) === true)
    : file
})

const openAndCheck = (path: string, inBlocks?: InBlocks): Effect.Effect<Examined | Incomplete | string, StorageError> =>
  Effect.acquireUseRelease(File.open(path, "r"), (fd) => checkFile(fd, path, inBlocks), File.close)

const isIncomplete = (checked: object | string): checked is Incomplete =>
  typeof checked !== "string" && "problem" in checked

/** Returns the snapshot at `path`, or a description of its damage. */
export const checkPath = (path: string, inBlocks?: InBlocks): Effect.Effect<Examined | string, StorageError> =>
  Effect.map(openAndCheck(path, inBlocks), (checked) => isIncomplete(checked) ? checked.problem : checked)

/** The snapshots in a directory. Examining them changes nothing on disk. */
export interface Found {
  /** The latest snapshot that is intact. */
  readonly latest: Snapshot | undefined
  /** The layout of `latest`, for a storage that verifies blocks. */
  readonly layout?: Layout | undefined
  /** The file `pages`, which holds the database pages of `latest`. */
  readonly store: PageStore
  /**
   * The latest snapshot whose own file is intact but whose pages are not, if it is later than
   * `latest`.
   */
  readonly incomplete?: Incomplete | undefined
  /** Why each snapshot later than `latest` can't be used. */
  readonly problems: ReadonlyArray<string>
  /** The names of all snapshot files. */
  readonly names: ReadonlyArray<string>
  /** Partial and received files that a crash left, and the checksums of other snapshots. */
  readonly leftovers: ReadonlyArray<string>
}

const foreign = (path: string, cluster: string, { clusterId }: Identity): StorageError =>
  new StorageError({
    reason: "Foreign",
    path,
    message:
      `${path} belongs to cluster ${cluster}, but this directory belongs to cluster ${clusterId}. Nothing was changed. `
      + `Move that file away`
  })

export const unsupported = (path: string, version: number): StorageError =>
  new StorageError({
    reason: "Unsupported",
    path,
    message: `${path} has format version ${version}, which this program does not read. Nothing was changed. Start this `
      + `server with the program that wrote it, or a later one`
  })

/** Returns the snapshot at `path`, or a description of the problem if it can't be used. */
const examineOne = Effect.fnUntraced(function*(path: string, identity: Identity, inBlocks: InBlocks | undefined) {
  const checked = yield* openAndCheck(path, inBlocks)
  if (typeof checked === "string" || isIncomplete(checked)) return checked
  const { head, layout, snapshot, store } = checked
  if (head.clusterId !== identity.clusterId) return yield* foreign(path, head.clusterId, identity)
  return `${fileStem(snapshot.last)}.snapshot` === Path.basename(path)
    ? { snapshot, layout, store }
    : SnapshotBlocks.describe(path, {
      at: 0,
      problem: `it ends at index ${snapshot.last.index}, which does not match its name`
    })
})

/**
 * Finds the latest intact snapshot. Fails if a snapshot belongs to another cluster or has an
 * unknown format version.
 */
export const examine = Effect.fnUntraced(function*(directory: string, identity: Identity, inBlocks?: InBlocks) {
  const all = yield* File.list(directory)
  const names = all.filter((name) => parseIndex(name) !== undefined)
  const problems: Array<string> = []
  // If there are several snapshots, verify the latest one completely. The starting server deletes
  // the older ones, so if damage were found later, there would be none to fall back on.
  const careful = inBlocks !== undefined && names.length > 1 ? { maySkip: () => false } : inBlocks
  let latest: Omit<Examined, "head"> | undefined
  let incomplete: Incomplete | undefined
  for (const name of names.toReversed()) {
    const path = Path.join(directory, name)
    const found = yield* Effect.catchIf(
      examineOne(path, identity, careful),
      (error) => error.reason === "Failed" || error.reason === "Corrupt",
      (error) => Effect.succeed(error.message)
    )
    if (isIncomplete(found)) {
      incomplete ??= found
      problems.push(found.problem)
      continue
    }
    if (typeof found !== "string") {
      latest = found
      break
    }
    problems.push(found)
  }
  const kept = latest && SnapshotBlocks.pathOf(`${fileStem(latest.snapshot.last)}.snapshot`)
  const leftovers = all.filter((name) => isLeftover(name) && name !== kept)
  const store = latest?.store ?? new PageStore(directory)
  return {
    latest: latest?.snapshot,
    layout: latest?.layout,
    store,
    incomplete,
    problems,
    names,
    leftovers
  } satisfies Found
})

/** The relation between the log and the snapshots of a directory. */
export interface Decision {
  /** The latest snapshot that the log continues from. */
  readonly snapshot: Snapshot | undefined
  /** True if the log must be reset to begin after the snapshot. */
  readonly isReset: boolean
  /**
   * Explains why the state before the log's first entry is missing, or is `undefined` if it isn't.
   */
  readonly damage: string | undefined
}

/**
 * Chooses the latest intact snapshot, unless it ends before the log begins. If the log lacks the
 * snapshot's last entry, a crash has interrupted its installation, and the log must be reset.
 */
export const decide = (directory: string, found: Found, { entries, prev }: Log): Decision => {
  const { latest, problems } = found
  // A snapshot that ends at the index of `prev` must also have the term of `prev`. Otherwise it
  // belongs to another log.
  const isUsable = latest !== undefined &&
    (latest.last.index > prev.index || SnapshotFormat.logContains(latest.last, prev, []))
  if (isUsable) {
    return { snapshot: latest, isReset: !SnapshotFormat.logContains(latest.last, prev, entries), damage: undefined }
  }
  if (prev.index === 0) return { snapshot: undefined, isReset: false, damage: undefined }
  const why = problems.length > 0 ? problems.join("; ") : `${directory} has no snapshot that the log continues from`
  const damage = `The state up to entry ${prev.index}, where the log begins, is lost here: ${why}`
  return { snapshot: undefined, isReset: false, damage }
}

/**
 * Deletes leftover files, and the snapshots that are older than `snapshot`, the one in use. Stores
 * that snapshot's block checksums if `examine` has computed them.
 */
export const clean = Effect.fnUntraced(function*(directory: string, found: Found, snapshot: Snapshot | undefined) {
  const old = found.names.filter((name) => isOlder(name, snapshot?.last ?? origin))
  for (const name of [...found.leftovers, ...old]) yield* remove(Path.join(directory, name))
  const { layout } = found
  if (snapshot === undefined || layout === undefined || layout.isUnchecked === true) return
  yield* SnapshotBlocks.store(Path.join(directory, `${fileStem(snapshot.last)}.snapshot`), layout.checksums)
})
