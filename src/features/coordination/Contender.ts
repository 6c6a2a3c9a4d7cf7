/** Reads who holds a lock or leads, and who waits. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Entry, RangeError, Service } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"

/**
 * A program that holds a lock or waits for it.
 *
 * @category models
 * @since 0.2.0
 */
export interface Contender {
  /**
   * The fencing token that the program has while it holds the lock. Programs with lower tokens get
   * the lock first.
   */
  readonly token: number
  /** The `label` that the program gave in its options. */
  readonly label: string
  readonly key: string
  /** Revoke this lease to remove a program that hangs. Its other locks are then lost, too. */
  readonly lease: number
  readonly kind: "write" | "read"
}

const decoder = new TextDecoder()

export const toContender = ({ createRevision, key, lease, value }: Entry): Contender => ({
  token: createRevision,
  label: decoder.decode(value),
  key,
  lease,
  kind: key.split("/").at(-2) === "read" ? "read" : "write"
})

/**
 * Returns all holders and waiters whose keys begin with `prefix`, in the order of their arrival.
 */
export const listContenders = (store: Service, prefix: string): Effect.Effect<ReadonlyArray<Contender>, RangeError> =>
  Effect.map(
    Stream.runCollect(store.scan(prefix)),
    (entries) => entries.map(toContender).toSorted((a, b) => a.token - b.token)
  )

/** Returns who holds a lock or leads, and who waits. */
export const standingOf = (store: Service, area: "locks" | "elections", name: string) =>
  Effect.map(listContenders(store, prefixOf(area, name)), rankContenders)

/**
 * The programs that hold a lock, and those that wait for it.
 *
 * @category models
 * @since 0.2.0
 */
export interface Standing {
  readonly holders: ReadonlyArray<Contender>
  readonly waiters: ReadonlyArray<Contender>
}

/**
 * Splits contenders into holders and waiters. The first contender holds the lock. If it is a
 * reader, it shares the lock with all readers ahead of the first writer.
 */
export const rankContenders = (all: ReadonlyArray<Contender>): Standing => {
  const firstWriter = all.findIndex(({ kind }) => kind === "write")
  const holding = firstWriter === -1 ? all.length : Math.max(firstWriter, 1)
  return { holders: all.slice(0, holding), waiters: all.slice(holding) }
}
