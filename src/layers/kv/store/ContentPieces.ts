/** Collects the numbers, keys and values of a snapshot (`Content.ts`) in pieces of 64 KiB. */
import { Buffer } from "node:buffer"

export const pieceBytes = 64 << 10

/** Each piece has its own memory, so the receiver may keep it. */
export class Pieces {
  #piece = Buffer.allocUnsafeSlow(pieceBytes)
  #at = 0
  #full: Array<Uint8Array> = []

  #reserve(bytes: number): void {
    if (this.#at + bytes <= pieceBytes) return
    this.#full.push(this.#piece.subarray(0, this.#at))
    this.#piece = Buffer.allocUnsafeSlow(pieceBytes)
    this.#at = 0
  }

  uint(value: number, bytes: number): void {
    this.#reserve(bytes)
    this.#at = this.#piece.writeUIntBE(value, this.#at, bytes)
  }

  bytes(bytes: Uint8Array): void {
    for (const byte of bytes) this.uint(byte, 1)
  }

  /** Writes the characters of a short text, each as one byte. */
  latin1(text: string): void {
    this.#reserve(text.length)
    this.#at += this.#piece.write(text, this.#at, "latin1")
  }

  /** Writes the part of `bytes` between `from` and `to`. */
  copy(bytes: Buffer, from: number, to: number): void {
    for (let next = from; next < to;) {
      this.#reserve(1)
      const copied = bytes.copy(this.#piece, this.#at, next, to)
      this.#at += copied
      next += copied
    }
  }

  get hasFull(): boolean {
    return this.#full.length > 0
  }

  /** Removes and returns the complete pieces. */
  takeFull(): ReadonlyArray<Uint8Array> {
    const full = this.#full
    if (full.length > 0) this.#full = []
    return full
  }

  end(): Uint8Array {
    return this.#piece.subarray(0, this.#at)
  }
}
