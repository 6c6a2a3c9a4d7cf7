/**
 * Limits the number of keys that the conditions and gets of one request may read. Commands are
 * executed one after the other, so a command that reads for a second holds up all writes for a
 * second.
 */
import { type Failure, invalid } from "./Results.ts"

/**
 * The most keys that the conditions and gets of one command may cover, from feature level 2 on.
 * Every server must apply the same limit.
 */
export const commandKeysMax = 100_000

/**
 * A query that covers more keys than this reads a copy of the state, so that commands can be
 * applied meanwhile. Reading this many keys takes a few milliseconds.
 */
export const shortQueryKeysMax = 10_000

/**
 * A query that covers more keys than this counts as long. Only a few long queries run at a time,
 * and shorter ones don't wait for them (`LongQueries.ts`).
 */
export const briefQueryKeysMax = 100_000

export const tooManyKeys: Failure = invalid(
  `the conditions and gets of a transaction that writes may cover at most ${commandKeysMax} keys: use smaller ranges or a limit, or read the keys in a query first, and then compare the revision of one key that every writer changes`
)

/** Counts the keys that a request covers. */
export class Visits {
  #left: number

  constructor(keysMax: number) {
    this.#left = keysMax
  }

  /** Counts `keys` more keys. Returns false if the request now covers too many. */
  take(keys: number): boolean {
    this.#left -= keys
    return this.#left >= 0
  }
}
