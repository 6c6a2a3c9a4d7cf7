/**
 * The entries of a cache in the key-value store. An entry is the JSON of its value, the time at
 * which it expires, and the time at which it was written. Version 0.2.0 writes only the first two.
 *
 * Before a lookup, a program writes a placeholder, and the value may replace only that. So an
 * invalidation during the lookup keeps the old value out, whichever program or version deletes the
 * key. A placeholder looks like an expired entry.
 */
import * as Arr from "effect/Array"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as EffectPersistence from "effect/persistence/Persistence"
import { randomUUID } from "node:crypto"
import { prefixOf } from "../coordination/Names.ts"
import type { KeyValueClient, WriteError } from "../kv/Client.ts"
import * as Txn from "../kv/Txn.ts"
import type { ExpiryLeases } from "./ExpiryLeases.ts"
import { describe } from "./Failures.ts"

type PersistenceError = EffectPersistence.PersistenceError

type Entry = readonly [key: string, value: object, ttl: Duration.Duration | undefined]

/** An entry as it is written. Without `text`, its time is over already, so its key is deleted. */
interface Write {
  readonly key: string
  readonly text: string | undefined
  readonly ttlMs: number | undefined
}

/** The most gets that wait for an answer at the same time. */
const readsMax = 1000

/** The most entries and the most characters of one transaction. */
const writesMax = 128
const textMax = 1 << 18

/** The time for which a placeholder lasts. The value of a longer lookup may not be stored. */
const placeholderMs = 3_600_000

const placeholderStart = "[null,0,\""

/** The number of attempts to write a placeholder while others change the key. */
const claimsMax = 3

/** The right to store the result of a lookup. */
export interface Claim {
  readonly _tag: "Claim"
  /** Stores the value. Returns false if the key was invalidated or written since the claim. */
  readonly fill: (value: object, ttl: Duration.Duration | undefined) => Effect.Effect<boolean, PersistenceError>
  /** Deletes the placeholder of a lookup that has no value, unless other lookups share it. */
  readonly release: Effect.Effect<void>
}

export interface Hit {
  readonly _tag: "Hit"
  readonly value: object
  readonly expiresMs: number
}

/** The requirements of a reader. Other entries count as missing. */
export interface Reader {
  /** The reader's time to live. The writer may have used a longer one. */
  readonly ageMsMax?: number
  readonly accepts?: (value: object) => boolean
}

interface Stored {
  readonly value: Uint8Array
  readonly revision: number
}

/** Another program has changed the key before the placeholder was written. */
interface Changed {
  readonly _tag: "Changed"
  readonly found: Stored | undefined
}

const toWrite = (prefix: string, [key, value, ttl]: Entry, nowMs: number): Write => {
  const ttlMs = ttl === undefined || !Duration.isFinite(ttl) ? undefined : Duration.toMillis(ttl)
  const text = ttlMs === undefined || ttlMs > 0
    ? JSON.stringify([value, ttlMs === undefined ? null : nowMs + ttlMs, nowMs])
    : undefined
  return { key: prefix + key, text, ttlMs }
}

/** Returns an entry that has not expired. Throws if the entry is damaged. */
const readHit = (stored: Uint8Array, nowMs: number, ageMsMax = Infinity): Hit | undefined => {
  const [value, expires, writtenMs] = JSON.parse(new TextDecoder().decode(stored))
  const storedMs: number = expires ?? Infinity
  if (storedMs <= nowMs) return undefined
  // An entry of unknown age is too old if it would outlast a new one.
  if (writtenMs === undefined && storedMs - nowMs > ageMsMax) return undefined
  const expiresMs = Math.min(storedMs, (writtenMs ?? nowMs) + ageMsMax)
  return expiresMs <= nowMs ? undefined : { _tag: "Hit", value, expiresMs }
}

/** Returns `undefined` for a damaged entry too, as Effect's own stores do for several keys. */
const readValidValue = (stored: Uint8Array, nowMs: number): object | undefined => {
  try {
    return readHit(stored, nowMs)?.value
  } catch {
    return undefined
  }
}

/** Splits writes into transactions. If a key occurs more than once, the last entry counts. */
const inTransactions = (writes: ReadonlyArray<Write>): ReadonlyArray<ReadonlyArray<Write>> => {
  const parts: Array<Array<Write>> = []
  let room = 0
  for (const write of new Map(writes.map((write) => [write.key, write])).values()) {
    const size = write.text?.length ?? 0
    const part = parts.at(-1)
    if (part !== undefined && part.length < writesMax && size <= room) {
      part.push(write)
      room -= size
    } else {
      parts.push([write])
      room = textMax - size
    }
  }
  return parts
}

/** Returns the error for a value that is not JSON, such as one that contains itself. */
const unencodable = (cause: unknown) =>
  new EffectPersistence.PersistenceError({
    message: `not applied: a value can't be written as JSON: ${String(cause)}`,
    cause
  })

const damaged = (key: string) => (cause: unknown) =>
  new EffectPersistence.PersistenceError({
    message: `the entry ${JSON.stringify(key)} is damaged, so remove it: ${String(cause)}`,
    cause
  })

/** Returns the placeholder that a key has, if any. */
const placeholderOf = (stored: Stored | undefined): string | undefined => {
  const decoder = new TextDecoder()
  const start = decoder.decode(stored?.value.subarray(0, placeholderStart.length))
  return start === placeholderStart ? decoder.decode(stored?.value) : undefined
}

/** A claim that could not be written. The lookup still runs, but its value is not stored. */
const withoutPlaceholder = (fill: Effect.Effect<boolean, PersistenceError>): Claim => ({
  _tag: "Claim",
  fill: () => fill,
  release: Effect.void
})

export class CacheEntries implements EffectPersistence.BackingPersistenceStore {
  readonly #store: KeyValueClient["Service"]
  readonly #leases: ExpiryLeases
  readonly #clock: Clock.Clock
  readonly #prefix: string

  constructor(store: KeyValueClient["Service"], leases: ExpiryLeases, clock: Clock.Clock, storeId: string) {
    this.#store = store
    this.#leases = leases
    this.#clock = clock
    this.#prefix = prefixOf("caches", storeId)
  }

  readonly get = (key: string): Effect.Effect<object | undefined, PersistenceError> =>
    Effect.flatMap(this.#read(key), (found) => Effect.map(this.#hit(key, found), (hit) => hit?.value))

  readonly getMany: EffectPersistence.BackingPersistenceStore["getMany"] = (keys) =>
    Effect.map(Effect.forEach(keys, (key) => this.#read(key), { concurrency: readsMax }), (all) => {
      const nowMs = this.#clock.currentTimeMillisUnsafe()
      return Arr.map(all, (found) => found === undefined ? undefined : readValidValue(found.value, nowMs))
    })

  readonly set = (...entry: Entry): Effect.Effect<void, PersistenceError> => this.#writeAll([entry], "set", entry[0])

  readonly setMany = (entries: ReadonlyArray<Entry>): Effect.Effect<void, PersistenceError> =>
    this.#writeAll(entries, "setMany")

  readonly remove = (key: string): Effect.Effect<void, PersistenceError> =>
    Effect.mapError(Effect.asVoid(this.#store.delete(this.#prefix + key)), this.#failed("remove", key))

  readonly clear: Effect.Effect<void, PersistenceError> = Effect.suspend(() =>
    Effect.mapError(Effect.asVoid(this.#store.deleteRange({ prefix: this.#prefix })), this.#failed("clear"))
  )

  /** Returns a value that the reader accepts, or claims the key for a lookup. */
  readonly getOrClaim = Effect.fnUntraced(
    { self: this },
    function*(this: CacheEntries, key: string, reader: Reader = {}): Effect.fn.Return<Hit | Claim, PersistenceError> {
      let found = yield* this.#read(key)
      for (let attempts = 0; attempts < claimsMax; attempts++) {
        const hit = yield* this.#hit(key, found, reader.ageMsMax)
        if (hit !== undefined && reader.accepts?.(hit.value) !== false) return hit
        const attempt = yield* Effect.catch(
          this.#claim(key, found),
          (error) => Effect.succeed(withoutPlaceholder(Effect.fail(this.#failed("set", key)(error))))
        )
        if (attempt._tag === "Claim") return attempt
        found = attempt.found
      }
      return withoutPlaceholder(Effect.succeed(false))
    }
  )

  /** Writes a placeholder unless the key has changed. Lookups that overlap share a placeholder. */
  #claim(key: string, found: Stored | undefined): Effect.Effect<Claim | Changed, WriteError> {
    const storeKey = this.#prefix + key
    const shared = placeholderOf(found)
    const text = shared ?? `${placeholderStart}${randomUUID()}"]`
    const isClaimed = Txn.value(storeKey).is(text)
    const isUnchanged = shared === undefined ? Txn.revision(storeKey).is(found?.revision ?? 0) : isClaimed
    const claim = Effect.flatMap(
      this.#operationOf({ key: storeKey, text, ttlMs: placeholderMs }),
      (put) => this.#store.txn(Txn.if(isUnchanged).then(put).else(Txn.get(storeKey)))
    )
    return Effect.map(this.#leases.withLeases(claim), (outcome): Claim | Changed => {
      if (!outcome.succeeded) return { _tag: "Changed", found: outcome.results[0] }
      const release = Txn.if(Txn.revision(storeKey).is(outcome.revision)).then(Txn.delete(storeKey))
      return {
        _tag: "Claim",
        fill: (value, ttl) => this.#fill([key, value, ttl], isClaimed),
        release: shared === undefined ? Effect.suspend(() => Effect.ignore(this.#store.txn(release))) : Effect.void
      }
    })
  }

  #fill(entry: Entry, isClaimed: Txn.Condition): Effect.Effect<boolean, PersistenceError> {
    const encode = () => toWrite(this.#prefix, entry, this.#clock.currentTimeMillisUnsafe())
    return Effect.flatMap(Effect.try({ try: encode, catch: unencodable }), (write) =>
      this.#leases.withLeases(
        Effect.flatMap(this.#operationOf(write), (put) => this.#store.txn(Txn.if(isClaimed).then(put)))
      ).pipe(Effect.mapBoth({ onFailure: this.#failed("set", entry[0]), onSuccess: ({ succeeded }) => succeeded })))
  }

  #failed(operation: string, key?: string) {
    return (cause: { readonly message: string }): PersistenceError =>
      new EffectPersistence.PersistenceError({ message: describe(operation, cause, this.#prefix, key), cause })
  }

  #read(key: string): Effect.Effect<Stored | undefined, PersistenceError> {
    return Effect.mapBoth(this.#store.get(this.#prefix + key), {
      onFailure: this.#failed("get", key),
      onSuccess: Option.getOrUndefined
    })
  }

  #hit(key: string, found: Stored | undefined, ageMsMax?: number): Effect.Effect<Hit | undefined, PersistenceError> {
    return Effect.try({
      try: () => found && readHit(found.value, this.#clock.currentTimeMillisUnsafe(), ageMsMax),
      catch: damaged(key)
    })
  }

  #operationOf({ key, text, ttlMs }: Write): Effect.Effect<Txn.Operation<unknown>, WriteError> {
    return text === undefined
      ? Effect.succeed(Txn.delete(key))
      : Effect.map(this.#leases.putOptions(ttlMs), (options) => Txn.put(key, text, options))
  }

  #write(writes: ReadonlyArray<Write>): Effect.Effect<unknown, WriteError> {
    const operations = Effect.forEach(writes, (write) => this.#operationOf(write))
    return this.#leases.withLeases(Effect.flatMap(operations, (all) => this.#store.txn(Txn.all(...all)))).pipe(
      Effect.catchTag("TooLarge", (error) => {
        // The limit of a command is a setting of the servers.
        const middle = Math.ceil(writes.length / 2)
        return writes.length === 1
          ? Effect.fail(error)
          : Effect.andThen(this.#write(writes.slice(0, middle)), this.#write(writes.slice(middle)))
      })
    )
  }

  #writeAll(entries: ReadonlyArray<Entry>, operation: string, key?: string): Effect.Effect<void, PersistenceError> {
    const encode = () => {
      const nowMs = this.#clock.currentTimeMillisUnsafe()
      return inTransactions(entries.map((entry) => toWrite(this.#prefix, entry, nowMs)))
    }
    return Effect.flatMap(Effect.try({ try: encode, catch: unencodable }), (parts) =>
      Effect.mapError(
        Effect.forEach(parts, (part) => this.#write(part), { discard: true }),
        this.#failed(operation, key)
      ))
  }
}
