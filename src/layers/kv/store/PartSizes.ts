/**
 * Counts the bytes of parts of the store, for quotas. The counts never affect the result of
 * applying a command.
 */
import type { ByteKey } from "./ChangeLog.ts"
import * as StoredValue from "./StoredValue.ts"

/**
 * The memory that a key takes besides its characters and the bytes of its value: the headers of
 * both, and its share of the tables, which are never full.
 */
export const keyOverheadBytes = 120

/** A group of keys whose bytes are counted together. A key may belong to several groups. */
export interface CountedPart {
  readonly has: (key: ByteKey) => boolean
}

/**
 * Returns the size that a key counts for. It leaves out the bytes of the version and the lease, so
 * that replacing a value by one of the same length doesn't change the size.
 */
export const sizeOf = (key: ByteKey, valueBytes: number): number => keyOverheadBytes + key.length + valueBytes

/** Returns 0 for a key that doesn't exist. */
export const storedSize = (key: ByteKey, stored: StoredValue.StoredValue | undefined): number =>
  stored === undefined ? 0 : sizeOf(key, StoredValue.valueBytes(stored))

export class PartSizes {
  readonly #parts: ReadonlyArray<CountedPart>
  readonly #bytes = new Map<CountedPart, number>()

  constructor(parts: ReadonlyArray<CountedPart>) {
    this.#parts = parts
  }

  of(part: CountedPart): number {
    return this.#bytes.get(part) ?? 0
  }

  replace(
    key: ByteKey,
    previous: StoredValue.StoredValue | undefined,
    current: StoredValue.StoredValue | undefined
  ): void {
    const growth = storedSize(key, current) - storedSize(key, previous)
    if (growth === 0) return
    for (const part of this.#parts) if (part.has(key)) this.#bytes.set(part, this.of(part) + growth)
  }
}
