/**
 * Draws requests to the coordination store: transactions over a few keys, reads of the present and
 * the past, and changes of leases.
 */
import type { StoreCommand, StoreQuery } from "../../src/layers/kv/full-path/Messages.ts"
import type { Operation } from "../../src/layers/kv/full-path/Operations.ts"
import type { Draws } from "../../src/testing/Draws.ts"

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

export const keys = ["a", "b", "c", "d"]
const one = (key: string) => ({ from: bytes(key) })
export const all = { from: new Uint8Array(), to: new Uint8Array() }

/** The last revision and the last lease that a client has seen. */
export interface Seen {
  readonly revision: number
  readonly lease: number | undefined
}

const drawCompare = (draws: Draws, { revision }: Seen) => ({
  keys: draws.happens(0.2) ? all : one(draws.pick(keys)),
  is: draws.pick(["=", "!=", "<", ">"] as const),
  to: draws.pick(
    [
      { _tag: "Revision", revision: draws.below(2) * revision },
      { _tag: "Version", version: draws.below(4) },
      { _tag: "CreateRevision", revision },
      { _tag: "Lease", lease: 0 }
    ] as const
  )
})

/** Draws operations that change each key at most once. */
const drawOperations = (draws: Draws, { lease }: Seen, value: () => string): ReadonlyArray<Operation> =>
  draws.shuffled(keys).slice(0, draws.between(1, 3)).map((key): Operation => {
    if (draws.happens(0.25)) return { _tag: "Delete", keys: one(key), previous: true }
    const put = { _tag: "Put", key: bytes(key), value: bytes(value()) } as const
    return draws.happens(0.3) && lease !== undefined ? Object.assign(put, { lease }) : put
  })

/** `value` returns a new value, so that no two writes are alike. */
export const drawCommand = (draws: Draws, seen: Seen, value: () => string): StoreCommand => {
  const luck = draws.below(100)
  if (luck < 10) return { _tag: "GrantLease", ttlMs: draws.between(100, 2000) }
  if (luck < 12) return { _tag: "RevokeLease", lease: seen.lease ?? 1 }
  if (luck < 14) return { _tag: "Compact", revision: Math.max(1, seen.revision) }
  const operation: Operation = {
    _tag: "Txn",
    compare: Array.from({ length: draws.below(3) }, () => drawCompare(draws, seen)),
    then: [{ _tag: "Get", keys: all }, ...drawOperations(draws, seen, value), { _tag: "Get", keys: all }],
    else: drawOperations(draws, seen, value)
  }
  return { _tag: "Write", operation }
}

export const drawQuery = (draws: Draws, { revision }: Seen): StoreQuery => ({
  _tag: "Run",
  operation: {
    _tag: "Get",
    keys: draws.happens(0.5) ? all : one(draws.pick(keys)),
    ...(draws.happens(0.2) && revision > 0 ? { revision } : {})
  }
})
