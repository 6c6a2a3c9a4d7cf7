/**
 * Updates a key atomically: reads its value, applies a function, and writes the result if the key
 * is unchanged.
 *
 * All calls of one client that wait for the same key share a transaction. If another client changed
 * the key first, the transaction returns the new value, and the calls' functions run again on that
 * value. So even for a heavily contended key, each client has one transaction in flight, however
 * many callers it has.
 *
 * The client that wins such a race knows the latest value, so it would keep winning. To prevent
 * that, a client that has lost twice writes a *request for a turn*, a separate key that says how
 * much time the client needs for an attempt. Every other client pauses for the total time of the
 * requests ahead of it. If the requesting client has died, the others simply go on after the pause.
 */
import * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type { Entry, KeyValueClient, RangeError, WriteError } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import * as ErrorIdentity from "../../services/errors/ErrorIdentity.ts"
import { detached } from "../../services/observation/Spans.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import { LinkedMap } from "../../support/LinkedMap.ts"
import type { ExpiryLeases } from "./ExpiryLeases.ts"

/**
 * Other clients changed the same key again and again, so this client did not get its turn. Nothing
 * was applied.
 *
 * @category errors
 * @since 0.2.0
 */
export class Contended extends Schema.TaggedError<Contended>()("Contended", {
  key: Schema.String,
  attempts: Schema.Int,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: other clients changed ${this.key} before each of ${this.attempts} attempts; try again, or spread the load over several keys`
  }
}

ErrorIdentity.share({ Contended })

export type UpdateError = WriteError | RangeError | Contended

/** The input of a `Change`: the key's current value. */
export interface Found<S> {
  /** `undefined` if the key does not exist. */
  readonly value: S | undefined
  /**
   * The store's revision at which the value was read or written. A later value of the key has a
   * higher one, even if the key was deleted in between.
   */
  readonly revision: number
}

/** The outcome of a change. Without `next`, the value stays as it is. */
export interface Changed<S, A> {
  readonly result: A
  readonly next?: { readonly value: S; readonly ttlMs?: number | undefined }
}

/** Computes an update. It runs again after a conflict, so it may use only `found` and the time. */
export type Change<S, A> = (found: Found<S>) => Changed<S, A>

/** Converts values. `decode` returns `undefined` for a value that counts as missing. */
export interface Codec<S> {
  readonly encode: (value: S) => Uint8Array | string
  readonly decode: (bytes: Uint8Array) => S | undefined
}

/** A caller's update that is waiting for its result. */
interface Call<S> {
  readonly change: Change<S, unknown>
  readonly done: Deferred.Deferred<unknown, UpdateError>
  isAbandoned: boolean
}

/** A value that this client read or wrote. `keyRevision` is 0 if the key does not exist. */
interface Known<S> extends Found<S> {
  readonly key: string
  readonly keyRevision: number
}

/** The outcome of all changes of a batch. */
interface Evaluated<S> {
  readonly exits: ReadonlyArray<Exit.Exit<unknown>>
  readonly next: Changed<S, unknown>["next"]
}

/** The most attempts of one update. If all of them conflict, it fails with `Contended`. */
const attemptsMax = 100

/** The number of attempts after which the client adds a random pause before each further one. */
const eagerAttempts = 8

/** The limit, in milliseconds, of the pause for other clients' turns and of the random backoff. */
const pauseMsMax = 250

/** The time to live of a request for a turn, in case its client never deletes it. */
const turnTtlMs = 5000

/**
 * Returns the prefix of the requests for a turn. Keys whose first 1000 characters are equal share
 * it.
 */
const turnsPrefix = (key: string): string => prefixOf("turns", key.slice(0, 1000).toWellFormed())

/** Returns the total pause that these requests for a turn ask for, at most `pauseMsMax`. */
const sum = (requests: ReadonlyArray<Entry>): number =>
  Math.min(pauseMsMax, requests.reduce((ms, { value }) => ms + Number(new TextDecoder().decode(value)), 0))

/** The results of a batch, and how long this client then pauses so that others can write. */
interface Settled {
  readonly exits: ReadonlyArray<Exit.Exit<unknown>>
  readonly pauseMs: number
}

const evaluate = <S>(calls: ReadonlyArray<Call<S>>, found: Found<S>): Evaluated<S> => {
  let present = found
  let next: Changed<S, unknown>["next"]
  const exits = calls.map(({ change }) => {
    try {
      const changed = change(present)
      if (changed.next !== undefined) {
        next = changed.next
        present = { value: next.value, revision: found.revision }
      }
      return Exit.succeed(changed.result)
    } catch (defect) {
      return Exit.die(defect)
    }
  })
  return { exits, next }
}

/**
 * Returns true if the batch may have failed because of only one of its changes, such as a value
 * that is too large.
 */
const mayBeOfOne = (exit: Exit.Exit<unknown, UpdateError>): boolean => {
  const error = Exit.isFailure(exit) ? exit.cause.reasons.find((reason) => reason._tag === "Fail")?.error : undefined
  return error?._tag === "Malformed" || error?._tag === "TooLarge"
}

/** The result of an attempt, with the value that the key has then. */
interface Written<S> {
  readonly isDone: boolean
  readonly latest: Known<S>
  /** The time that other clients need for their turn. */
  readonly pauseMs: number
}

export class AtomicUpdates<S> {
  readonly #store: KeyValueClient["Service"]
  readonly #leases: ExpiryLeases
  readonly #codec: Codec<S>
  readonly #knownMax: number
  /** The calls that wait for each key. A key with calls has a fiber that serves them. */
  readonly #waiting = new Map<string, Array<Call<S>>>()
  /** Values that this client wrote, oldest first. Another client may have changed them since. */
  readonly #known = new LinkedMap<string, Known<S>>()

  /** The shortest time that an attempt took, as an estimate of a round trip without load. */
  #attemptMs = Infinity
  /** A random id in the keys of this client's requests for a turn. */
  #id: string | undefined

  /**
   * The client caches the last value that it wrote for up to `knownMax` keys, so that it need not
   * read them before their next change.
   */
  constructor(store: KeyValueClient["Service"], leases: ExpiryLeases, codec: Codec<S>, knownMax: number) {
    this.#store = store
    this.#leases = leases
    this.#codec = codec
    this.#knownMax = knownMax
  }

  update<A>(key: string, change: Change<S, A>): Effect.Effect<A, UpdateError> {
    return Effect.withFiber(({ context }) => {
      const done = Deferred.makeUnsafe<A, UpdateError>()
      const call: Call<S> = { change, done: done as Deferred.Deferred<unknown, UpdateError>, isAbandoned: false }
      this.#add(key, call, context)
      return Effect.onInterrupt(Deferred.await(done), () => Effect.sync(() => call.isAbandoned = true))
    })
  }

  #add(key: string, call: Call<S>, context: Context.Context<never>): void {
    const waiting = this.#waiting.get(key)
    if (waiting !== undefined) return void waiting.push(call)
    const first = [call]
    this.#waiting.set(key, first)
    // Run the batch in a detached fiber. It serves several callers, so it must not depend on the
    // fiber of the first one.
    Effect.runForkWith(context)(detached(this.#serve(key, first)))
  }

  readonly #serve = Effect.fnUntraced(
    { self: this },
    function*(this: AtomicUpdates<S>, key: string, waiting: Array<Call<S>>) {
      for (;;) {
        // Calls of the same tick share the transaction.
        yield* Effect.yieldNow
        const calls = waiting.splice(0).filter(({ isAbandoned }) => !isAbandoned)
        if (calls.length === 0) return void this.#waiting.delete(key)
        const exit = yield* Effect.exit(this.#settle(key, calls))
        if (calls.length === 1 || !mayBeOfOne(exit)) finish(calls, exit)
        else for (const call of calls) finish([call], yield* Effect.exit(this.#settle(key, [call])))
        if (Exit.isSuccess(exit) && exit.value.pauseMs > 0) yield* Effect.sleep(exit.value.pauseMs)
      }
    }
  )

  /**
   * Applies the calls' changes in one write, retries after conflicts, and returns their results.
   */
  readonly #settle = Effect.fnUntraced(
    { self: this },
    function*(
      this: AtomicUpdates<S>,
      key: string,
      calls: ReadonlyArray<Call<S>>
    ): Effect.fn.Return<Settled, UpdateError> {
      const clock = yield* Clock.Clock
      let waitMs = 0
      let known = this.#known.get(key)
      this.#known.delete(key)
      // True once `known` comes from the store. A remembered value may be out of date.
      let isPresent = false
      for (let attempts = 0; attempts < attemptsMax;) {
        if (known === undefined) {
          known = yield* this.#read(key)
          isPresent = true
        }
        const { exits, next } = evaluate(calls, known)
        if (next === undefined) {
          if (isPresent) return { exits, pauseMs: 0 }
          known = undefined
          continue
        }
        const startMs = monotonicMs(clock)
        const written: Written<S> = yield* this.#leases.withLeases(this.#write(known, next, waitMs))
        if (written.isDone) {
          this.#remember(written.latest)
          return { exits, pauseMs: written.pauseMs }
        }
        known = written.latest
        isPresent = true
        attempts++
        this.#attemptMs = Math.min(this.#attemptMs, monotonicMs(clock) - startMs)
        // If the next attempt conflicts too, it writes a request for a turn, which asks other
        // clients to pause for this long.
        waitMs = Math.min(pauseMsMax, Math.ceil(2 * this.#attemptMs))
        const extraMs = attempts < eagerAttempts ? 0 : Math.min(pauseMsMax, 2 ** (attempts - eagerAttempts))
        yield* Effect.sleep(written.pauseMs + extraMs * (yield* TestHooks.of(this.#store).random))
      }
      return yield* new Contended({ key, attempts: attemptsMax })
    }
  )

  readonly #read = Effect.fnUntraced({ self: this }, function*(this: AtomicUpdates<S>, key: string) {
    const { results: [entry], revision } = yield* this.#store.txn(Txn.all(Txn.get(key)))
    return this.#knownOf(key, entry, revision)
  })

  /**
   * Writes the value if the key's revision is still `keyRevision`. Otherwise, returns the current
   * value, and requests a turn if `waitMs` is positive.
   */
  readonly #write = Effect.fnUntraced({ self: this }, function*(
    this: AtomicUpdates<S>,
    { key, keyRevision }: Known<S>,
    { ttlMs, value }: NonNullable<Changed<S, unknown>["next"]>,
    waitMs: number
  ): Effect.fn.Return<Written<S>, UpdateError> {
    const turns = turnsPrefix(key)
    const own = turns + (this.#id ??= (yield* TestHooks.of(this.#store).random).toString(36).slice(2))
    const request = waitMs > 0 ? [Txn.put(own, String(waitMs), yield* this.#leases.putOptions(turnTtlMs))] : []
    const put = Txn.put(key, this.#codec.encode(value), yield* this.#leases.putOptions(ttlMs))
    const requests = Txn.range(turns, { sortBy: "createRevision" })
    const { results, revision, succeeded } = yield* this.#store.txn(
      Txn.if(Txn.revision(key).is(keyRevision))
        .then(requests, put, Txn.delete(own))
        .else(requests, Txn.get(key), ...request)
    )
    const { items } = results[0]
    if (succeeded) {
      const others = items.filter((item) => item.key !== own)
      return { isDone: true, latest: { key, value, revision, keyRevision: revision }, pauseMs: sum(others) }
    }
    const place = items.findIndex((item) => item.key === own)
    const pauseMs = sum(place === -1 ? items : items.slice(0, place))
    return { isDone: false, latest: this.#knownOf(key, results[1], revision), pauseMs }
  })

  #knownOf(key: string, entry: Entry | undefined, revision: number): Known<S> {
    return {
      key,
      value: entry === undefined ? undefined : this.#codec.decode(entry.value),
      revision,
      keyRevision: entry?.revision ?? 0
    }
  }

  #remember(latest: Known<S>): void {
    this.#known.set(latest.key, latest)
    const { first } = this.#known
    if (first !== undefined && this.#known.size > this.#knownMax) this.#known.delete(first.key)
  }
}

const finish = <S>(
  calls: ReadonlyArray<Call<S>>,
  exit: Exit.Exit<Settled, UpdateError>
): void => {
  for (const [i, { done }] of calls.entries()) {
    Deferred.doneUnsafe(done, Exit.isSuccess(exit) ? exit.value.exits[i] ?? Exit.void : exit)
  }
}
