/**
 * Running hashes of the log's entries, which show whether two objects in an archive come from the
 * same log. A server that runs on a copy of another's data directory has the same ids and terms as
 * the original, so only the entries tell their uploads apart.
 *
 * A chain is a sequence of entries without a gap. The hash at an index is the sum of the hashes of
 * the chain's entries up to that index, so it doesn't depend on how the entries are divided into
 * objects. To compute it, a server starts from the hash of an archived object that adjoins or
 * overlaps its own log, and adds or subtracts the hashes of the entries in between. The hash
 * detects accidents, and is no signature.
 */
import { crc32 } from "node:zlib"
import { type Entry, type LogIndex, noop } from "../../../domain/Entry.ts"
import * as EntryCodec from "../../../layers/wire/EntryCodec.ts"

export interface Proof {
  /**
   * Identifies the chain: the hash of its first entry, or 0 if unknown. A gap begins a new chain.
   */
  readonly chain: number
  /** The hashes before and after the entries of an object. They are equal for a snapshot. */
  readonly before: number
  readonly after: number
}

/** The hash after the entry at `index`. */
export interface Point {
  readonly chain: number
  readonly index: LogIndex
  readonly hash: number
}

const modulus = 2 ** 48

export const add = (a: number, b: number): number => (a + b + modulus) % modulus

/**
 * Returns an entry's CRC. The payload of a configuration entry is left out, because its JSON may
 * differ between versions of Titan.
 */
export const crcOf = (entry: Entry): number =>
  crc32(EntryCodec.encodeEntries([entry.payload._tag === "Configuration" ? { ...entry, payload: noop } : entry]))

/**
 * Returns the numbers from which an entry's hash is computed. For a command it takes the fields
 * directly, because every server hashes every entry, and encoding each would cost too much.
 */
const wordsOf = (entry: Entry): ReadonlyArray<number> => {
  const { index, payload, term } = entry
  if (payload._tag === "Command") return [index, term, crc32(payload.bytes)]
  if (payload._tag !== "SessionCommand") return [index, crcOf(entry)]
  const { firstUnanswered, sequence, session } = payload.sequenced
  return [index, term, crc32(payload.bytes), payload.timeMs, session, sequence, firstUnanswered]
}

/**
 * Mixes a number into a hash. Summing plain CRCs isn't enough: a CRC is linear, so two commands in
 * swapped order could give the same sum.
 */
const mix = (state: number, word: number): number => {
  const once = Math.imul(state ^ word, 0x85ebca6b)
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35)
  return twice ^ (twice >>> 16)
}

export const ofEntry = (entry: Entry): number => {
  const words = wordsOf(entry)
  return (words.reduce(mix, 1) >>> 16) * 2 ** 32 + (words.reduce(mix, 0x9e3779b9) >>> 0)
}

/** Returns the sum of the hashes of the entries after index `after`, up to `last`. */
export const sum = (batches: Iterable<ReadonlyArray<Entry>>, after = 0, last = Infinity): number => {
  let total = 0
  for (const batch of batches) {
    for (const entry of batch) if (after < entry.index && entry.index <= last) total = add(total, ofEntry(entry))
  }
  return total
}

/**
 * Returns true if this is the proof of a snapshot that starts a new chain. The hash of such a
 * snapshot covers only the snapshot's last entry.
 */
export const beginsChain = ({ after, chain }: Proof): boolean => chain !== 0 && after === chain

/** Returns true if `next` has the chain of `previous`, and begins with its hash. */
export const follows = (previous: Proof | undefined, next: Proof | undefined): boolean =>
  previous?.chain === next?.chain && previous?.after === next?.before

export const toText = (hash: number): string => hash.toString(16).padStart(12, "0")
