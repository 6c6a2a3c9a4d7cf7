/** Follows the size of one state between the times at which it is weighed. */
import * as Effect from "effect/Effect"
import type { Term } from "../../../domain/Entry.ts"
import type { MemoryUser } from "../../machine/interface/MemoryUse.ts"

/** The least growth that is expected from each byte of a command. */
const expansionMin = 4

/** The pause after weighing, as a multiple of the time that it took. */
const pauses = { Now: 0, Soon: 4, Rarely: 200 }

export type Urgency = keyof typeof pauses

export class StateAccount {
  readonly user: MemoryUser
  readonly name: string
  /** The term of the latest weighing, if this server led. Only a leader counts later commands. */
  term: Term | undefined
  readonly #now: () => number
  /** The bytes of the accepted commands whose effect has not been weighed. */
  #commandBytes = 0
  #expansion = expansionMin
  #weighedMs = -Infinity
  #costMs = 0

  constructor(user: MemoryUser, name: string, now: () => number) {
    this.user = user
    this.name = name
    this.#now = now
  }

  get unweighedBytes(): number {
    return this.#commandBytes * this.#expansion
  }

  accept(commandBytes: number): void {
    this.#commandBytes += commandBytes
  }

  isDue(urgency: Urgency): boolean {
    return this.#now() >= this.#weighedMs + pauses[urgency] * this.#costMs
  }

  /** Runs `weighing`. Up to `waitingBytes` of the accepted commands are not applied yet. */
  weigh(weighing: Effect.Effect<unknown>, waitingBytes: number, term: Term | undefined): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const beganMs = this.#now()
      const before = this.user.bytes()
      const accepted = this.#commandBytes
      yield* weighing
      this.#commandBytes -= Math.max(0, accepted - waitingBytes)
      // A short command may add much data, so the latest growth predicts the next.
      if (accepted > 0 && term !== undefined && term === this.term) {
        this.#expansion = Math.max(expansionMin, this.#expansion / 2, (this.user.bytes() - before) / accepted)
      }
      this.term = term
      this.#weighedMs = this.#now()
      this.#costMs = this.#weighedMs - beganMs
    })
  }
}
