/**
 * `Storage` on a simulated disk. The disk outlives the layer, so that a node can be stopped, or
 * crashed, and started again on it.
 *
 * The disk tracks which data is synced. A write is pending until its sync ends, and a crash loses
 * pending writes. A snapshot is written separately from the log. A single sync makes it durable and
 * makes it the latest snapshot; a crash before that sync loses it. The ids of the other servers'
 * disks (`rememberDisks`) are also stored with a single sync.
 *
 * The same calls in the same order produce the same disk, except for its random id. The only clock
 * is Effect's.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { isEmptyWrite, type Start, type Write } from "../../domain/Command.ts"
import type { Configuration } from "../../domain/Configuration.ts"
import type { EntryId } from "../../domain/Entry.ts"
import { none, type Snapshot } from "../../domain/Snapshot.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import {
  type KnownDisks,
  type Recovered,
  type SnapshotReader,
  type SnapshotWriter,
  Storage,
  type StorageError
} from "../../services/Storage.ts"
import { decodeEntries } from "../wire/EntryCodec.ts"
import * as SnapshotFormat from "../wire/SnapshotFormat.ts"
import {
  type Disk,
  failure,
  type File,
  findBounds,
  makeLatest,
  MemoryDisk,
  misuse,
  open,
  resetLog,
  settle,
  sync
} from "./MemoryDisk.ts"

export { type Disk, type Durable, makeDisk } from "./MemoryDisk.ts"

const pieceBytes = 1 << 16

type Described = Pick<Snapshot, "last" | "configuration" | "level">

const check = (bytes: Buffer): SnapshotFormat.Checked => {
  const checker = SnapshotFormat.checker(bytes.length)
  checker.add(bytes)
  return checker.end()
}

const findDamage = (bytes: Buffer): string | undefined => {
  const checked = check(bytes)
  return checked._tag === "Damaged" ? `the snapshot is damaged at byte ${checked.at}: ${checked.problem}` : undefined
}

/** Implements `Storage` for one run of a node. It works until the disk crashes or a sync fails. */
class Session {
  readonly #disk: MemoryDisk
  readonly #holder: object
  readonly #received = new Map<string, File>()
  #failed: StorageError | undefined = failure("Failed", "the disk is not recovered yet: call recover first")
  #isRecovered = false

  constructor(disk: MemoryDisk, holder: object) {
    this.#disk = disk
    this.#holder = holder
  }

  /** Runs `use`. After a crash, the effect never returns; after a failed sync, it fails. */
  readonly #whileOpen = <A, R>(use: () => Effect.Effect<A, StorageError, R>): Effect.Effect<A, StorageError, R> =>
    Effect.suspend(() => {
      if (this.#disk.holder !== this.#holder) return Effect.never
      return this.#failed === undefined ? use() : Effect.fail(this.#failed)
    })

  readonly #fail = (error: StorageError): Effect.Effect<never, StorageError> => {
    this.#failed = error
    return Effect.fail(error)
  }

  readonly #sync = (makeDurable: () => void): Effect.Effect<void, StorageError> =>
    Effect.catch(sync(this.#disk, this.#holder, makeDurable), this.#fail)

  /**
   * Syncs a file other than the log. A full disk fails only this call, whereas any other error
   * makes all later calls fail too.
   */
  readonly #syncBeside = (makeDurable: () => void): Effect.Effect<void, StorageError> =>
    Effect.catchIf(sync(this.#disk, this.#holder, makeDurable), (error) => error.reason !== "DiskFull", this.#fail)

  readonly rememberDisks = (known: KnownDisks): Effect.Effect<void, StorageError> =>
    Effect.suspend(() =>
      this.#disk.holder === this.#holder
        ? sync(this.#disk, this.#holder, () => void (this.#disk.knownDisks = known))
        : Effect.never
    )

  readonly canWriteAtStop = (): boolean => this.#disk.holder === this.#holder && this.#disk.syncDelayMs === 0

  readonly notesIn = (name: "machineNotes" | "verdictNotes") => ({
    read: Effect.sync(() => this.#disk[name]),
    write: (notes: Uint8Array): Effect.Effect<void, StorageError> =>
      Effect.suspend(() =>
        this.#disk.holder === this.#holder
          ? sync(this.#disk, this.#holder, () => void (this.#disk[name] = new Uint8Array(notes)))
          : Effect.never
      )
  })

  readonly recover = (initial: Configuration): Effect.Effect<Recovered, StorageError> =>
    Effect.suspend(() => this.#disk.holder === this.#holder ? this.#recoverOnce(initial) : Effect.never)

  readonly #recoverOnce = Effect.fnUntraced({ self: this }, function*(initial: Configuration) {
    const disk = this.#disk
    if (this.#isRecovered) {
      return yield* misuse(disk, "Failed", "the disk was already recovered: call recover only once")
    }
    if (disk.isUnreadable) {
      return yield* failure("Corrupt", "a sector cannot be read: restore the disk, or replace the node")
    }
    if (disk.configuration === undefined) {
      yield* sync(disk, this.#holder, () => {
        disk.configuration = initial
        disk.snapshot = none(initial)
      })
    }
    const damage = disk.file === undefined ? undefined : findDamage(disk.file)
    if (damage !== undefined) {
      yield* Effect.logWarning(`a snapshot can't be used: ${damage}`)
      disk.snapshot = none(disk.configuration ?? initial)
    }
    const { snapshot } = disk
    if (snapshot.last.index > 0 && !SnapshotFormat.logContains(snapshot.last, disk.prev, disk.entries)) {
      yield* sync(
        disk,
        this.#holder,
        () => resetLog(disk, { prev: snapshot.last, configuration: snapshot.configuration })
      )
    }
    this.#isRecovered = true
    this.#failed = undefined
    const { configuration = initial, entries, hardState, prev } = disk
    const lost = prev.index > 0 ? damage : undefined
    return {
      hardState,
      snapshot,
      prev,
      configuration,
      entries: entries.slice(),
      damage: lost,
      ...(disk.movesTo > prev.index ? { movesTo: disk.movesTo } : {})
    } satisfies Recovered
  })

  readonly begin = (configuration: Configuration): Effect.Effect<void, StorageError> =>
    this.#whileOpen(() => {
      const disk = this.#disk
      if (disk.prev.index + disk.entries.length > 0) return this.#fail(misuse(disk, "Failed", "the log is not empty"))
      return this.#sync(() => {
        disk.configuration = configuration
        disk.snapshot = none(configuration)
      })
    })

  readonly persist = (write: Write): Effect.Effect<void, StorageError> =>
    this.#whileOpen(() => {
      if (isEmptyWrite(write)) return Effect.void
      const disk = this.#disk
      const { entries, hardState, install } = write
      const installed = install === undefined ? undefined : this.#received.get(snapshotName(install.snapshot.last))
      if (install !== undefined && installed === undefined) {
        return this.#fail(misuse(disk, "Failed", `no snapshot ${snapshotName(install.snapshot.last)} was received`))
      }
      const reset = install === undefined || install.keepsLog ? undefined : startAt(install.snapshot)
      const bounds = findBounds(disk)
      const begin = reset?.prev.index ?? bounds.prev
      const end = reset?.prev.index ?? bounds.last
      const index = entries[0]?.index ?? end + 1
      if (begin < bounds.prev || index <= begin || index > end + 1) {
        const log = `a log that begins after ${begin} and ends at ${end}`
        return this.#fail(misuse(disk, "Failed", `entries from index ${index} do not follow ${log}`))
      }
      if (install !== undefined) this.#received.delete(snapshotName(install.snapshot.last))
      disk.pending.push({ hardState, installed, reset, entries })
      return this.#sync(() => settle(disk))
    })

  readonly saveSnapshot = (
    of: Described,
    content: Stream.Stream<Uint8Array>
  ): Effect.Effect<Snapshot, StorageError> =>
    this.#whileOpen(Effect.fnUntraced({ self: this }, function*() {
      const file = yield* this.#encode(of, content)
      yield* this.#syncBeside(() => makeLatest(this.#disk, file))
      return this.#disk.snapshot
    }))

  readonly prepareSnapshot = (
    of: Described,
    content: Stream.Stream<Uint8Array>
  ): Effect.Effect<Snapshot, StorageError> =>
    this.#whileOpen(Effect.fnUntraced({ self: this }, function*() {
      const file = yield* this.#encode(of, content)
      yield* this.#syncBeside(() => this.#received.set(snapshotName(of.last), file))
      return file.snapshot
    }))

  readonly #encode = Effect.fnUntraced(
    { self: this },
    function*(of: Described, content: Stream.Stream<Uint8Array>) {
      const { clusterId, nodeId } = this.#disk.identity
      const described = SnapshotFormat.described(of)
      const encoder = SnapshotFormat.encoder({ clusterId, takenBy: nodeId, ...described })
      const pieces: Array<Uint8Array> = [encoder.head]
      yield* Stream.runForEach(content, (bytes) =>
        Effect.sync(() => {
          encoder.add(bytes)
          pieces.push(new Uint8Array(bytes))
        }))
      const bytes = Buffer.concat([...pieces, encoder.trailer()])
      return { snapshot: { ...described, sizeBytes: bytes.length }, bytes } satisfies File
    }
  )

  readonly openSnapshot: Effect.Effect<SnapshotReader | undefined, StorageError> = this.#whileOpen(() => {
    const { file, snapshot } = this.#disk
    return Effect.succeed(
      file === undefined || snapshot.last.index === 0 ? undefined : this.#readerOf({ snapshot, bytes: file })
    )
  })

  readonly #readerOf = ({ bytes, snapshot }: File): SnapshotReader => {
    const read = (offset: number, length: number) =>
      this.#whileOpen(() => Effect.succeed(new Uint8Array(bytes.subarray(offset, offset + length))))
    const content = Stream.unwrap(this.#whileOpen(() => {
      const checked = check(bytes)
      if (checked._tag !== "Whole") {
        return Effect.fail(failure("Corrupt", findDamage(bytes) ?? "the snapshot is unknown"))
      }
      const end = checked.contentAt + checked.contentBytes
      return Effect.succeed(Stream.unfold(checked.contentAt, (at) => {
        const to = Math.min(at + pieceBytes, end)
        return at < end ? Effect.map(read(at, to - at), (piece) => [piece, to] as const) : Effect.undefined
      }))
    }))
    return { snapshot, content, read }
  }

  readonly receiveSnapshot = (snapshot: Snapshot): Effect.Effect<SnapshotWriter, StorageError> =>
    this.#whileOpen(() => {
      const pieces: Array<Uint8Array> = []
      const checker = SnapshotFormat.checker(snapshot.sizeBytes)
      let isFinished = false
      const unlessFinished = <A>(use: () => Effect.Effect<A, StorageError>) =>
        this.#whileOpen(() =>
          isFinished
            ? Effect.fail(misuse(this.#disk, "Failed", "the snapshot is finished: nothing more can be written to it"))
            : use()
        )
      const write = (bytes: Uint8Array) =>
        unlessFinished(() => {
          checker.add(bytes)
          pieces.push(new Uint8Array(bytes))
          return Effect.void
        })
      const finish = unlessFinished(() => {
        isFinished = true
        const problem = SnapshotFormat.mismatch(checker.end(), snapshot, this.#disk.identity.clusterId)
        if (problem !== undefined) return Effect.succeed(problem)
        const file: File = { snapshot, bytes: Buffer.concat(pieces) }
        return Effect.as(this.#syncBeside(() => this.#received.set(snapshotName(snapshot.last), file)), undefined)
      })
      return Effect.succeed({ write, finish })
    })

  readonly discardSnapshot = (last: EntryId): Effect.Effect<void, StorageError> =>
    this.#whileOpen(() => Effect.sync(() => void this.#received.delete(snapshotName(last))))

  /**
   * Compacts the log, durably at once. No crash needs to be simulated here, because losing a
   * compaction would only leave the log longer.
   */
  readonly compact = ({ configuration, prev }: Start): Effect.Effect<void, StorageError> =>
    this.#whileOpen(() => {
      const disk = this.#disk
      const count = prev.index - disk.prev.index
      if (count <= 0) return Effect.void
      const { index } = disk.snapshot.last
      if (prev.index > index) {
        const problem = `no snapshot covers the entries up to ${prev.index}: the latest ends at ${index}`
        return Effect.fail(misuse(disk, "Failed", problem))
      }
      if (count > disk.entries.length) {
        const problem = `a log that ends at ${disk.prev.index + disk.entries.length} cannot begin after ${prev.index}`
        return this.#fail(misuse(disk, "Failed", problem))
      }
      disk.entries.splice(0, count)
      disk.prev = prev
      disk.configuration = configuration
      return Effect.void
    })
}

const snapshotName = ({ index, term }: EntryId): string => `${index}-${term}`

const startAt = ({ configuration, last }: Snapshot): Start => ({ prev: last, configuration })

const make = Effect.fnUntraced(function*(disk: MemoryDisk) {
  const session = new Session(disk, yield* open(disk))
  const { begin, compact, discardSnapshot, notesIn, openSnapshot, persist, prepareSnapshot } = session
  const { receiveSnapshot, recover, rememberDisks, saveSnapshot } = session
  return Storage.of({
    identity: disk.identity,
    knownDisks: disk.knownDisks,
    rememberDisks,
    machineNotes: notesIn("machineNotes"),
    verdictNotes: notesIn("verdictNotes"),
    canWriteAtStop: session.canWriteAtStop,
    recover,
    begin,
    persist,
    hasRoom: () => disk.hasRoom,
    saveSnapshot,
    prepareSnapshot,
    openSnapshot,
    decodeEntries,
    receiveSnapshot,
    discardSnapshot,
    compact
  })
})

/**
 * Creates the storage of the node that `disk` belongs to.
 *
 * **When to use**
 *
 * Use it in tests, and wherever the state may be lost with the process.
 *
 * **Details**
 *
 * Building the layer fails with reason "Locked" while another layer has the disk open.
 *
 * **Example** (Starting a node twice on one disk)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { Configuration, KeyValueStore, RaftNode, StorageMemory, TransportMemory } from "titan-raft"
 *
 * const disk = StorageMemory.makeDisk({ clusterId: "example", nodeId: "n1" })
 *
 * const Node = RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }).pipe(Layer.provide([
 *   StorageMemory.layer({ disk }),
 *   TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
 *   KeyValueStore.layer
 * ]))
 *
 * const started = Effect.provide(Effect.flatMap(RaftNode.RaftNode, ({ status }) => status), Node)
 *
 * await Effect.runPromise(started) // stops the node and releases the disk
 * await Effect.runPromise(started)
 * ```
 *
 * @see {@link makeDisk} for the disk
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: { readonly disk: Disk }): Layer.Layer<Storage, StorageError> =>
  Layer.effect(
    Storage,
    KnownOptions.refused(options, { disk: true }, "the storage") ?? (options.disk instanceof MemoryDisk
      ? make(options.disk)
      : Effect.die(new Error("the disk was not created by StorageMemory.makeDisk")))
  )
