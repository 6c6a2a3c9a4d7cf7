/** Stored values from texts, and back. */
import type { LocalStore } from "../../../../src/layers/kv/store/LocalStore.ts"
import { ValueMemory } from "../../../../src/layers/kv/store/memory/ValueMemory.ts"
import * as StoredValue from "../../../../src/layers/kv/store/StoredValue.ts"

const memory = new ValueMemory()

export const storedText = (text: string, values = memory): StoredValue.StoredValue =>
  values.make(new TextEncoder().encode(text), { revision: 1, createRevision: 1, version: 1, lease: 0 })

export const textOf = <T extends StoredValue.StoredValue | undefined>(stored: T): string | undefined =>
  stored === undefined ? undefined : new TextDecoder().decode(StoredValue.value(stored))

const bytesOf = (stored: StoredValue.StoredValue | undefined): string | undefined =>
  stored?.page.bytes.toString("latin1", stored.at, stored.at + stored.length)

/** Returns the changes of a server with the bytes of their values, wherever these are in memory. */
export const changesOf = ({ changes }: Pick<LocalStore, "changes">) =>
  Array.from({ length: changes.endPosition - changes.firstPosition }, (_, i) => {
    const change = changes.at(changes.firstPosition + i)
    return { ...change, previous: bytesOf(change?.previous), current: bytesOf(change?.current) }
  })
