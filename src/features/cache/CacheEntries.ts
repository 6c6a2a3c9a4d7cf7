/**
 * The entries of a cache in the key-value store. An entry is a JSON array of its value, the time at
 * which it expires, and the time at which it was written. Earlier versions of Titan leave out the
 * time of the write.
 *
 * Before a program looks up a missing value, it writes a placeholder to the key. It later stores
 * the value only if the placeholder is still there. So if any program, of any version, invalidates
 * the key during the lookup, the outdated value is not stored. To readers, a placeholder looks like
 * an expired entry.
 */
import * as Arr from "effect/Array"
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as EffectPersistence from "effect/persistence/Persistence"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type { KeyValueClient, WriteError } from "../../layers/kv/KeyValueClient.ts"
import { operationsMax } from "../../layers/kv/model/Limits.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import { describe } from "../expiring-state/ErrorMessages.ts"
import type { ExpiryLeases } from "../expiring-state/ExpiryLeases.ts"
import { claimsMax, placeholderMs, readsMax, textMax } from "./Limits.ts"

type PersistenceError = EffectPersistence.PersistenceError

type Entry = readonly [key: string, value: object, ttl: Duration.Duration | undefined]

/** A write of one entry. Without `text`, the write deletes the key, as for an expired entry. */
interface Write {
  readonly key: string
  readonly text: string | undefined
  readonly ttlMs: number | undefined
  /** The write is left out unless this holds. */
  readonly condition?: Txn.Condition | undefined
}

/**
 * Returns how many of a transaction's operations a write uses. A write with a condition needs four:
 * a nested transaction, up to two comparisons, and the write itself.
 */
const operationsOf = ({ condition }: Write): number => condition === undefined ? 1 : 4

const placeholderStart = "[null,0,\""

/** The right to store the result of a lookup, for as long as the key has this placeholder. */
export interface Claim {
  readonly _tag: "Claim"
  readonly key: string
  readonly placeholder: string
  /**
   * The key's version after this claim wrote its placeholder. `undefined` if the claim shares a
   * placeholder that another lookup wrote.
   */
  readonly version: number | undefined
  /** Set if the write of the placeholder failed. Storing a value then fails with this error. */
  readonly error?: PersistenceError
}

/** Claims by their keys. */
type Claims = ReadonlyMap<string, Claim>

const noClaims: Claims = new Map()

export interface Hit {
  readonly _tag: "Hit"
  readonly value: object
  readonly expiresMs: number
}

/** The requirements that a reader has for an entry. An entry that fails them counts as missing. */
export interface Reader {
  /**
   * The greatest age of an entry that the reader accepts, which is the time to live that the reader
   * is configured with. The writer may have stored the entry with a longer time to live.
   */
  readonly ageMsMax?: number
  readonly accepts?: (value: object) => boolean
}

interface Stored {
  readonly value: Uint8Array
  readonly revision: number
  readonly version: number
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
  // Earlier versions don't store the time of the write. Such an entry is refused if it would expire
  // later than one that this reader wrote now.
  if (writtenMs === undefined && storedMs - nowMs > ageMsMax) return undefined
  const expiresMs = Math.min(storedMs, (writtenMs ?? nowMs) + ageMsMax)
  return expiresMs <= nowMs ? undefined : { _tag: "Hit", value, expiresMs }
}

/**
 * Returns the value of an entry, or `undefined` if the entry has expired or is damaged. Effect's
 * own stores also treat a damaged entry as missing when they read several keys.
 */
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
  let operationsLeft = 0
  for (const write of new Map(writes.map((write) => [write.key, write])).values()) {
    const size = write.text?.length ?? 0
    const part = parts.at(-1)
    if (part !== undefined && operationsOf(write) <= operationsLeft && size <= room) {
      part.push(write)
      room -= size
      operationsLeft -= operationsOf(write)
    } else {
      parts.push([write])
      room = textMax - size
      operationsLeft = operationsMax - operationsOf(write)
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

/** Returns a claim for a key. If another lookup has left a placeholder, the claim shares it. */
const claimOf = (key: string, found: Stored | undefined, hooks: TestHooks.TestHooks): Claim => {
  const shared = placeholderOf(found)
  return shared === undefined
    ? { _tag: "Claim", key, placeholder: `${placeholderStart}${hooks.uuid()}"]`, version: (found?.version ?? 0) + 1 }
    : { _tag: "Claim", key, placeholder: shared, version: undefined }
}

const failedClaim = (claim: Claim, error: PersistenceError): Claim => ({ ...claim, error })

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
    Effect.map(this.#readAll(keys), Arr.map(({ value }) => value))

  readonly set = (...entry: Entry): Effect.Effect<void, PersistenceError> =>
    this.#writeAll([entry], noClaims, "set", entry[0])

  /** Writes the entries. Skips an entry if its key is in `claims` and has lost its placeholder. */
  readonly setMany = (entries: ReadonlyArray<Entry>, claims = noClaims): Effect.Effect<void, PersistenceError> =>
    this.#writeAll(entries, claims, "setMany")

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
      for (let attempts = 1;; attempts++) {
        const hit = yield* this.#hit(key, found, reader.ageMsMax)
        if (hit !== undefined && reader.accepts?.(hit.value) !== false) return hit
        const claim = claimOf(key, found, TestHooks.of(this.#store))
        const { condition, ...write } = this.#claiming(claim, found)
        const claimed = Effect.flatMap(
          this.#operationOf(write),
          (put) => this.#store.txn(Txn.if(condition).then(put).else(Txn.get(write.key)))
        )
        const attempt = yield* Effect.result(this.#leases.withLeases(claimed))
        if (attempt._tag === "Failure") return failedClaim(claim, this.#failed("set", key)(attempt.failure))
        if (attempt.success.succeeded || attempts === claimsMax) return claim
        found = attempt.success.results[0]
      }
    }
  )

  /** Returns the values of the keys, and claims the keys without one. */
  readonly getOrClaimMany = Effect.fnUntraced(
    { self: this },
    function*(this: CacheEntries, keys: Arr.NonEmptyArray<string>) {
      const all = yield* this.#readAll(keys)
      const missed = new Map(all.flatMap(({ found, key, value }) => value === undefined ? [[key, found]] : []))
      const claims = Array.from(missed, ([key, found]) => claimOf(key, found, TestHooks.of(this.#store)))
      const writes = claims.map((claim) => this.#claiming(claim, missed.get(claim.key)))
      const claimed = yield* Effect.match(this.#writeParts(inTransactions(writes)), {
        onSuccess: () => claims,
        onFailure: (cause) => claims.map((claim) => failedClaim(claim, this.#failed("setMany")(cause)))
      })
      return { values: Arr.map(all, ({ value }) => value), claims: claimed }
    }
  )

  /** Stores the value. Returns false if the key was invalidated or written since the claim. */
  fill(claim: Claim, value: object, ttl: Duration.Duration | undefined): Effect.Effect<boolean, PersistenceError> {
    if (claim.error !== undefined) return Effect.fail(claim.error)
    const encode = () => toWrite(this.#prefix, [claim.key, value, ttl], this.#clock.currentTimeMillisUnsafe())
    return Effect.flatMap(Effect.try({ try: encode, catch: unencodable }), (write) =>
      this.#leases.withLeases(
        Effect.flatMap(this.#operationOf(write), (put) => this.#store.txn(Txn.if(this.#holds(claim)).then(put)))
      ).pipe(Effect.mapBoth({ onFailure: this.#failed("set", claim.key), onSuccess: ({ succeeded }) => succeeded })))
  }

  /** Deletes the placeholders of lookups that ended without a value, unless others share them. */
  release(claims: Iterable<Claim>): Effect.Effect<void> {
    const writes = [...claims].flatMap((claim): ReadonlyArray<Write> => {
      if (claim.version === undefined || claim.error !== undefined) return []
      const key = this.#prefix + claim.key
      const condition = Txn.every(this.#holds(claim), Txn.version(key).is(claim.version))
      return [{ key, text: undefined, ttlMs: undefined, condition }]
    })
    return Effect.ignore(this.#writeParts(inTransactions(writes)))
  }

  #holds({ key, placeholder }: Claim): Txn.Condition {
    return Txn.value(this.#prefix + key).is(placeholder)
  }

  /**
   * Returns the write that stores a claim's placeholder. It takes effect only if the key hasn't
   * changed since it was read as `found`.
   */
  #claiming(claim: Claim, found: Stored | undefined): Write & { readonly condition: Txn.Condition } {
    const key = this.#prefix + claim.key
    const condition = claim.version === undefined ? this.#holds(claim) : Txn.revision(key).is(found?.revision ?? 0)
    return { key, text: claim.placeholder, ttlMs: placeholderMs, condition }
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

  #readAll(keys: Arr.NonEmptyArray<string>) {
    return Effect.forEach(keys, (key) =>
      Effect.map(this.#read(key), (found) => {
        const value = found && readValidValue(found.value, this.#clock.currentTimeMillisUnsafe())
        return { key, found, value }
      }), { concurrency: readsMax })
  }

  #hit(key: string, found: Stored | undefined, ageMsMax?: number): Effect.Effect<Hit | undefined, PersistenceError> {
    return Effect.try({
      try: () => found && readHit(found.value, this.#clock.currentTimeMillisUnsafe(), ageMsMax),
      catch: damaged(key)
    })
  }

  #operationOf({ condition, key, text, ttlMs }: Write): Effect.Effect<Txn.Operation<unknown>, WriteError> {
    const operation: Effect.Effect<Txn.Operation<unknown>, WriteError> = text === undefined
      ? Effect.succeed(Txn.delete(key))
      : Effect.map(this.#leases.putOptions(ttlMs), (options) => Txn.put(key, text, options))
    return condition === undefined ? operation : Effect.map(operation, (one) => Txn.if(condition).then(one))
  }

  #write(writes: ReadonlyArray<Write>): Effect.Effect<unknown, WriteError> {
    const operations = Effect.forEach(writes, (write) => this.#operationOf(write))
    return this.#leases.withLeases(Effect.flatMap(operations, (all) => this.#store.txn(Txn.all(...all)))).pipe(
      Effect.catchTag("TooLarge", (error) => {
        // The transaction is too large. The client doesn't know the servers' size limit, so it
        // splits the writes in two and tries each half.
        const middle = Math.ceil(writes.length / 2)
        return writes.length === 1
          ? Effect.fail(error)
          : Effect.andThen(this.#write(writes.slice(0, middle)), this.#write(writes.slice(middle)))
      })
    )
  }

  #writeParts(parts: ReadonlyArray<ReadonlyArray<Write>>): Effect.Effect<void, WriteError> {
    return Effect.forEach(parts, (part) => this.#write(part), { discard: true })
  }

  #writeAll(entries: ReadonlyArray<Entry>, claims: Claims, operation: string, key?: string) {
    const unclaimed = entries.map(([one]) => claims.get(one)?.error).find((error) => error !== undefined)
    if (unclaimed !== undefined) return Effect.fail(unclaimed)
    const encode = () => {
      const nowMs = this.#clock.currentTimeMillisUnsafe()
      return inTransactions(entries.map((entry) => {
        const claim = claims.get(entry[0])
        return { ...toWrite(this.#prefix, entry, nowMs), condition: claim && this.#holds(claim) }
      }))
    }
    return Effect.flatMap(
      Effect.try({ try: encode, catch: unencodable }),
      (parts) => Effect.mapError(this.#writeParts(parts), this.#failed(operation, key))
    )
  }
}
