/** Writes the keys of `titan import` in transactions, and skips keys that need no change. */
import * as Effect from "effect/Effect"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import type { Item } from "./ImportFile.ts"

type Store = KeyValueClient["Service"]

/** Ways to treat keys that exist with another value. */
export const modes = ["replace", "skip", "refuse"] as const
export type Mode = (typeof modes)[number]

/** The numbers of keys by outcome. `unchanged` counts those that already had the imported value. */
export interface Counts {
  readonly written: number
  readonly unchanged: number
  readonly skipped: number
}

export const none: Counts = { written: 0, unchanged: 0, skipped: 0 }

export const add = (a: Counts, b: Counts): Counts => ({
  written: a.written + b.written,
  unchanged: a.unchanged + b.unchanged,
  skipped: a.skipped + b.skipped
})

/**
 * The most keys in one batch. A transaction may have 128 operations and conditions in total, and
 * comparing one key's value with the stored one takes two of them.
 */
const itemsMax = 60

/**
 * The most bytes of keys and values in one batch. Larger transactions would delay other writes, and
 * could exceed the servers' size limit for commands.
 */
const bytesMax = 256 << 10

const itemBytes = ({ key, value }: Item): number => Buffer.byteLength(key) + Buffer.byteLength(value)

/**
 * Splits the keys into batches, each of which is written in one transaction. A large value gets a
 * batch of its own.
 */
export const split = (items: ReadonlyArray<Item>): ReadonlyArray<ReadonlyArray<Item>> => {
  const batches: Array<Array<Item>> = []
  let bytes = Infinity
  for (const item of items) {
    const last = batches.at(-1)
    bytes += itemBytes(item)
    if (last === undefined || last.length === itemsMax || bytes > bytesMax) {
      batches.push([item])
      bytes = itemBytes(item)
    } else last.push(item)
  }
  return batches
}

type State = "missing" | "same" | "other"

/**
 * Returns for each key whether the store lacks it, has the same value, or has another value. A key
 * that is attached to a lease counts as having another value.
 */
const compare = Effect.fnUntraced(function*(store: Store, items: ReadonlyArray<Item>) {
  const { results: pages } = yield* store.txn(
    Txn.all(...items.map(({ key }) => Txn.range({ key }, { keysOnly: true })))
  )
  const permanent = items.filter((_, i) => pages[i]?.items[0]?.lease === 0)
  const { results: equal } = permanent.length === 0
    ? { results: [] }
    : yield* store.txn(Txn.all(...permanent.map(({ key, value }) => Txn.if(Txn.value(key).is(value)).then())))
  const same = new Set(permanent.filter((_, i) => equal[i]?.succeeded === true))
  return items.map((item, i): State => pages[i]?.count === 0 ? "missing" : same.has(item) ? "same" : "other")
})

/** Returns the first key that exists with another value. */
export const findOther = (store: Store, items: ReadonlyArray<Item>) =>
  Effect.map(compare(store, items), (states) => items.find((_, i) => states[i] === "other"))

/**
 * Writes the keys atomically. Without `mayReplace`, all keys must still be missing. If another
 * client has created one since `compare` ran, this writes nothing and returns false.
 */
const put = Effect.fnUntraced(function*(store: Store, items: ReadonlyArray<Item>, mayReplace: boolean) {
  const [first] = items
  if (first === undefined) return true
  // Write a single key without a transaction. Its value may be close to the servers' size limit,
  // which leaves little room for the rest of a transaction.
  if (items.length === 1 && typeof first.key === "string") {
    return yield* store.put(first.key, first.value, mayReplace ? {} : { ifRevision: 0 }).pipe(
      Effect.as(true),
      Effect.catchTag("RevisionMismatch", () => Effect.succeed(false))
    )
  }
  const conditions = mayReplace ? [] : items.map(({ key }) => Txn.isMissing(key))
  const { succeeded } = yield* store.txn(
    Txn.if(...conditions).then(...items.map(({ key, value }) => Txn.put(key, value)))
  )
  return succeeded
})

export const write = Effect.fnUntraced(function*(store: Store, items: ReadonlyArray<Item>, mode: Mode) {
  for (;;) {
    const states = yield* compare(store, items)
    const count = (state: State) => states.filter((one) => one === state).length
    const mayReplace = mode === "replace"
    const toWrite = items.filter((_, i) => states[i] === "missing" || (mayReplace && states[i] === "other"))
    if (yield* put(store, toWrite, mayReplace)) {
      return { written: toWrite.length, unchanged: count("same"), skipped: mayReplace ? 0 : count("other") }
    }
  }
})
