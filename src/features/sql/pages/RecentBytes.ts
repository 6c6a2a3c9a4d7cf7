/**
 * The window of an LZ77-style compression for the changed rows that the log records for watches,
 * from feature level 5 on. The window holds the latest bytes of changed pages and recorded rows.
 *
 * Most bytes of a recorded row are already in the window: in the changed pages, in the row before
 * its update, or in its previous update. So the log stores references to those bytes. zlib's own
 * window is too small for that.
 *
 * ```
 * packed = isDeflated u8 · length number · checksum number · steps
 * steps  = (new bytes · length number · distance number)… · new bytes
 * ```
 */
import { Buffer } from "node:buffer"
import { crc32, inflateRawSync } from "node:zlib"
import { Input, malformed } from "../../../layers/wire/MessageBytes.ts"
import { orUndefined } from "../model/Messages.ts"

/** The longest distance of a reference. It is part of the format. */
export const distanceMax = 2 << 20

/** The room for new bytes in `memory`. When it is used up, the kept bytes move to the front. */
const spareBytes = 1 << 20

export class RecentBytes {
  memory: Buffer = Buffer.alloc(0)
  /** The end of the bytes in `memory`. */
  end = 0
  /** The number of bytes that have left `memory`. */
  dropped = 0

  /**
   * The bytes that a reference can reach. This is a view of `memory`, so it is valid only until
   * more bytes are added.
   */
  get kept(): Buffer {
    return this.memory.subarray(Math.max(0, this.end - distanceMax), this.end)
  }

  #reserve(length: number): void {
    if (this.end + length <= this.memory.length) return
    const { kept } = this
    const size = distanceMax + Math.max(spareBytes, length)
    if (size !== this.memory.length) this.memory = Buffer.allocUnsafeSlow(size)
    this.dropped += this.end - kept.length
    this.end = kept.copy(this.memory)
  }

  add(bytes: Uint8Array): void {
    this.#reserve(bytes.length)
    this.memory.set(bytes, this.end)
    this.end += bytes.length
  }

  /**
   * Resolves a reference: copies `length` bytes to `at` from `distance` bytes earlier. If `length`
   * exceeds `distance`, the copied bytes repeat as a pattern.
   */
  #repeat(at: number, length: number, distance: number): void {
    if (distance < 1 || distance > Math.min(at, distanceMax)) malformed("a reference is out of reach")
    const from = at - distance
    for (let done = 0; done < length; done = 2 * done + distance) {
      this.memory.copyWithin(at + done, from, from + Math.min(distance + done, length - done))
    }
  }

  #unpack(packed: Uint8Array): Uint8Array {
    const head = new Input(packed, 1)
    const length = head.number()
    const checksum = head.number()
    const steps = packed[0] === 1 ? new Input(inflateRawSync(packed.subarray(-head.left)), 0) : head
    this.#reserve(length)
    let at = this.end
    while (steps.left > 0) {
      const fresh = steps.bytes()
      this.memory.set(fresh, at)
      at += fresh.length
      if (steps.left === 0) break
      const repeated = steps.number()
      this.#repeat(at, repeated, steps.number())
      at += repeated
    }
    const piece = new Uint8Array(this.memory.subarray(this.end, at))
    if (piece.length !== length || crc32(piece) !== checksum) malformed("the checksum is wrong")
    this.end = at
    return piece
  }

  /**
   * Unpacks a piece, adds it to the recent bytes, and returns it. Returns an empty array if that
   * fails, as when the piece was packed against recent bytes that differ from these.
   */
  unpack(packed: Uint8Array): Uint8Array {
    return orUndefined(() => this.#unpack(packed)) ?? new Uint8Array()
  }

  copy(): RecentBytes {
    const memory = Buffer.from(this.kept)
    return Object.assign(new RecentBytes(), { memory, end: memory.length })
  }
}
