/**
 * The file `pages`, in which all snapshots of a directory keep the pages of databases. It consists
 * only of slots of 4096 bytes. The keys (hashes) of the pages are stored in the snapshots.
 *
 * A slot is written only while no snapshot needs it, and synced before the next snapshot's file is
 * renamed into place. So a crash can't hurt the latest snapshot.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { Buffer } from "node:buffer"
import { constants } from "node:fs"
import * as Path from "node:path"
import type { StorageError } from "../../../services/Storage.ts"
import { checkedBytesPerSecond, unsyncedBytesMax } from "../Limits.ts"
import * as File from "../wal/File.ts"
import { pageBytes, Slots } from "./Slots.ts"

export const fileName = "pages"

/**
 * The number of pages that are read, verified or written as one batch. Processing a batch takes
 * about a millisecond, so it doesn't block the event loop for long.
 */
export const slicePages = 64

/**
 * One read may span a gap of this many unneeded slots, which costs less than another system call.
 */
const gapMax = 4

/**
 * Options for running reads or writes of pages concurrently. One at a time would be slow on a busy
 * server, where each call waits for a turn of the event loop. A higher concurrency would delay the
 * writes of the log.
 */
const together = { concurrency: 8, discard: true } as const

export const pageIn = <B extends Uint8Array>(pages: B, i: number): B =>
  pages.subarray(i * pageBytes, (i + 1) * pageBytes) as B

/**
 * Sorts slots and divides them into groups that one system call can cover. Two consecutive slots of
 * a group have at most `gap` other slots between them.
 */
const neighbours = (slots: Iterable<number>, gap: number): ReadonlyArray<ReadonlyArray<number>> => {
  const groups: Array<Array<number>> = []
  for (const slot of [...new Set(slots)].toSorted((a, b) => a - b)) {
    const group = groups.at(-1)
    if (group !== undefined && slot <= (group.at(-1) ?? 0) + 1 + gap) group.push(slot)
    else groups.push([slot])
  }
  return groups
}

export class PageStore {
  readonly path: string
  readonly slots = new Slots()
  /** The length of the file in slots, once it was opened for writing or measured. */
  fileSlots = 0
  #unsynced: Array<number> = []
  /** The error of the latest sync that has failed. */
  failedSync: StorageError | undefined
  /**
   * Serializes writes, syncs and `truncate`, so that `truncate` never cuts off a write in progress,
   * and each sync knows exactly which pages it covers.
   */
  readonly #writing = Semaphore.makeUnsafe(1)

  constructor(directory: string) {
    this.path = Path.join(directory, fileName)
  }

  #open(flags: string | number): Effect.Effect<number, StorageError, Scope.Scope> {
    return Effect.acquireRelease(File.open(this.path, flags), File.close)
  }

  readonly openToRead: Effect.Effect<number, StorageError, Scope.Scope> = Effect.suspend(() => this.#open("r"))

  /**
   * Opens the file for writing, and creates it if necessary. Also sets `fileSlots`, and marks pages
   * as damaged if their slots lie beyond the end of the file.
   */
  readonly openToWrite: Effect.Effect<number, StorageError, Scope.Scope> = Effect.gen({ self: this }, function*() {
    const fd = yield* this.#open(constants.O_RDWR | constants.O_CREAT)
    yield* this.#writing.withPermit(Effect.map(File.fileSize(fd, this.path), (bytes) => {
      this.fileSlots = Math.floor(bytes / pageBytes)
      for (let slot = this.fileSlots, { end } = this.slots; slot < end; slot++) this.slots.judge(slot, false)
    }))
    if (this.fileSlots === 0) yield* File.syncDirectory(Path.dirname(this.path))
    return fd
  })

  /**
   * Returns the content of each slot, without verifying it. A slot's buffer is shorter than a page
   * if the file ends before it does, and empty if the read fails.
   */
  readonly #readUnverified = Effect.fnUntraced(function*(this: PageStore, fd: number, slots: Iterable<number>) {
    const pages = new Map<number, Buffer>()
    const readGroup = (group: ReadonlyArray<number>): Effect.Effect<void> => {
      const first = group[0] ?? 0
      const room = Buffer.allocUnsafeSlow(((group.at(-1) ?? 0) + 1 - first) * pageBytes)
      const reading = File.readInto(fd, this.path, room, first * pageBytes)
      return Effect.map(Effect.orElseSucceed(reading, () => Buffer.alloc(0)), (bytes) => {
        for (const slot of group) pages.set(slot, pageIn(bytes, slot - first))
      })
    }
    yield* Effect.forEach(neighbours(slots, gapMax), readGroup, together)
    return pages
  })

  /** Returns the intact pages in these slots, and notes the others as damaged. */
  read(fd: number, slots: ReadonlyArray<number>): Effect.Effect<ReadonlyMap<number, Buffer>> {
    const verify = (pages: Map<number, Buffer>): ReadonlyMap<number, Buffer> => {
      for (const [slot, page] of pages) {
        const isIntact = this.slots.matches(slot, page)
        this.slots.judge(slot, isIntact)
        if (!isIntact) pages.delete(slot)
      }
      return pages
    }
    const hold = (): ReadonlyArray<number> => {
      const filled = slots.filter((slot) => this.slots.stateOf(slot) !== "Empty")
      for (const slot of filled) this.slots.hold(slot)
      return filled
    }
    return Effect.acquireUseRelease(
      Effect.sync(hold),
      (held) => Effect.map(this.#readUnverified(fd, held), verify),
      (held) => Effect.sync(() => held.forEach((slot) => this.slots.release(slot)))
    )
  }

  /**
   * Reads and verifies those of `slots` that this process has not yet read or written, so that it
   * knows whether they are intact.
   */
  verify(fd: number, slots: ReadonlyArray<number>): Effect.Effect<unknown> {
    return Effect.suspend(() => this.read(fd, slots.filter((slot) => this.slots.isUnread(slot))))
  }

  /** Writes pages into empty slots that the caller has allocated. `pages` is keyed by slot. */
  readonly write = Effect.fnUntraced(function*(
    this: PageStore,
    fd: number,
    pages: ReadonlyMap<number, { readonly page: Uint8Array; readonly key: Buffer }>
  ) {
    const writeGroup = (group: ReadonlyArray<number>): Effect.Effect<void, StorageError> => {
      const bytes = Buffer.concat(group.flatMap((slot) => pages.get(slot)?.page ?? []))
      // A write that fails may have made the file longer too.
      this.fileSlots = Math.max(this.fileSlots, (group.at(-1) ?? 0) + 1)
      return File.write(fd, this.path, bytes, (group[0] ?? 0) * pageBytes)
    }
    const note = (): void => {
      for (const [slot, { key }] of pages) {
        this.slots.fill(slot, key, "Verified")
        this.#unsynced.push(slot)
      }
    }
    yield* this.#writing.withPermit(Effect.map(Effect.forEach(neighbours(pages.keys(), 0), writeGroup, together), note))
    if (this.#unsynced.length * pageBytes >= unsyncedBytesMax) yield* this.sync(fd)
  })

  /**
   * Syncs the written pages. If that fails, they all count as damaged, because the page cache may
   * show bytes that the disk lacks.
   */
  sync(fd: number): Effect.Effect<void, StorageError> {
    return this.#writing.withPermit(Effect.uninterruptible(Effect.suspend(() => {
      const written = this.#unsynced.splice(0)
      if (written.length === 0) return Effect.void
      const distrust = (error: StorageError): void => {
        this.failedSync = error
        for (const slot of written) this.slots.judge(slot, false)
      }
      return Effect.tapError(File.syncData(fd, this.path), (error) => Effect.sync(() => distrust(error)))
    })))
  }

  /** Gives the free slots at the end back to the disk. A failure only wastes room. */
  readonly truncate: Effect.Effect<void> = this.#writing.withPermit(Effect.suspend(() => {
    const end = this.fileSlots === 0 ? 0 : this.slots.end
    if (end >= this.fileSlots) return Effect.void
    this.fileSlots = end
    return Effect.ignore(File.truncate(this.path, end * pageBytes))
  }))

  /** Reads all pages in use, and notes the damaged ones. */
  readonly check = Effect.fnUntraced(function*(this: PageStore, isSlow: boolean) {
    const { end } = this.slots
    if (end === 0) return
    const fd = yield* this.openToRead
    for (let first = 0; first < end; first += slicePages) {
      yield* this.read(fd, Array.from({ length: slicePages }, (_, i) => first + i))
      if (isSlow) yield* Effect.sleep(1000 * slicePages * pageBytes / checkedBytesPerSecond)
    }
  }, Effect.scoped)
}
