/**
 * A *shared* snapshot: one whose database pages are stored in the file `pages`, where other
 * snapshots can use them too. That file has one *slot* for each page. Each piece of the snapshot
 * that is stored there is a *run* (`Run.ts`). The snapshot's own file has version 3 of
 * `SnapshotFormat.ts`, and only exists on a server's disk. Readers get the original snapshot, with
 * the runs put back in.
 *
 * ```
 * file  = plain · table · trailer                                                      (big-endian)
 * plain = the snapshot without its runs, and with version 3 in its head
 * table = the first 16 bytes of the snapshot · run… · length of plain u48
 * run   = its position in plain u48 · length u32 · (slot u32 · key)…       `Run.ts`, `Slots.ts`
 * ```
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { eachInSlices } from "../../../services/scheduling/Slices.ts"
import { type Encoded, keyBytes } from "../../../services/snapshot-content/SharedPages.ts"
import { StorageError } from "../../../services/Storage.ts"
import * as SnapshotFormat from "../../wire/SnapshotFormat.ts"
import type { Read } from "../SnapshotBlocks.ts"
import type { PageStore } from "./PageStore.ts"
import { pagesFor, Run } from "./Run.ts"
import { pageBytes, type Slots } from "./Slots.ts"

export const openingBytes = 16
const runHeadBytes = 10
const entryBytes = 4 + keyBytes

export interface Placed {
  /**
   * The number of plain bytes before the run. Plain bytes are those that are stored in the
   * snapshot's own file.
   */
  readonly plainAt: number
  readonly run: Run
}

export interface Shared {
  /**
   * The first bytes of the original snapshot. The file begins differently, because its head has
   * version 3.
   */
  readonly opening: Uint8Array
  readonly plainBytes: number
  readonly runs: ReadonlyArray<Placed>
  /** All slots that the runs use, without duplicates. */
  readonly slots: Uint32Array
}

export const sizeOf = ({ plainBytes, runs }: Shared): number =>
  runs.reduce((sum, { run }) => sum + run.bytes, plainBytes)

export const hold = ({ runs }: Pick<Shared, "runs">): void => runs.forEach(({ run }) => run.hold())

/** A pass over all runs yields to other fibers after this many runs. */
const sliceRuns = 128

export const release = ({ runs }: Pick<Shared, "runs">): Effect.Effect<void> =>
  Effect.uninterruptible(eachInSlices(runs.length, sliceRuns, (i) => runs[i]?.run.release()))

/** Lists the slots that the runs use, without duplicates, for `Shared.slots`. */
export const slotsOf = Effect.fnUntraced(function*(runs: Shared["runs"], { end }: Slots) {
  const isListed = new Uint8Array(end)
  const listed = new Uint32Array(end)
  let count = 0
  yield* eachInSlices(runs.length, sliceRuns, (i) => {
    for (const slot of runs[i]?.run.slots ?? []) {
      if (isListed[slot] === 0) listed[count++] = slot
      isListed[slot] = 1
    }
  })
  return listed.subarray(0, count)
})

/** Encodes the file's `table` (see the format above), and yields it in pieces. */
export function* encodeTable({ opening, plainBytes, runs }: Shared, slots: Slots): Generator<Uint8Array> {
  yield opening
  for (const { plainAt, run } of runs) {
    const bytes = Buffer.allocUnsafe(runHeadBytes + entryBytes * run.slots.length)
    let at = bytes.writeUInt32BE(run.bytes, bytes.writeUIntBE(plainAt, 0, 6))
    for (const slot of run.slots) {
      bytes.set(slots.keyOf(slot), bytes.writeUInt32BE(slot, at))
      at += entryBytes
    }
    yield bytes
  }
  const end = Buffer.alloc(6)
  end.writeUIntBE(plainBytes, 0, 6)
  yield end
}

/** Reads the table of a file, and enters its pages into `slots`. `read` must verify the bytes. */
export const load = Effect.fnUntraced(function*(read: Read, fileBytes: number, slots: Slots) {
  const end = fileBytes - SnapshotFormat.trailerBytes - 6
  const plainBytes = Buffer.from(yield* read(end, 6)).readUIntBE(0, 6)
  const stored = yield* read(plainBytes, end - plainBytes)
  const table = Buffer.from(stored.buffer, stored.byteOffset, stored.length)
  const runs: Array<Placed> = []
  for (let at = openingBytes; at < table.length;) {
    const run = new Run(slots, table.readUInt32BE(at + 6))
    runs.push({ plainAt: table.readUIntBE(at, 6), run })
    for (at += runHeadBytes; run.slots.length < pagesFor(run.bytes); at += entryBytes) {
      const slot = table.readUInt32BE(at)
      run.add(slot)
      if (slots.stateOf(slot) === "Empty") slots.fill(slot, table.subarray(at + 4, at + entryBytes), "Unverified")
    }
  }
  const opening = Uint8Array.from(table.subarray(0, openingBytes))
  return { opening, plainBytes, runs, slots: yield* slotsOf(runs, slots) } satisfies Shared
})

export type Bytes = Encoded<StorageError>

export interface Joined extends Bytes {
  /** Returns the offset at which the part that contains the byte at `offset` ends. */
  readonly endOfPart: (offset: number) => number
  /** Returns the index of the part that contains the byte at `offset`. */
  readonly partAt: (offset: number) => number
}

/**
 * Returns the parts as one sequence of bytes. `partOf` creates a part only when it is read, because
 * a large snapshot has very many parts. No part is read beyond its size in `sizes`.
 */
export const joined = (sizes: ReadonlyArray<number>, partOf: (i: number) => Bytes): Joined => {
  let sizeBytes = 0
  const ends = sizes.map((size) => sizeBytes += size)
  const partAt = (offset: number): number => {
    let low = 0
    let high = ends.length
    while (low < high) {
      const middle = (low + high) >> 1
      if ((ends[middle] ?? 0) > offset) high = middle
      else low = middle + 1
    }
    return low
  }
  const read = Effect.fnUntraced(function*(offset: number, length: number) {
    const all = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, sizeBytes - offset)))
    for (let filled = 0, i = partAt(offset); filled < all.length; i++) {
      const at = offset + filled
      const count = Math.min(all.length - filled, (ends[i] ?? 0) - at)
      all.set(yield* partOf(i).read(at - (ends[i - 1] ?? 0), count), filled)
      filled += count
    }
    return all
  })
  return { sizeBytes, read, partAt, endOfPart: (offset) => ends[partAt(offset)] ?? sizeBytes }
}

export const describeDamage = ({ path }: PageStore, slot: number): string =>
  `${path} is damaged at byte ${
    slot * pageBytes
  }: the page that begins here is missing, can't be read, or does not match its CRC`

/**
 * A snapshot that is open for reading. Its runs are held, so their pages are not freed meanwhile.
 */
export interface Source {
  readonly path: string
  readonly shared: Shared
  readonly store: PageStore
  /** The descriptor of the store's file. */
  readonly fd: number
  /** Reads and verifies the snapshot's own file. */
  readonly readFile: Read
}

/** Returns the pages in these slots, without the first `padding` bytes. */
export const pagesIn = (
  { fd, path, store }: Source,
  slots: ReadonlyArray<number> | Uint32Array,
  padding = 0
): Bytes => ({
  sizeBytes: slots.length * pageBytes - padding,
  read: Effect.fnUntraced(function*(offset, length) {
    const from = padding + offset
    const wanted = Array.from(slots.slice(Math.floor(from / pageBytes), pagesFor(from + length)))
    const pages = yield* store.read(fd, wanted)
    const damaged = wanted.find((slot) => !pages.has(slot))
    if (damaged !== undefined) {
      const message = `${
        describeDamage(store, damaged)
      }. The server repairs it from its database, or gets it from the leader after a restart`
      return yield* new StorageError({ reason: "Corrupt", path, message })
    }
    return Buffer.concat(wanted.flatMap((slot) => pages.get(slot) ?? [])).subarray(from % pageBytes).subarray(0, length)
  })
})

export const plainBytesBefore = ({ plainBytes, runs }: Shared, i: number): number =>
  (runs[i]?.plainAt ?? plainBytes) - (runs[i - 1]?.plainAt ?? 0)

/** Returns the plain bytes before run `i`, or after the last run. */
export const plainBefore = ({ readFile, shared }: Source, i: number): Bytes => {
  const { opening, runs } = shared
  const from = runs[i - 1]?.plainAt ?? 0
  const restored = (bytes: Uint8Array, at: number): Uint8Array =>
    at >= openingBytes ? bytes : Buffer.concat([opening.subarray(at), bytes.subarray(openingBytes - at)], bytes.length)
  return {
    sizeBytes: plainBytesBefore(shared, i),
    read: (offset, length) => Effect.map(readFile(from + offset, length), (bytes) => restored(bytes, from + offset))
  }
}

/** Returns true if a run begins at `offset` in the original snapshot, as `whole` returns it. */
export const beginsRun = ({ endOfPart, partAt }: Joined, offset: number): boolean =>
  partAt(offset) % 2 === 1 && endOfPart(offset - 1) === offset

/**
 * Returns the bytes of the original snapshot. The parts with an even index are plain bytes, and
 * those with an odd index are runs.
 */
export const whole = (source: Source): Joined => {
  const { runs } = source.shared
  const sizes: Array<number> = []
  for (let i = 0; i <= runs.length; i++) sizes.push(plainBytesBefore(source.shared, i), runs[i]?.run.bytes ?? 0)
  return joined(sizes, (part) => {
    const { padding, slots = [] } = runs[part >> 1]?.run ?? {}
    return part % 2 === 0 ? plainBefore(source, part >> 1) : pagesIn(source, slots, padding)
  })
}
