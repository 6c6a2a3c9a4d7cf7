/**
 * A view of the store with only the keys that an access token with limited rights may read. Reads
 * skip whole ranges of hidden keys, so the number of hidden keys does not slow them down.
 */
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import type { ReadableKeys } from "../store/memory/KeyTable.ts"
import type { Readable } from "../store/Reads.ts"
import type { StoredValue } from "../store/StoredValue.ts"
import type { KeySet } from "./KeySet.ts"

class VisibleKeys implements ReadableKeys {
  readonly #all: ReadableKeys
  readonly #visible: KeySet

  constructor(all: ReadableKeys, visible: KeySet) {
    this.#all = all
    this.#visible = visible
  }

  has(key: ByteKey): boolean {
    return this.#visible.has(key) && this.#all.has(key)
  }

  get(key: ByteKey): StoredValue | undefined {
    return this.#visible.has(key) ? this.#all.get(key) : undefined
  }

  count(from: ByteKey, to: ByteKey): number {
    return this.#visible.within({ from, to }).reduce((sum, part) => sum + this.#all.count(part.from, part.to), 0)
  }

  *entries(from: ByteKey = ""): Generator<[ByteKey, StoredValue], void> {
    for (const part of this.#visible.within({ from, to: ByteKeys.end })) {
      for (const found of this.#all.entries(part.from)) {
        if (found[0] >= part.to) break
        yield found
      }
    }
  }

  *entriesBefore(to: ByteKey): Generator<[ByteKey, StoredValue], void> {
    for (const part of this.#visible.within({ from: "", to }).toReversed()) {
      for (const found of this.#all.entriesBefore(part.to)) {
        if (found[0] < part.from) break
        yield found
      }
    }
  }

  nextLowerKey(key: ByteKey): ByteKey | undefined {
    for (const [lower] of this.entriesBefore(key)) return lower
    return undefined
  }
}

/** Returns the state with only the `visible` keys, or the state itself if all are visible. */
export const restrict = (state: Readable, visible: KeySet | undefined): Readable => {
  if (visible === undefined) return state
  const { compactedRevision, history, keys, pace, revision, timeline } = state
  return { compactedRevision, history, keys: new VisibleKeys(keys, visible), pace, revision, timeline, visible }
}
