/**
 * A *difference* is a snapshot for a follower that already has some of the snapshot's database
 * pages. It contains only the missing pages, and refers to pages by their keys (hashes). It is sent
 * like a snapshot, and the receiver verifies the snapshot's CRC as usual.
 *
 * A *run* is a piece of the snapshot that is stored as pages, and *plain* bytes are the rest.
 *
 * ```
 * difference = "TITANDIF" · size of the snapshot u48 · count u32 · page × count · part…   (big-endian)
 * part       = length of the plain bytes u48 · length of the run u32 · plain bytes · key…
 * ```
 *
 * The pages come first and in any order, so the next transfer can reuse the pages that an
 * interrupted one has delivered.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { type Difference, keyBytes, type PageList } from "../../../services/snapshot-content/SharedPages.ts"
import type { StorageError } from "../../../services/Storage.ts"
import type { Plan } from "../../../support/CuttingPlan.ts"
import { toBuffer } from "../../wire/Buffers.ts"
import { slicePages } from "./PageStore.ts"
import { pagesFor, runBytesMax } from "./Run.ts"
import { type Bytes, joined, pagesIn, plainBefore, plainBytesBefore, sizeOf, type Source } from "./SharedSnapshot.ts"
import { pageBytes } from "./Slots.ts"

export const magic = Buffer.from("TITANDIF")

export const isDifference = (firstBytes: Uint8Array): boolean => magic.equals(firstBytes.subarray(0, magic.length))

const numbersBytes = 10

const computed = (sizeBytes: number, make: () => Uint8Array): Bytes => ({
  sizeBytes,
  read: (offset, length) => Effect.sync(() => make().subarray(offset, offset + length))
})

const numbers = (long: number, short: number): Bytes =>
  computed(numbersBytes, () => {
    const bytes = Buffer.alloc(numbersBytes)
    bytes.writeUInt32BE(short, bytes.writeUIntBE(long, 0, 6))
    return bytes
  })

const keysIn = ({ store }: Source, slots: Iterable<number>): Uint8Array =>
  Buffer.concat(Array.from(slots, (slot) => store.slots.keyOf(slot)))

const inOrder = (...parts: ReadonlyArray<Bytes>): Bytes =>
  joined(parts.map(({ sizeBytes }) => sizeBytes), (i) => parts[i] as Bytes)

const partOf = (source: Source, i: number): Bytes => {
  const { bytes = 0, slots = [] } = source.shared.runs[i]?.run ?? {}
  const plain = plainBefore(source, i)
  return inOrder(numbers(plain.sizeBytes, bytes), plain, computed(slots.length * keyBytes, () => keysIn(source, slots)))
}

const encode = (source: Source, has: Uint8Array): Difference<StorageError> => {
  const { shared } = source
  const lacking = new Uint32Array(shared.slots.length)
  let count = 0
  for (let i = 0; i < lacking.length; i++) if (has[i] === 0) lacking[count++] = shared.slots[i] ?? 0
  const sizes = Array.from(
    { length: shared.runs.length + 1 },
    (_, i) => numbersBytes + plainBytesBefore(shared, i) + keyBytes * (shared.runs[i]?.run.slots.length ?? 0)
  )
  const bytes = inOrder(
    computed(magic.length, () => magic),
    numbers(sizeOf(shared), count),
    pagesIn(source, lacking.subarray(0, count)),
    joined(sizes, (i) => partOf(source, i))
  )
  return { ...bytes, pagesBytes: count * pageBytes }
}

export const listOf = (source: Source): PageList<StorageError> => ({
  count: source.shared.slots.length,
  keys: (first, count) => keysIn(source, source.shared.slots.subarray(first, first + count)),
  without: (has) => encode(source, has)
})

export type Kind = "Other" | "Pages" | "Plain" | { readonly keysOfBytes: number }

/**
 * Yields the kind and size of each part of a difference, so that a `Cutter` can split it. Calls
 * `onSize` with the size of the whole snapshot before it yields any part of that snapshot.
 */
export function* plan(onSize: (sizeBytes: number) => void): Plan<Kind> {
  const head = toBuffer(yield { kind: "Other", bytes: magic.length + numbersBytes, isWhole: true }).subarray(
    magic.length
  )
  const count = head.readUInt32BE(6)
  onSize(head.readUIntBE(0, 6))
  for (let left = count; left > 0; left -= slicePages) {
    yield { kind: "Pages", bytes: Math.min(left, slicePages) * pageBytes, isWhole: true }
  }
  for (;;) {
    const lengths = toBuffer(yield { kind: "Other", bytes: numbersBytes, isWhole: true })
    const runBytes = lengths.readUInt32BE(6)
    yield { kind: "Plain", bytes: lengths.readUIntBE(0, 6), isWhole: false }
    if (runBytes === 0 || runBytes > runBytesMax) return
    yield { kind: { keysOfBytes: runBytes }, bytes: pagesFor(runBytes) * keyBytes, isWhole: true }
  }
}
