/**
 * A snapshot that is being written under a `.partial` name. Its database pages go to the file
 * `pages`, which all snapshots share, and everything else goes to its own file. A *run* is one
 * piece of the snapshot that is stored as pages.
 *
 * Files are written in small pieces and synced every few MiB, because one long sync at the end
 * would delay the syncs of the log.
 */
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import { findPages } from "../../../services/named-machines/ContentPages.ts"
import type { StorageError } from "../../../services/Storage.ts"
import type { Plan } from "../../../support/CuttingPlan.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import { unsyncedBytesMax } from "../Limits.ts"
import { Cutter } from "../pages/Cutter.ts"
import type { PageStore } from "../pages/PageStore.ts"
import { fill, type Filling, Run, runBytesMax } from "../pages/Run.ts"
import * as SharedSnapshot from "../pages/SharedSnapshot.ts"
import { pageBytes } from "../pages/Slots.ts"
import { Checksums } from "../SnapshotBlocks.ts"
import * as File from "../wal/File.ts"
import { type Layout, remove } from "./SnapshotRecovery.ts"

/**
 * Bytes are collected into writes of this size. Small writes would be slow, because each write
 * wakes a thread, which takes longer than copying 64 KiB.
 */
const writeBytes = 1 << 18

/**
 * Decides which bytes of a snapshot go to the file `pages`, and which to its own file. A mistake
 * here can't corrupt a snapshot, because it only changes where the bytes are stored.
 */
function* plan(): Plan<"Plain" | "Pages"> {
  yield* SnapshotFormat.skipHead()
  yield* findPages({ bytesMin: pageBytes, bytesMax: runBytesMax })
}

export interface Options {
  readonly path: string
  readonly store: PageStore
  /** True if the storage keeps a checksum for each block of a snapshot, to verify it when read. */
  readonly isInBlocks: boolean
}

export class PartialSnapshot {
  readonly path: string
  readonly store: PageStore
  readonly #fd: number
  readonly #scope: Scope.Scope
  readonly #cutter = new Cutter(plan(), "Plain")
  readonly #collected = Buffer.allocUnsafeSlow(writeBytes)
  #collectedBytes = 0
  #position = 0
  #unsyncedBytes = 0
  #checksums: Checksums | undefined
  #pagesFd: number | undefined
  readonly #earlierFailedSync: StorageError | undefined
  readonly #runs: Array<SharedSnapshot.Placed> = []
  /**
   * Set once the snapshot has got its first run, which switches its file to the format that refers
   * to the file `pages` (`SharedSnapshot.ts`). `opening` has the first bytes as they were before
   * that switch. `crc` covers the bytes written so far.
   */
  #sharing: { readonly opening: Uint8Array; crc: number } | undefined
  /**
   * False once the file was deleted or renamed. After a rename, the runs belong to the renamed
   * snapshot, and this object must not release them.
   */
  isThere = true

  constructor({ isInBlocks, path, store }: Options, fd: number, scope: Scope.Scope) {
    this.path = path
    this.store = store
    this.#earlierFailedSync = store.failedSync
    this.#fd = fd
    this.#scope = scope
    this.#checksums = isInBlocks ? new Checksums() : undefined
  }

  get runs(): ReadonlyArray<SharedSnapshot.Placed> {
    return this.#runs
  }

  /** The descriptor of the file `pages`, if `openPages` has run. */
  get pagesFd(): number | undefined {
    return this.#pagesFd
  }

  readonly openPages: Effect.Effect<number, StorageError> = Effect.suspend(() =>
    this.#pagesFd === undefined
      ? Effect.map(Scope.provide(this.store.openToWrite, this.#scope), (fd) => this.#pagesFd = fd)
      : Effect.succeed(this.#pagesFd)
  )

  #count(bytes: Uint8Array): void {
    this.#checksums?.add(bytes)
    if (this.#sharing !== undefined) this.#sharing.crc = crc32(bytes, this.#sharing.crc)
  }

  readonly flush: Effect.Effect<void, StorageError> = Effect.gen({ self: this }, function*() {
    const bytes = this.#collected.subarray(0, this.#collectedBytes)
    if (bytes.length === 0) return
    yield* File.write(this.#fd, this.path, bytes, this.#position)
    this.#count(bytes)
    this.#collectedBytes = 0
    this.#position += bytes.length
    this.#unsyncedBytes += bytes.length
    if (this.#unsyncedBytes < unsyncedBytesMax) return
    yield* File.syncData(this.#fd, this.path)
    this.#unsyncedBytes = 0
  })

  /** Adds bytes to the snapshot's own file. */
  addPlain(bytes: Uint8Array): Effect.Effect<void, StorageError> {
    return Effect.suspend(() => {
      const part = bytes.subarray(0, writeBytes - this.#collectedBytes)
      this.#collected.set(part, this.#collectedBytes)
      this.#collectedBytes += part.length
      if (this.#collectedBytes < writeBytes) return Effect.void
      return Effect.andThen(this.flush, this.addPlain(bytes.subarray(part.length)))
    })
  }

  /**
   * Adds a run. Runs are reference-counted: this snapshot takes over the caller's reference, and
   * will release it.
   */
  addRun(run: Run): Effect.Effect<void, StorageError> {
    this.#runs.push({ plainAt: this.#position + this.#collectedBytes, run })
    return this.#sharing === undefined ? this.#beginSharing() : Effect.void
  }

  /**
   * Switches the file to the shared format (`SharedSnapshot.ts`) when it gets its first run. That
   * changes the version in the head, so the checksums of the bytes so far are computed again.
   */
  readonly #beginSharing = Effect.fnUntraced(function*(this: PartialSnapshot) {
    yield* this.flush
    const begun = yield* File.read(this.#fd, this.path, Math.min(this.#position, SnapshotFormat.headBytesMax))
    this.#sharing = { opening: Uint8Array.from(begun.subarray(0, SharedSnapshot.openingBytes)), crc: 0 }
    this.#checksums = new Checksums()
    yield* File.write(this.#fd, this.path, SnapshotFormat.asShared(begun), 0)
    for (let at = 0; at < this.#position; at += writeBytes) {
      this.#count(yield* File.readInto(this.#fd, this.path, this.#collected, at))
    }
  })

  /** Stores `bytes` as a run. */
  readonly addPages = Effect.fnUntraced(function*(
    this: PartialSnapshot,
    bytes: Uint8Array,
    how: Pick<Filling, "limit" | "earlierSlot"> = { limit: Infinity }
  ): Effect.fn.Return<Run, StorageError> {
    const run = new Run(this.store.slots, bytes.length)
    yield* this.addRun(run)
    yield* fill(run, bytes, { ...how, store: this.store, fd: yield* this.openPages })
    return run
  })

  /**
   * Adds the next bytes of the snapshot. The parts that contain database pages go to `addPages`,
   * which by default stores each as a new run.
   */
  readonly add = Effect.fnUntraced(function*(
    this: PartialSnapshot,
    bytes: Uint8Array,
    addPages?: (pages: Uint8Array) => Effect.Effect<unknown, StorageError>
  ): Effect.fn.Return<void, StorageError> {
    for (const [kind, part] of this.#cutter.cut(bytes)) {
      yield* kind === "Plain"
        ? this.addPlain(part)
        : addPages?.(part) ?? this.addPages(part)
    }
  })

  /** Completes the snapshot's own file, and makes it and the snapshot's pages durable. */
  readonly complete = Effect.fnUntraced(function*(this: PartialSnapshot, contentAt: number) {
    yield* this.addPlain(this.#cutter.unfinished)
    yield* this.flush
    const sharing = this.#sharing
    let shared: SharedSnapshot.Shared | undefined
    if (sharing !== undefined) {
      const slots = yield* SharedSnapshot.slotsOf(this.#runs, this.store.slots)
      shared = { opening: sharing.opening, plainBytes: this.#position, runs: this.#runs, slots }
      yield* this.store.sync(yield* this.openPages)
      // Fail if any sync of the file `pages` has failed since this snapshot began. All snapshots
      // share that file, so another snapshot's failed sync may have lost pages of this one.
      const { failedSync } = this.store
      if (failedSync !== undefined && failedSync !== this.#earlierFailedSync) return yield* failedSync
      for (const piece of SharedSnapshot.encodeTable(shared, this.store.slots)) yield* this.addPlain(piece)
      yield* this.flush
      yield* this.addPlain(SnapshotFormat.trailerOf(this.#position - contentAt, sharing.crc))
      yield* this.flush
    }
    yield* File.sync(this.#fd, this.path)
    const layout: Layout | undefined = this.#checksums && { checksums: this.#checksums, contentAt, shared }
    return { layout, sizeBytes: shared === undefined ? this.#position : SharedSnapshot.sizeOf(shared) }
  })

  /** Deletes the file and frees its pages, unless it has been renamed. */
  readonly abandon: Effect.Effect<void> = Effect.suspend(() => {
    if (!this.isThere) return Effect.void
    this.isThere = false
    const truncated = this.#pagesFd === undefined ? Effect.void : this.store.truncate
    return Effect.all([SharedSnapshot.release(this), remove(this.path), truncated], { discard: true })
  })
}

/** Creates the file. It is abandoned when the scope closes. */
export const begin = Effect.fnUntraced(function*(options: Options) {
  const fd = yield* File.open(options.path, "wx+")
  const file = new PartialSnapshot(options, fd, yield* Effect.scope)
  yield* Effect.addFinalizer(() => Effect.andThen(File.close(fd), file.abandon))
  return file
}, Effect.uninterruptible)
