/**
 * Counts the bytes of each *area* of the store. An area is one queue, one other built-in feature,
 * such as locks, or all plain keys together. The counts never affect the result of applying a
 * command.
 */
import { allAreas, allQueues } from "../ReservedPrefixes.ts"
import type { ByteKey } from "./ChangeLog.ts"

/** Returns the prefix of the feature or the queue to which `key` belongs, or "" for a plain key. */
export const areaOf = (key: ByteKey): ByteKey =>
  key.startsWith(allAreas)
    ? key.slice(0, key.indexOf("/", key.startsWith(allQueues) ? allQueues.length : allAreas.length) + 1)
    : ""

export class AreaSizes {
  readonly #bytes = new Map<ByteKey, number>()

  of(area: ByteKey): number {
    return this.#bytes.get(area) ?? 0
  }

  add(key: ByteKey, growth: number): void {
    if (growth === 0) return
    const area = areaOf(key)
    const bytes = this.of(area) + growth
    if (bytes === 0) this.#bytes.delete(area)
    else this.#bytes.set(area, bytes)
  }

  largest(count: number): ReadonlyArray<readonly [area: ByteKey, bytes: number]> {
    return [...this.#bytes].toSorted((a, b) => b[1] - a[1]).slice(0, count)
  }
}
