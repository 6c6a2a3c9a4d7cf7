/**
 * A disk in memory: its durable contents, its pending writes, and the effect of a crash on them.
 */
import * as Effect from "effect/Effect"
import type { Buffer } from "node:buffer"
import { randomBytes } from "node:crypto"
import type { HardState, Start } from "../../domain/Command.ts"
import { type Configuration, ofVoters } from "../../domain/Configuration.ts"
import { type Entry, type EntryId, type LogIndex, origin } from "../../domain/Entry.ts"
import { none, type Snapshot } from "../../domain/Snapshot.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { type Identity, type KnownDisks, noKnownDisks, StorageError } from "../../services/Storage.ts"

/**
 * A simulated disk in memory. It can be slow, full or failing, and a crash loses everything that
 * was not synced.
 *
 * @category models
 * @since 0.1.0
 */
export interface Disk {
  readonly identity: Identity
  /**
   * The duration of a sync, in milliseconds of Effect's Clock; 0 for none. It may be changed
   * between syncs. With `Infinity`, syncs hang until it is changed.
   */
  syncDelayMs: number
  /** The result of `Storage.hasRoom`. Set it to false to simulate a nearly full disk. */
  hasRoom: boolean
  /** While true, recovery finds an unreadable sector and fails with reason "Corrupt". */
  isUnreadable: boolean
  /** Returns the state that a server would find after a crash now. */
  readonly durable: () => Durable
  /**
   * Simulates a power loss: pending writes are lost, and calls on the `Storage` that had the disk
   * open never return.
   */
  readonly crash: Effect.Effect<void>
  /**
   * Simulates a crash in the middle of a write: only the first `units` parts of the pending writes
   * survive. Each of these parts of a write is one unit, in this order: its term and vote, if any;
   * the snapshot that it installs, if any; the new beginning of the log, if any; and each of its
   * entries. If a snapshot survives without the new beginning, recovery resets the log to begin
   * after the snapshot.
   */
  readonly tear: (units: number) => Effect.Effect<void>
  /**
   * If set, the next sync fails with this reason. Its writes stay pending. After a failed sync of
   * the log, later writes through the same `Storage` fail too.
   */
  nextFailure: "DiskFull" | "Failed" | undefined
  /**
   * Returns the error of the first call that broke the contract of `Storage`, if any. Such an error
   * is a bug in the caller, not a simulated fault of the disk.
   */
  readonly misuse: () => StorageError | undefined
  /**
   * Changes one byte of the latest snapshot, if there is one. The next reader or recovery detects
   * the damage.
   */
  readonly damageSnapshot: () => void
}

/**
 * The state that survives a crash. It is a live view, not a copy, so later writes to the disk
 * change it.
 *
 * @category models
 * @since 0.1.0
 */
export interface Durable {
  readonly hardState: HardState
  /** The latest snapshot, or `Snapshot.none`. */
  readonly snapshot: Snapshot
  /** The entry before the first of `entries`. */
  readonly prev: EntryId
  /** The configuration in force at `prev`; `undefined` before the first recovery. */
  readonly configuration: Configuration | undefined
  readonly entries: ReadonlyArray<Entry>
}

/** A snapshot and its bytes. */
export interface File {
  readonly snapshot: Snapshot
  readonly bytes: Buffer
}

/** A write that is not durable yet. */
export interface Pending {
  readonly hardState: HardState | undefined
  readonly installed: File | undefined
  /** The new beginning of the log, if the write replaces the whole log. */
  readonly reset: Start | undefined
  readonly entries: ReadonlyArray<Entry>
}

/** The state of a disk, including the fields that only `StorageMemory.layer` uses. */
export class MemoryDisk implements Disk {
  readonly identity: Identity
  syncDelayMs: number
  hasRoom = true
  isUnreadable = false
  hardState: HardState = { term: 0, votedFor: undefined }
  configuration: Configuration | undefined
  prev: EntryId = origin
  readonly entries: Array<Entry> = []
  snapshot: Snapshot = none(ofVoters([]))
  /** The bytes of the latest snapshot, damaged or not. */
  file: Buffer | undefined
  /** Writes that are not durable yet, in order. */
  pending: Array<Pending> = []
  nextFailure: "DiskFull" | "Failed" | undefined
  /**
   * The index to which the log must skip ahead when the server starts (`Recovered.movesTo`). It is
   * 0 unless the disk simulates the result of `titan recover`.
   */
  movesTo: LogIndex = 0
  knownDisks: KnownDisks = noKnownDisks
  machineNotes: Uint8Array | undefined
  verdictNotes: Uint8Array | undefined
  /** Identifies the layer that has the disk open. A crash clears it. */
  holder: object | undefined

  constructor(identity: Identity, syncDelayMs: number) {
    this.identity = identity
    this.syncDelayMs = syncDelayMs
  }

  misused: StorageError | undefined

  readonly misuse = () => this.misused

  readonly durable = (): Durable => this

  readonly damageSnapshot = (): void => {
    const { file } = this
    if (file !== undefined) file.writeUInt8(file.readUInt8(file.length >> 1) ^ 1, file.length >> 1)
  }

  readonly crash = Effect.sync(() => {
    this.holder = undefined
  })

  readonly tear = (units: number) =>
    Effect.sync(() => {
      this.holder = undefined
      this.pending = firstUnits(this.pending, units)
      settle(this)
    })
}

const path = "memory"

/**
 * Creates an empty disk that permanently belongs to server `nodeId` of cluster `clusterId`.
 *
 * **Details**
 *
 * `syncDelayMs` is the duration of a sync, in milliseconds of Effect's clock. The default is 0.
 *
 * **Example** (Creating a disk and reading its contents)
 *
 * ```ts
 * import { StorageMemory } from "titan-raft"
 *
 * const disk = StorageMemory.makeDisk({ clusterId: "example", nodeId: "n1" })
 * const Storage = StorageMemory.layer({ disk })
 *
 * disk.durable().entries // => []
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const makeDisk = (
  options: {
    readonly clusterId: string
    readonly nodeId: string
    readonly syncDelayMs?: number
  }
): Disk => {
  KnownOptions.check(options, { clusterId: true, nodeId: true, syncDelayMs: true }, "a disk")
  const { clusterId, nodeId, syncDelayMs = 0 } = options
  return new MemoryDisk({ clusterId, nodeId, diskId: randomBytes(16).toString("hex") }, syncDelayMs)
}

/**
 * Returns the index before the first entry and the index of the last entry, as they will be once
 * all pending writes are durable.
 */
export const findBounds = (
  { entries, pending, prev }: MemoryDisk
): { readonly prev: number; readonly last: number } => {
  let bounds = { prev: prev.index, last: prev.index + entries.length }
  for (const { entries, reset } of pending) {
    if (reset !== undefined) bounds = { prev: reset.prev.index, last: reset.prev.index }
    bounds = { prev: bounds.prev, last: entries[entries.length - 1]?.index ?? bounds.last }
  }
  return bounds
}

/** Returns the part of `writes` that survives `Disk.tear(units)`. */
const firstUnits = (writes: ReadonlyArray<Pending>, units: number): Array<Pending> => {
  let left = units
  const first = <A>(unit: A | undefined): A | undefined => unit === undefined || left-- <= 0 ? undefined : unit
  const kept: Array<Pending> = []
  for (const write of writes) {
    const hardState = first(write.hardState)
    const installed = first(write.installed)
    const reset = first(write.reset)
    const entries = write.entries.slice(0, Math.max(0, left))
    left -= write.entries.length
    kept.push({ hardState, installed, reset, entries })
  }
  return kept
}

export const makeLatest = (disk: MemoryDisk, { bytes, snapshot }: File): void => {
  if (snapshot.last.index < disk.snapshot.last.index) return
  disk.snapshot = snapshot
  disk.file = bytes
}

export const resetLog = (disk: MemoryDisk, { configuration, prev }: Start): void => {
  disk.prev = prev
  disk.configuration = configuration
  disk.entries.length = 0
}

/** Makes all pending writes durable. */
export const settle = (disk: MemoryDisk): void => {
  for (const { entries, hardState, installed, reset } of disk.pending) {
    disk.hardState = hardState ?? disk.hardState
    if (installed !== undefined) makeLatest(disk, installed)
    if (reset !== undefined) resetLog(disk, reset)
    const first = entries[0]
    if (first === undefined) continue
    disk.entries.length = first.index - 1 - disk.prev.index
    for (const entry of entries) disk.entries.push(entry)
  }
  disk.pending = []
}

export const failure = (reason: StorageError["reason"], message: string): StorageError =>
  new StorageError({ reason, path, message })

export const misuse = (disk: MemoryDisk, reason: StorageError["reason"], message: string): StorageError => {
  const error = failure(reason, message)
  disk.misused ??= error
  return error
}

const hungPollMs = 50

/**
 * Simulates one sync: waits for `syncDelayMs`, and then runs `makeDurable`. `holder` identifies the
 * layer that has the disk open.
 */
export const sync = Effect.fnUntraced(function*(disk: MemoryDisk, holder: object, makeDurable: () => void) {
  while (disk.syncDelayMs === Infinity && disk.holder === holder) yield* Effect.sleep(hungPollMs)
  if (disk.syncDelayMs > 0) yield* Effect.sleep(disk.syncDelayMs)
  if (disk.holder !== holder) return yield* Effect.never
  const reason = disk.nextFailure
  disk.nextFailure = undefined
  if (reason === undefined) return makeDurable()
  return yield* failure(
    reason,
    reason === "DiskFull" ? "the disk is full: free space" : "a sync failed: restart the server"
  )
})

export const open = (disk: MemoryDisk) =>
  Effect.acquireRelease(
    Effect.suspend(() => {
      if (disk.holder !== undefined) {
        return Effect.fail(
          misuse(disk, "Locked", `the disk of ${disk.identity.nodeId} is in use: close that layer first`)
        )
      }
      disk.holder = {}
      // Pending writes were lost with the process that made them.
      disk.pending = []
      return Effect.succeed(disk.holder)
    }),
    (holder) =>
      Effect.sync(() => {
        if (disk.holder === holder) disk.holder = undefined
      })
  )
