/**
 * A snapshot for a follower that has some of its pages. It is sent like a snapshot, and ends with
 * the same check of all bytes.
 *
 * ```
 * difference = "TITANDIF" · size of the snapshot u48 · count u32 · page × count · part…   (big-endian)
 * part       = length of the plain bytes u48 · length of the run u32 · plain bytes · key…
 * ```
 *
 * The pages come first and in any order, so those of an interrupted transfer serve the next one.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { keyBytes, type PageList } from "../../../services/SharedPages.ts"
import type { StorageError } from "../../../services/Storage.ts"
import type { Plan } from "./Cutter.ts"
import { slicePages } from "./PageStore.ts"
import { pagesFor, runBytesMax } from "./Run.ts"
import { type Bytes, joined, pagesIn, plainBefore, sizeOf, type Source } from "./SharedSnapshot.ts"
import { pageBytes } from "./Slots.ts"

export const magic = Buffer.from("TITANDIF")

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

const keysIn = ({ store }: Source, slots: ReadonlyArray<number>): Uint8Array =>
  Buffer.concat(slots.map((slot) => store.slots.keyOf(slot)))

const encode = (source: Source, sent: ReadonlyArray<number>): Bytes => {
  const { shared } = source
  const parts = Array.from({ length: shared.runs.length + 1 }, (_, i) => {
    const { bytes = 0, slots = [] } = shared.runs[i]?.run ?? {}
    const plain = plainBefore(source, i)
    return [numbers(plain.sizeBytes, bytes), plain, computed(slots.length * keyBytes, () => keysIn(source, slots))]
  })
  const head = [computed(magic.length, () => magic), numbers(sizeOf(shared), sent.length)]
  return joined([...head, pagesIn(source, sent), ...parts.flat()])
}

export const listOf = (source: Source): PageList<StorageError> => {
  const isListed = new Uint8Array(source.store.slots.end)
  const listed: Array<number> = []
  for (const { run } of source.shared.runs) {
    for (const slot of run.slots) {
      if (isListed[slot] === 0) listed.push(slot)
      isListed[slot] = 1
    }
  }
  return {
    count: listed.length,
    keys: (first, count) => keysIn(source, listed.slice(first, first + count)),
    without: (has) => encode(source, listed.filter((_, i) => has[i] === 0))
  }
}

export type Kind = "Other" | "Pages" | "Plain" | { readonly keysOfBytes: number }

/** Reads a difference. `onSize` gets the size of the snapshot before any of its bytes. */
export function* plan(onSize: (sizeBytes: number) => void): Plan<Kind> {
  const head = (yield { kind: "Other", bytes: magic.length + numbersBytes, isWhole: true }).subarray(magic.length)
  const count = head.readUInt32BE(6)
  onSize(head.readUIntBE(0, 6))
  for (let left = count; left > 0; left -= slicePages) {
    yield { kind: "Pages", bytes: Math.min(left, slicePages) * pageBytes, isWhole: true }
  }
  for (;;) {
    const lengths = yield { kind: "Other", bytes: numbersBytes, isWhole: true }
    const runBytes = lengths.readUInt32BE(6)
    yield { kind: "Plain", bytes: lengths.readUIntBE(0, 6), isWhole: false }
    if (runBytes === 0 || runBytes > runBytesMax) return
    yield { kind: { keysOfBytes: runBytes }, bytes: pagesFor(runBytes) * keyBytes, isWhole: true }
  }
}
