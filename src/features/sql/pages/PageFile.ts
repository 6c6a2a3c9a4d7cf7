/**
 * A server's copy of a database: an ordinary SQLite file in WAL mode, which has only pages that the
 * log has committed. Commands patch pages in memory, and `flush` shows them to SQLite's readers.
 *
 * The first page has the file's `Stamp`, which names the last command that changed it. SQLite
 * recovers whole transactions after a power loss, so the stamp always tells where in the log the
 * file is. The *ledger* (`PageLedger`) has the checksum that each page must have.
 *
 * A large transaction arrives in several log entries (*parts*). Until its last part, it is
 * *unfinished*, and its pages are *staged*: stored, but hidden from readers.
 */
import { Buffer } from "node:buffer"
import { closeSync, fstatSync, openSync, statSync } from "node:fs"
import { messageOf, propertiesOf } from "../../../support/Properties.ts"
import { orUndefined } from "../model/Messages.ts"
import { type DatabaseSync, openPlain } from "../model/Sqlite.ts"
import { applyPatch, checksumOf, newPage, pageBytes, partPages, type Patch, stampAt, zeros } from "./ChangedPages.ts"
import { type PageLedger, type Stamp, stampOf } from "./PageLedger.ts"
import { Uint32List } from "./Uint32List.ts"
import { readFrames, readPage, readStampedPage, Wal, walBytes } from "./Wal.ts"

export class Damaged extends Error {
  override readonly name = "Damaged"
}

const copied = (page: Uint8Array): Buffer => Buffer.from(new Uint8Array(page).buffer)

/** Returns a copy of the first page with the stamp. */
export const stamped = (first: Uint8Array, { index, sum, term }: Stamp): Buffer => {
  const page = copied(first)
  page.writeUInt32BE(sum, page.writeDoubleBE(term, page.writeDoubleBE(index, stampAt)))
  return page
}

/** Changed pages are flushed to the WAL once this many are waiting in memory. */
const dirtyMax = 512
/** The most pages that stay cached in memory after they were written to the WAL. */
const cleanMax = 1024

const ends = ["", "-wal", "-shm"]

/**
 * The longest wait for SQLite's write lock. Even a reader takes that lock briefly, if the WAL's
 * index changes while it reads the index.
 */
const busyMs = 20

/** SQLite's codes for a damaged file. */
const damagedCodes: ReadonlySet<number> = new Set([11, 26])

/**
 * A view of the pages as they were at one moment. The WAL must not be emptied while the view is in
 * use.
 */
export interface View {
  /**
   * Reads a page into `target` if it has changed since the last checkpoint. For any other page it
   * does nothing, because the main file has it.
   */
  readonly readRecent: (number: number, target: Buffer) => void
  /** Fills `target` with staged pages. `position` counts them in the order of their staging. */
  readonly readStaged: (position: number, target: Buffer) => void
  readonly close: () => void
}

export class PageFile {
  /**
   * These stay open as long as SQLite's connections, because closing any descriptor of a file drops
   * all locks that this process holds on the file.
   */
  readonly descriptors: { readonly main: number; readonly wal: number; readonly index: number }
  readonly #path: string
  /**
   * A connection that stays open, so that SQLite doesn't rebuild the WAL's index. `#write` also
   * uses it to take SQLite's write lock.
   */
  readonly #anchor: DatabaseSync
  readonly #wal: Wal
  /** Maps a page's number to its latest committed frame in the WAL, or to 0 if it has none. */
  #frameOf = new Uint32List()
  /**
   * The pages that checkpoints have moved into the main file, and whose checksums have not been
   * verified since.
   */
  readonly moved = new Uint32List()
  readonly #clean = new Map<number, Buffer>()
  readonly #dirty = new Map<number, Buffer>()
  /**
   * The pages of the unfinished transaction that are still in memory. Its earlier pages have been
   * moved to the WAL, where they are the last `#stagedFrames` frames.
   */
  readonly #staged = new Map<number, Buffer>()
  #stagedFrames = 0
  /** Buffers of staged pages that are now in the WAL. The next part uses them again. */
  #spare: Array<Buffer> = []
  /**
   * The stamp and the number of pages after the last commit. Readers see that commit only after
   * `flush`.
   */
  stamp: Stamp
  size: number
  /** SQLite's `schema_version` as of the last `flush`, which is the one that readers see. */
  schema: number
  #isFlushed = true
  /** True while SQLite empties the WAL. */
  isPaused = false
  /** The error of the last attempt to write. */
  problem: string | undefined
  /** True if a write has failed because SQLite can't read the file. */
  isUnreadable = false

  constructor(path: string) {
    this.#path = path
    this.#anchor = openPlain(path, { timeout: busyMs })
    const opened: Array<number> = []
    try {
      this.schema = Number(this.#anchor.prepare("pragma schema_version").get()?.["schema_version"])
      for (const end of ends) opened.push(openSync(path + end, "r+"))
      const [main = 0, wal = 0, index = 0] = opened
      this.descriptors = { main, wal, index }
      this.#wal = new Wal(wal, index)
      this.reload()
      this.stamp = stampOf(readStampedPage(this.descriptors, 1, this.#frameOf.get(1)))
      this.size = Number(this.#anchor.prepare("pragma page_count").get()?.["page_count"])
    } catch (error) {
      this.disconnect()
      for (const file of opened) closeSync(file)
      throw error
    }
  }

  /**
   * Reads the state of the WAL, which a checkpoint may have emptied. Call it only when readers can
   * see all frames (`isWalShown`).
   */
  reload(): void {
    const wal = this.#wal
    const known = this.moved.length
    for (let frame = 1; frame <= wal.frames; frame++) {
      if (this.#frameOf.get(wal.pageOf(frame)) === frame) this.moved.push(wal.pageOf(frame))
    }
    const { frames } = wal
    wal.load()
    if (wal.frames === frames) this.moved.length = known
    this.#frameOf = new Uint32List()
    this.#noteFrames(0)
  }

  /** Repairs any damage in the index of the WAL. */
  renewIndex(): void {
    // Ignore errors, because a full disk must not cause a rebuild of the file. The next commit
    // reports the full disk.
    if (!this.isPaused) orUndefined(() => this.#wal.renewIndex())
  }

  #noteFrames(after: number): void {
    for (let frame = after + 1; frame <= this.#wal.frames; frame++) this.#frameOf.set(this.#wal.pageOf(frame), frame)
  }

  /** The size of the part of the WAL that readers see. */
  get walBytes(): number {
    return this.#wal.published === 0 ? 0 : walBytes(this.#wal.published)
  }

  /** False if the WAL has frames that readers don't see, which a checkpoint would drop. */
  get isWalShown(): boolean {
    return this.#wal.frames === this.#wal.published
  }

  /** True if one of the files was deleted or replaced, so that its path no longer leads to it. */
  get isDeleted(): boolean {
    return Object.values(this.descriptors).some((file, i) =>
      statSync(this.#path + ends[i], { throwIfNoEntry: false })?.ino !== fstatSync(file).ino
    )
  }

  isInMain(number: number): boolean {
    return this.#frameOf.get(number) === 0 && !this.#dirty.has(number)
  }

  readUnverified(number: number): Buffer {
    return this.#dirty.get(number) ?? readPage(this.descriptors, number, this.#frameOf.get(number))
  }

  /** Reads a page from the disk. Throws `Damaged` if its checksum differs from the ledger's. */
  read(number: number, { checksums }: PageLedger): Buffer {
    const page = this.readUnverified(number)
    if (checksumOf(page) === checksums.get(number)) return page
    // Before reporting damage, try the main file. A checkpoint that is running may just have moved
    // the page there, and emptied the WAL.
    const moved = this.isPaused ? readPage(this.descriptors, number, 0) : page
    if (checksumOf(moved) !== checksums.get(number)) throw new Damaged(`page ${number} has a wrong checksum`)
    return moved
  }

  #copyToStage(page: Uint8Array): Buffer {
    const copy = this.#spare.pop() ?? newPage()
    copy.set(page)
    return copy
  }

  /** Patches pages for the unfinished transaction. With `isLast`, `commit` must follow at once. */
  stage(pages: Uint8Array, patches: ReadonlyArray<Patch>, ledger: PageLedger, isLast: boolean): void {
    for (const patch of patches) {
      const { isNew, number } = patch
      const known = isNew ? zeros : this.#dirty.get(number) ?? this.#clean.get(number) ?? this.read(number, ledger)
      const page = isLast && !isNew ? known : this.#copyToStage(known)
      applyPatch(pages, patch, page)
      this.#staged.set(number, page)
    }
    if (!isLast) this.spill()
  }

  /** Adds a whole page to the unfinished transaction. */
  stagePage(number: number, page: Uint8Array): void {
    this.#staged.set(number, this.#copyToStage(page))
  }

  /** Moves the pages of the unfinished transaction from memory to the WAL, if that is possible. */
  spill(): void {
    if (this.#staged.size === 0 || !this.flush() || this.isPaused) return
    this.#trying(() => {
      this.#wal.append(this.#staged)
      this.#stagedFrames += this.#staged.size
      this.#spare = [...this.#spare, ...this.#staged.values()].slice(0, partPages)
      this.#staged.clear()
    })
  }

  discard(): void {
    if (this.#stagedFrames > 0) this.#wal.rewind()
    this.#stagedFrames = 0
    if (this.#staged.size > 0) this.#staged.clear()
  }

  /** Commits the staged pages. The caller must already have applied the transaction to `ledger`. */
  commit(ledger: PageLedger): void {
    const isLarge = this.#stagedFrames > 0
    if (isLarge) {
      this.#noteFrames(this.#wal.frames - this.#stagedFrames)
      this.#clean.clear()
    }
    for (const [number, page] of this.#staged) this.#dirty.set(number, page)
    this.#staged.clear()
    this.#stagedFrames = 0
    // Write the first page in every transaction, because its stamp must be updated.
    if (!this.#dirty.has(1)) this.#dirty.set(1, this.#clean.get(1) ?? this.read(1, ledger))
    if (ledger.size < this.size) {
      for (const number of this.#dirty.keys()) if (number > ledger.size) this.#dirty.delete(number)
    }
    this.stamp = ledger.stamp
    this.size = ledger.size
    this.#isFlushed = false
    if (isLarge || this.#dirty.size >= dirtyMax) this.flush()
  }

  #trying(write: () => void): boolean {
    try {
      write()
      this.problem = undefined
    } catch (error) {
      this.problem = messageOf(error)
      this.isUnreadable ||= damagedCodes.has(Number(propertiesOf(error).errcode) & 0xff)
    }
    return this.problem === undefined
  }

  /** Shows all commits to new readers. Returns false if that is not possible at the moment. */
  flush(): boolean {
    return this.#isFlushed || (!this.isPaused && this.#trying(() => this.#write()))
  }

  #write(): void {
    const dirty = this.#dirty
    const wal = this.#wal
    const first = this.#dirty.get(1)
    // Take SQLite's write lock. Otherwise a reader that finds the WAL's index half written would
    // rebuild it.
    this.#anchor.exec("begin immediate")
    try {
      if (first !== undefined) {
        const before = wal.frames
        wal.append(new Map(dirty).set(1, stamped(first, this.stamp)), this.size)
        this.#noteFrames(before)
        if (this.#clean.size + dirty.size > cleanMax) this.#clean.clear()
        for (const [number, page] of dirty) this.#clean.set(number, page)
        dirty.clear()
        this.schema = first.readUInt32BE(40)
      }
      wal.publish(this.size)
      this.#isFlushed = true
    } finally {
      // Free the cache. SQLite would keep the first page, and report damage once the file has
      // shrunk.
      this.#anchor.exec("rollback; pragma shrink_memory")
    }
  }

  view(): View {
    const frameOf = this.#frameOf.copy()
    const dirty = copyOf(this.#dirty)
    const staged = [...copyOf(this.#staged).values()]
    const stagedFrames = this.#stagedFrames
    const firstStaged = this.#wal.frames - this.#stagedFrames + 1
    // Hold a read transaction while the view is open. Otherwise a checkpoint that has already been
    // requested could copy later commits into the main file.
    const reader = orUndefined(() => openPlain(this.#path, { readOnly: true, timeout: busyMs }))
    orUndefined(() => reader?.exec("begin; pragma schema_version"))
    const read = (known: Buffer | undefined, number: number, frame: number, target: Buffer): void => {
      if (known !== undefined) target.set(known)
      else if (frame > 0) readPage(this.descriptors, number, frame, target)
    }
    return {
      close: () => reader?.isOpen === true ? reader.close() : undefined,
      readRecent: (number, target) => read(dirty.get(number), number, frameOf.get(number), target),
      readStaged: (position, target) => {
        const count = target.length / pageBytes
        const written = Math.max(0, Math.min(count, stagedFrames - position))
        readFrames(this.descriptors.wal, firstStaged + position, written, target)
        for (let i = written; i < count; i++) target.set(staged[position + i - stagedFrames] ?? zeros, i * pageBytes)
      }
    }
  }

  /**
   * Closes the connection without a checkpoint. SQLite copies the WAL into the main file when the
   * last connection closes, unless that one is read-only.
   */
  disconnect(): void {
    const last = orUndefined(() => openPlain(this.#path, { readOnly: true }))
    orUndefined(() => last?.exec("pragma schema_version"))
    this.#anchor.close()
    last?.close()
  }

  closeDescriptors(): void {
    for (const file of Object.values(this.descriptors)) closeSync(file)
  }
}

const copyOf = (pages: ReadonlyMap<number, Buffer>): ReadonlyMap<number, Buffer> =>
  new Map([...pages].map(([number, page]) => [number, copied(page)]))
