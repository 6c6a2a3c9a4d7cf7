/**
 * A replica's open SQLite file, with the work that it needs in the background: checkpoints, checks
 * of its pages, and reading its pages for snapshots.
 *
 * The *ledger* (`PageLedger`) has the checksum that each page must have according to the log. The
 * file's *stamp* has the index of the last command that changed the file, and the combined checksum
 * of all pages. After a restart, the file can be ahead of the ledger until the log is replayed.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { checksumOf, pageBytes, unstamp } from "../../pages/ChangedPages.ts"
import { Damaged, PageFile, type View } from "../../pages/PageFile.ts"
import type { PageLedger } from "../../pages/PageLedger.ts"
import { slicePages } from "../../pages/PageVersions.ts"
import type { Files } from "../Files.ts"
import { type Host, type HostError, inProcess, inThread } from "../SqliteProcess.ts"

/** The WAL is copied into the main file each time it has grown by this many bytes. */
const checkpointBytes = 8 << 20

const syncPauseMs = 10

/** A checkpoint's process is killed after this time, plus one second for each MB of WAL. */
const checkpointMsMin = 10_000

/** Splits `pages` pages into slices, and yields the first page number and the count of each. */
function* slices(pages: number, from: number): Generator<readonly [number, number]> {
  for (let done = 0; done < pages; done += slicePages) yield [from + done, Math.min(slicePages, pages - done)]
}

export const deletion = "one of its files was deleted"

const deleted = Effect.die(new Damaged(deletion))

export const foreign = new Damaged(
  "the file does not match this server's log; it may belong to another database or cluster"
)

const abandoned = "a large transaction was abandoned during this snapshot; the next one will succeed"

const pageIn = (slice: Buffer, i: number): Buffer => slice.subarray(i * pageBytes, (i + 1) * pageBytes)

/** Some consecutive pages. The result of `read` is valid until the next slice is read. */
export interface Slice {
  readonly isStaged: boolean
  /**
   * The index of this slice. The slices of committed pages are counted from 0, and so are the
   * slices of an unfinished transaction (`isStaged`).
   */
  readonly position: number
  readonly read: Effect.Effect<Uint8Array>
  /** Returns a copy of the pages at these positions in the slice. Absent if `isStaged`. */
  readonly readSome?: (positions: ReadonlyArray<number>) => Effect.Effect<Uint8Array>
}

export class ReplicaFile {
  readonly file: PageFile
  readonly #files: Files
  readonly #isInThread: boolean
  readonly #checkpointer: Host<"Checkpointer">
  readonly #checkpointing = Semaphore.makeUnsafe(1)
  /** Closed while SQLite empties the WAL (`file.isPaused`). */
  readonly unpaused = Latch.makeUnsafe(true)
  /** The number of users that read the files directly. No checkpoint begins while there are any. */
  #holds = 0
  #isClosed = false
  /**
   * True once the SQLite connections are closed. The descriptors are then closed too, as soon as no
   * `hold` needs them.
   */
  #mayCloseDescriptors = false
  /**
   * The size of the WAL after the last checkpoint, or 0 if a `hold` has prevented that checkpoint.
   */
  #checkedBytes = 0
  /**
   * The checksums that `check` has computed while the file was ahead of the ledger, from page 1 on.
   * `meet` compares them once the ledger has caught up.
   */
  readonly #computed: Array<number> = []

  constructor(files: Files, isInThread: boolean) {
    const { path } = files
    this.file = new PageFile(path)
    this.#files = files
    this.#isInThread = isInThread
    this.#checkpointer = (isInThread ? inThread : inProcess)(() => ({
      role: "Checkpointer",
      options: { path, isInThread }
    }))
  }

  get isHeld(): boolean {
    return this.#holds > 0
  }

  /** Closes the descriptors once. A second close could hit another file with the same number. */
  #closeDescriptors(): void {
    if (this.isHeld || !this.#mayCloseDescriptors) return
    this.#mayCloseDescriptors = false
    this.file.closeDescriptors()
  }

  /**
   * Prevents checkpoints and keeps the descriptors open until the caller runs the returned
   * function. If the file is already closed, its descriptors may be closed too, so the caller must
   * check for that.
   */
  readonly hold: Effect.Effect<() => void> = Effect.suspend(() => {
    if (this.file.isPaused) return Effect.andThen(this.unpaused.await, this.hold)
    let isHeld = ++this.#holds > 0
    return Effect.succeed(() => {
      if (isHeld) this.#holds--
      isHeld = false
      this.#closeDescriptors()
    })
  })

  get isWalLong(): boolean {
    return this.file.walBytes >= 4 * checkpointBytes
  }

  get isCheckpointDue(): boolean {
    return !this.isHeld && this.file.walBytes >= this.#checkedBytes + checkpointBytes
  }

  /**
   * Runs a checkpoint in its process. After a failure, it waits until that process has ended,
   * because the process may still change the WAL.
   */
  #run(mode: "passive" | "truncate"): Effect.Effect<void, HostError> {
    const limitMs = checkpointMsMin + this.file.walBytes / 1000
    return Effect.tapError(this.#checkpointer.call("run", [mode], { limitMs }), () => this.#checkpointer.stop)
  }

  /**
   * Copies the WAL into the main file. For a long WAL, it syncs often meanwhile, because one long
   * sync at the end would delay the syncs of Raft's log.
   */
  #copyWal(): Effect.Effect<void, HostError> {
    this.file.renewIndex()
    const copied = this.#run("passive")
    if (this.#isInThread || !this.isWalLong) return copied
    const syncing = Effect.forever(Effect.delay(this.sync("main"), syncPauseMs))
    return Effect.raceFirst(copied, Effect.interruptible(syncing))
  }

  sync(file: "main" | "wal"): Effect.Effect<unknown> {
    const synced = () => this.#isClosed ? Effect.void : this.#files.sync(this.file.descriptors[file])
    return Effect.acquireUseRelease(this.hold, synced, Effect.sync)
  }

  /**
   * Empties the WAL. New commits pile up in memory meanwhile, so call this only after most of the
   * WAL has been copied into the main file.
   */
  #emptyWal(): Effect.Effect<void, HostError> {
    if (this.#isClosed || this.isHeld || !this.file.isWalShown) return Effect.void
    this.file.isPaused = true
    this.unpaused.closeUnsafe()
    return this.#run("truncate").pipe(
      Effect.ensuring(Effect.sync(() => this.#isClosed || this.file.reload())),
      Effect.ensuring(Effect.sync(() => {
        this.file.isPaused = false
        this.unpaused.openUnsafe()
      }))
    )
  }

  readonly checkpoint: Effect.Effect<void, HostError> = this.#checkpointing.withPermit(Effect.uninterruptible(
    Effect.suspend(() => {
      if (this.#isClosed || this.isHeld) return Effect.void
      // Fail if the file was deleted, because the checkpointer would create an empty one.
      return this.file.isDeleted ? deleted : this.#copyWal()
    }).pipe(
      Effect.andThen(() => this.#emptyWal()),
      Effect.ensuring(Effect.sync(() => void (this.#checkedBytes = this.isHeld ? 0 : this.file.walBytes)))
    )
  ))

  #readMain(first: number, count: number, room: Buffer): Effect.Effect<Buffer> {
    const slice = room.subarray(0, count * pageBytes).fill(0)
    return Effect.map(this.#files.read(this.file.descriptors.main, slice, (first - 1) * pageBytes), () => {
      unstamp(first, slice)
      return slice
    })
  }

  #isAheadOf({ stamp }: PageLedger): boolean {
    return this.file.stamp.index > stamp.index
  }

  #checkPage(number: number, inMain: Buffer, ledger: PageLedger): void {
    const checksum = checksumOf(this.file.isInMain(number) ? inMain : this.file.readUnverified(number))
    if (this.#isAheadOf(ledger)) this.#computed[number - 1] = checksum
    // The mismatch may not be damage, because a checkpoint may have changed the page since it was
    // read. `read` gets it again, and throws if it is still wrong.
    else if (number <= ledger.size && checksum !== ledger.checksums.get(number)) this.file.read(number, ledger)
  }

  /**
   * Compares all pages with their checksums. Dies with `Damaged` if one differs. A file that is
   * ahead of the ledger is compared with the combined checksum in its own stamp instead, because
   * the ledger can't catch up without a quorum.
   */
  check(ledger: () => PageLedger, pause: Effect.Effect<void>): Effect.Effect<void> {
    if (this.file.isDeleted) return deleted
    this.file.renewIndex()
    const room = Buffer.alloc(slicePages * pageBytes)
    const checkSlice = ([first, count]: readonly [number, number]): Effect.Effect<void> =>
      Effect.map(this.#readMain(first, count, room), (slice) => {
        for (let i = 0; i < count && !this.#isClosed; i++) this.#checkPage(first + i, pageIn(slice, i), ledger())
      })
    const checked = Effect.forEach(
      slices(this.file.size, 1),
      (slice) =>
        Effect.andThen(
          Effect.acquireUseRelease(this.hold, () => this.#isClosed ? Effect.void : checkSlice(slice), Effect.sync),
          pause
        ),
      { discard: true }
    )
    return Effect.map(checked, () => {
      if (this.#isClosed || !this.#isAheadOf(ledger())) return
      const sum = this.#computed.reduce((all, checksum) => all ^ checksum, 0) >>> 0
      if (sum !== this.file.stamp.sum) throw new Damaged("its pages do not match their combined checksum")
    })
  }

  /** Compares the file with a ledger that has caught up with it. Returns the first difference. */
  meet({ checksums, stamp }: PageLedger): Damaged | undefined {
    if (this.file.stamp.index !== stamp.index || this.file.stamp.sum !== stamp.sum) return foreign
    const wrong = this.#computed.splice(0).findIndex((checksum, i) => checksum !== checksums.get(i + 1))
    return wrong < 0 ? undefined : new Damaged(`page ${wrong + 1} has a wrong checksum`)
  }

  /** Verifies the checksums of the pages that checkpoints have moved into the main file. */
  checkMoved(ledger: () => PageLedger): Effect.Effect<void> {
    const { moved } = this.file
    return Effect.suspend(() => {
      if (this.#isClosed) return Effect.void
      for (let i = 0; i < slicePages && moved.length > 0; i++) {
        const number = moved.get(--moved.length)
        if (number <= ledger().size) this.file.read(number, ledger())
      }
      return moved.length === 0 ? Effect.void : Effect.andThen(Effect.yieldNow, this.checkMoved(ledger))
    })
  }

  /**
   * Returns the committed pages, and then those of an unfinished transaction (`staged`). The caller
   * must have called `hold`.
   */
  slices(view: View, { checksums, isShared, size, staged }: PageLedger): Stream.Stream<Slice> {
    const room = Buffer.alloc(slicePages * pageBytes)
    /** Overwrites a page from the main file with its newer version, if any, and verifies it. */
    const complete = (number: number, page: Buffer): Buffer => {
      view.readRecent(number, page)
      if (!isShared || checksumOf(page) === checksums.get(number)) return page
      throw new Damaged(`page ${number} has a wrong checksum`)
    }
    const readCommitted = ([first, count]: readonly [number, number]): Effect.Effect<Uint8Array> =>
      Effect.map(this.#readMain(first, count, room), (slice) => {
        for (let i = 0; i < count; i++) complete(first + i, pageIn(slice, i))
        return slice
      })
    // Read one range from the first wanted page to the last. A separate read for each page would
    // wait for the event loop each time.
    const readSome = (numbers: ReadonlyArray<number>): Effect.Effect<Uint8Array> => {
      const first = Math.min(...numbers)
      return Effect.map(
        this.#readMain(first, Math.max(...numbers) + 1 - first, room),
        (span) => Buffer.concat(numbers.map((number) => complete(number, pageIn(span, number - first))))
      )
    }
    const readStaged = ([first, count]: readonly [number, number]): Effect.Effect<Uint8Array> => {
      const slice = room.subarray(0, count * pageBytes)
      view.readStaged(first, slice)
      for (let i = 0; i < count; i++) {
        if (checksumOf(pageIn(slice, i)) !== staged?.checksums.get(first + i)) return Effect.die(new Error(abandoned))
      }
      return Effect.as(Effect.yieldNow, slice)
    }
    const all = (isStaged: boolean, ranges: Iterable<readonly [number, number]>): Stream.Stream<Slice> =>
      Stream.map(Stream.fromIterable(ranges, { chunkSize: 1 }), (range, position): Slice => ({
        isStaged,
        position,
        read: Effect.suspend(() => isStaged ? readStaged(range) : readCommitted(range)),
        ...(isStaged ? {} : { readSome: (positions) => readSome(positions.map((i) => range[0] + i)) })
      }))
    // Sync the WAL first. Otherwise a power loss could leave the file behind the snapshot, and it
    // would have to be rebuilt.
    const synced = Effect.suspend(() => this.file.flush() ? this.#files.sync(this.file.descriptors.wal) : Effect.void)
    const both = Stream.concat(all(false, slices(size, 1)), all(true, slices(staged?.pages.length ?? 0, 0)))
    return Stream.concat(Stream.fromEffectDrain(synced), both)
  }

  /** Closes the file. The caller must first close all readers of it in this process. */
  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    if (this.#isClosed) return Effect.void
    this.#isClosed = true
    return Effect.map(this.#checkpointer.stop, () => {
      this.file.disconnect()
      this.#mayCloseDescriptors = true
      this.#closeDescriptors()
    })
  })
}
