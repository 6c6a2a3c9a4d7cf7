/**
 * Compresses the changed rows that are recorded for watches. It replaces repetitions by references
 * to earlier bytes, in the format of `RecentBytes.ts`.
 *
 * A write enters the log as one or more "parts", which hold changed pages and "pieces" of recorded
 * rows. A packer refers only to parts that it has packed itself, which all servers apply in the
 * same order. So the packer of a new writer (`Writer.ts`) needs nothing from earlier packers.
 */
import { Buffer } from "node:buffer"
import { crc32, deflateRawSync } from "node:zlib"
import { Output } from "../../../layers/wire/MessageBytes.ts"
import type { Part } from "../pages/ChangedPages.ts"
import { distanceMax, RecentBytes } from "../pages/RecentBytes.ts"

/** The shortest repetition that is replaced by a reference. Each hash covers this many bytes. */
const matchBytes = 12

/**
 * Only every fourth position is hashed into the table `#positions`. The search looks up the
 * positions in between too, so it still finds a repetition.
 */
const gridBytes = 4

const hashBits = 19

/** Smaller pieces aren't deflated, because the saving isn't worth the time to start zlib. */
const deflatedBytesMin = 1024

/**
 * Returns how far the search advances. The step grows while it finds no repetition. It is odd, so
 * that the search still meets the positions in the table.
 */
const stepAfter = (missedBytes: number): number => Math.min(missedBytes >> 7, 30) | 1

const hashAt = (bytes: DataView, at: number): number => {
  let hash = 0
  for (let i = 0; i < matchBytes; i += 4) {
    hash = Math.imul(hash ^ hash >>> 15 ^ bytes.getInt32(at + i, true), 0x9e3779b1)
  }
  return hash >>> (32 - hashBits)
}

export class ChangePacker {
  readonly #recent = new RecentBytes()
  /** The latest position of each hash, modulo 2³². Positions count from the packer's first byte. */
  readonly #positions = new Uint32Array(1 << hashBits)
  /** The next position to hash into `#positions`. */
  #indexed = 0

  pack(part: Part): Part {
    this.#recent.add(part.pages)
    return { ...part, changes: part.changes.map((piece) => this.#packPiece(piece)), isPacked: true }
  }

  /** Returns the distance to earlier bytes that may equal those at `at`, or 0. */
  #candidate(bytes: DataView, at: number): number {
    const { dropped } = this.#recent
    let next = Math.max(0, this.#indexed - dropped)
    for (; next < at; next += gridBytes) this.#positions[hashAt(bytes, next)] = dropped + next
    this.#indexed = dropped + next
    const distance = (dropped + at - (this.#positions[hashAt(bytes, at)] as number)) >>> 0
    return distance <= Math.min(at, distanceMax) ? distance : 0
  }

  /**
   * Encodes the bytes from `start` on as the steps of `RecentBytes.ts`: literal bytes, and
   * references to earlier ones.
   */
  #writeSteps(out: Output, start: number): void {
    const { end, memory } = this.#recent
    const bytes = new DataView(memory.buffer, memory.byteOffset, end)
    let written = start
    for (let at = start; at + matchBytes <= end;) {
      const distance = this.#candidate(bytes, at)
      let to = at
      if (distance > 0) { while (to < end && memory[to] === memory[to - distance]) to++ }
      if (to - at < matchBytes) {
        at += stepAfter(at - written)
        continue
      }
      while (at > Math.max(written, distance) && memory[at - 1] === memory[at - 1 - distance]) at--
      out.bytes(memory.subarray(written, at))
      out.number(to - at)
      out.number(distance)
      at = written = to
    }
    out.bytes(memory.subarray(written, end))
  }

  #packPiece(piece: Uint8Array): Uint8Array {
    this.#recent.add(piece)
    const out = new Output()
    out.byte(0)
    out.number(piece.length)
    out.number(crc32(piece))
    const headBytes = out.length
    this.#writeSteps(out, this.#recent.end - piece.length)
    const packed = out.done()
    if (packed.length < deflatedBytesMin) return packed
    const deflated = deflateRawSync(packed.subarray(headBytes), { level: 1 })
    if (headBytes + deflated.length >= packed.length) return packed
    return Buffer.concat([Uint8Array.of(1), packed.subarray(1, headBytes), deflated])
  }
}
