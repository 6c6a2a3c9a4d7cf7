/** Small states that programs share and that expire, such as the number of requests in a window. */
import type * as Clock from "effect/Clock"
import type * as Effect from "effect/Effect"
import type { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { AtomicUpdates, type Codec, type UpdateError } from "./AtomicUpdates.ts"
import { ExpiryLeases } from "./ExpiryLeases.ts"
import { SharedClock } from "./SharedClock.ts"

/** The current state, as it is passed to the function `change`. */
export interface Present<S> {
  /** `undefined` if the key has no state, or an expired one. */
  readonly state: S | undefined
  readonly expiresMs: number
  readonly nowMs: number
  /** The state's revision, which is higher than that of every earlier state of the key. */
  readonly revision: number
}

/** The outcome of a change. Without `next`, the state stays as it is. */
export interface Step<S, A> {
  readonly result: A
  readonly next?: { readonly state: S; readonly expiresMs: number }
}

/** A state as it is stored, with the times of its last change and of its expiry. */
type Stored<S> = readonly [state: S, atMs: number, expiresMs: number]

/** The number of states that a client remembers, so that it need not read them before a change. */
const knownMax = 1000

/**
 * Stores states as JSON. A value that can't be parsed counts as missing, because otherwise every
 * change of its key would fail.
 */
const codec = <S>(): Codec<Stored<S>> => ({
  encode: (stored) => JSON.stringify(stored),
  decode: (bytes) => {
    try {
      const stored = JSON.parse(new TextDecoder().decode(bytes))
      return Array.isArray(stored) && stored.length === 3 ? stored as unknown as Stored<S> : undefined
    } catch {
      return undefined
    }
  }
})

export class TimedStates<S> {
  readonly #updates: AtomicUpdates<Stored<S>>
  readonly #clock: SharedClock

  constructor(store: KeyValueClient["Service"], clock: Clock.Clock) {
    this.#updates = new AtomicUpdates(store, new ExpiryLeases(store), codec<S>(), knownMax)
    this.#clock = new SharedClock(clock)
  }

  /**
   * Changes the state of a key atomically. `change` may run several times, so it must depend on its
   * argument only.
   */
  change<A>(key: string, change: (present: Present<S>) => Step<S, A>): Effect.Effect<A, UpdateError> {
    return this.#updates.update(key, ({ revision, value }) => {
      if (value !== undefined) this.#clock.observe(value[1])
      const { nowMs } = this.#clock
      const [state, , expiresMs] = value !== undefined && value[2] > nowMs ? value : [undefined, 0, nowMs]
      const { next, result } = change({ state, expiresMs, nowMs, revision })
      if (next === undefined) return { result }
      return { result, next: { value: [next.state, nowMs, next.expiresMs], ttlMs: next.expiresMs - nowMs } }
    })
  }
}
