/**
 * Writes the entries by which idempotency keys grow older and expire (`KeyTable.ts`). The leader
 * writes these entries even without clients' commands, so keys also expire while the leader refuses
 * all commands for lack of room.
 *
 * Each entry states how much time has passed on this leader since it applied the previous such
 * entry. The sum of these times never exceeds the real time, so no key expires early, even if the
 * servers' clocks differ.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LeaderState } from "../../../domain/NodeState.ts"
import * as KeyEntries from "../../machine/encoding/KeyEntries.ts"
import type { Delivery, Hosted } from "../../machine/interface/NodeHooks.ts"
import { monotonicMs } from "../../time/MonotonicClock.ts"
import * as Timer from "../../time/Timer.ts"
import type { OwnEntry, Source } from "./OwnEntries.ts"

/** The shortest time between two entries. */
const pauseMs = 1000

interface Parts {
  readonly hosted: Hosted
  readonly keys: Delivery["keys"]
  readonly clock: Clock.Clock
  /** Returns true while `entry` must wait, because its machine is switching to another version. */
  readonly isFrozen: (entry: Uint8Array) => boolean
}

export class KeyAging implements Source {
  readonly #parts: Parts
  readonly #timer: Timer.Timer
  #term = 0
  #ledSinceMs = 0
  /**
   * The start of the time that no entry has reported yet. The next entry reports the time since
   * then.
   */
  #sinceMs: number | undefined
  #onDue: (() => void) | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    this.#timer = Timer.make(() => monotonicMs(parts.clock), () => this.#onDue?.())
  }

  /** Calls `onDue` whenever an entry may be due. */
  run(onDue: () => void): Effect.Effect<never> {
    this.#onDue = onDue
    return Effect.provideService(this.#timer.run, Clock.Clock, this.#parts.clock)
  }

  needsBatch({ term }: LeaderState): boolean {
    const { clock, hosted, isFrozen, keys } = this.#parts
    if (keys.size === 0) return false
    const nowMs = monotonicMs(clock)
    if (term !== this.#term) {
      this.#term = term
      this.#ledSinceMs = nowMs
      this.#sinceMs = undefined
    }
    const sinceMs = this.#sinceMs ??= nowMs
    // If a leader fails, the time that it has not reported never counts towards the keys' age. So a
    // new leader reports often at first, and keys still expire if leaders change often. The pause
    // before an entry is at most as long as this server had led when the pause began (but at least
    // `pauseMs`), so the pauses grow gradually.
    const dueMs = sinceMs + Math.max(pauseMs, Math.min(keys.dueInMs, sinceMs - this.#ledSinceMs))
    const isDue = nowMs >= dueMs && !isFrozen(hosted.addressed(KeyEntries.aging(pauseMs)))
    if (!isDue) this.#timer.arm(nowMs < dueMs ? dueMs : nowMs + pauseMs)
    return isDue
  }

  entriesDue(_state: LeaderState, _commands: unknown, hasAsked: boolean): ReadonlyArray<OwnEntry> {
    if (!hasAsked || this.#sinceMs === undefined) return []
    const { clock, hosted, isFrozen } = this.#parts
    const bytes = hosted.addressed(KeyEntries.aging(Math.round(monotonicMs(clock) - this.#sinceMs)))
    if (isFrozen(bytes)) return []
    this.#sinceMs = undefined
    return [{ bytes }]
  }
}
