/**
 * The local part of a cache that several programs share. It keeps values in this program's memory,
 * and lets concurrent callers share one *lookup*, which fetches or computes a key's value. This
 * replaces Effect's `PersistedCache`, which can't tell that a lookup hangs, or that its value is
 * out of date.
 */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Hash from "effect/Hash"
import type { PersistenceError } from "effect/persistence/Persistence"
import * as Schema from "effect/Schema"
import { bootMs } from "../../services/time/BootClock.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import * as Keepable from "../../support/Keepable.ts"
import { LinkedMap } from "../../support/LinkedMap.ts"
import { report } from "../expiring-state/ErrorMessages.ts"
import type { CacheEntries, Claim } from "./CacheEntries.ts"

/**
 * Counts a client's invalidations per key, so that all of that client's cache objects with the same
 * name notice them. Keys are hashed to a fixed number of counters, so invalidating one key
 * sometimes makes the cache read an unrelated key again.
 */
export class Invalidations {
  readonly #counts = new Uint32Array(1 << 14)

  count(name: string, key: string): number {
    return this.#counts[this.#place(name, key)] ?? 0
  }

  add(name: string, key: string): void {
    this.#counts[this.#place(name, key)] = this.count(name, key) + 1
  }

  #place(name: string, key: string): number {
    return Hash.combine(Hash.string(name), Hash.string(key)) & (this.#counts.length - 1)
  }
}

export interface Options {
  readonly name: string
  readonly invalidations: Invalidations
  /** Returns the value of a key as text. */
  readonly lookup: (key: string) => Effect.Effect<string>
  readonly ttlMs: number
  readonly memoryMs: number
  readonly capacity: number
  readonly shareMs: number
}

interface Value {
  readonly key: string
  readonly text: string
  readonly expiresMs: number
}

/** The key's count in `Invalidations` when the lookup began. If it changes, the value is stale. */
interface Counted {
  readonly invalidations: number
}

interface Remembered extends Value, Counted {
  /**
   * When the value expires from memory, in milliseconds since the computer booted. Setting the wall
   * clock back doesn't affect it.
   */
  readonly untilMs: number
}

interface Found extends Value {
  /** False if the key was invalidated or written during the lookup. */
  readonly isCurrent: boolean
}

interface Lookup extends Counted {
  /** The sequence number of this lookup in its cache. */
  readonly number: number
  readonly sinceMs: number
  readonly fiber: Fiber.Fiber<Found, PersistenceError>
  callers: number
}

/**
 * The format of a stored value. It is the one in which Effect's `Persistence` stores the successful
 * result of a request.
 */
const Stored = Schema.TaggedStruct("Success", { value: Schema.String })
type Stored = typeof Stored.Type

const isStored = Schema.is(Stored)

export class CacheLookups {
  readonly #entries: CacheEntries
  readonly #clock: Clock.Clock
  readonly #options: Options
  /** The values in this program's memory, by key. The least recently used one comes first. */
  readonly #memory = new LinkedMap<string, Remembered>()
  /** The lookups that new callers may join. */
  readonly #running = new Map<string, Lookup>()
  #begun = 0

  constructor(entries: CacheEntries, clock: Clock.Clock, options: Options) {
    this.#entries = entries
    this.#clock = clock
    this.#options = options
  }

  get(key: string): Effect.Effect<string, PersistenceError> {
    return Effect.suspend(() => this.#get(key, this.#begun))
  }

  invalidate(key: string): Effect.Effect<void, PersistenceError> {
    const { invalidations, name } = this.#options
    return Effect.ensuring(this.#entries.remove(key), Effect.sync(() => invalidations.add(name, key)))
  }

  /**
   * Gets a value, from memory or from a lookup. `earlier` is the number of lookups that had begun
   * when the caller called `get`. Those lookups may return a value that was invalidated before that
   * call.
   */
  #get(key: string, earlier: number): Effect.Effect<string, PersistenceError> {
    return Effect.withFiber(({ context }) => {
      const invalidations = this.#options.invalidations.count(this.#options.name, key)
      const known = this.#memory.get(key)
      if (known?.invalidations === invalidations && this.#isFresh(known)) {
        this.#memory.moveToEnd(key)
        return Effect.succeed(known.text)
      }
      const nowMs = monotonicMs(this.#clock)
      const running = this.#running.get(key)
      const patienceMs = running === undefined ? 0 : running.sinceMs + this.#options.shareMs - nowMs
      if (running?.invalidations !== invalidations || patienceMs <= 0) {
        // The lookup runs in a detached fiber, so that it goes on and stores its value even if its
        // callers are interrupted.
        const fiber = Effect.runForkWith(context)(this.#find(key))
        const lookup = this.#share(key, { number: ++this.#begun, sinceMs: nowMs, fiber, callers: 0, invalidations })
        return Effect.map(this.#wait(key, lookup), ({ text }) => text)
      }
      const again = this.#get(key, earlier)
      // A lookup that began before this call may return a value that was invalidated before the
      // call. If its value is not current, this call starts over.
      const joined = Effect.flatMap(
        this.#wait(key, running),
        ({ isCurrent, text }) => isCurrent || running.number > earlier ? Effect.succeed(text) : Effect.undefined
      )
      return Effect.timeoutOrElse(joined, { duration: patienceMs, orElse: () => Effect.raceFirst(joined, again) }).pipe(
        Effect.filterOrElse((text) => text !== undefined, () => again)
      )
    })
  }

  #isFresh({ expiresMs, untilMs }: Remembered): boolean {
    return bootMs(this.#clock) < untilMs && this.#clock.currentTimeMillisUnsafe() < expiresMs
  }

  /** Lets other callers join a lookup, and remembers its value. */
  #share(key: string, lookup: Lookup): Lookup {
    this.#running.set(key, lookup)
    lookup.fiber.addObserver((exit) => {
      if (this.#running.get(key) !== lookup) return
      this.#running.delete(key)
      if (exit._tag === "Success" && exit.value.isCurrent) this.#remember(exit.value, lookup)
    })
    return lookup
  }

  /**
   * Waits for a lookup. If all its callers give up, it may be hanging, so it is no longer shared
   * and the next caller begins a new one.
   */
  #wait(key: string, lookup: Lookup): Effect.Effect<Found, PersistenceError> {
    const leave = () => {
      if (--lookup.callers === 0 && this.#running.get(key) === lookup) this.#running.delete(key)
    }
    return Effect.suspend(() => {
      lookup.callers++
      return Effect.ensuring(Fiber.join(lookup.fiber), Effect.sync(leave))
    })
  }

  readonly #find = Effect.fnUntraced({ self: this }, function*(this: CacheLookups, key: string) {
    const found = yield* this.#entries.getOrClaim(key, { ageMsMax: this.#options.ttlMs, accepts: isStored })
    if (found._tag === "Claim") return yield* this.#lookUp(key, found)
    return { key, text: (found.value as Stored).value, expiresMs: found.expiresMs, isCurrent: true }
  })

  readonly #lookUp = Effect.fnUntraced({ self: this }, function*(this: CacheLookups, key: string, claim: Claim) {
    const { lookup, ttlMs } = this.#options
    const release = Effect.forkDetach(Effect.suspend(() => this.#entries.release([claim])))
    const text = yield* Effect.onError(lookup(key), () => release)
    const expiresMs = this.#clock.currentTimeMillisUnsafe() + ttlMs
    // If the value can't be stored, for example because it is too large, callers still get it.
    const isCurrent = yield* Effect.catch(
      this.#entries.fill(claim, Stored.make({ value: text }), Duration.millis(ttlMs)),
      (error) =>
        report("a value was looked up, but is not in the cache", error).pipe(Effect.andThen(release), Effect.as(true))
    )
    return { key, text, expiresMs, isCurrent }
  })

  #remember({ expiresMs, key, text }: Value, { invalidations }: Counted): void {
    const { capacity, memoryMs } = this.#options
    this.#memory.delete(key)
    if (memoryMs <= 0) return
    const untilMs = bootMs(this.#clock) + Math.min(memoryMs, expiresMs - this.#clock.currentTimeMillisUnsafe())
    const kept = Keepable.text(key)
    this.#memory.set(kept, { key: kept, text, expiresMs, untilMs, invalidations })
    const { first } = this.#memory
    if (first !== undefined && this.#memory.size > capacity) this.#memory.delete(first.key)
  }
}
