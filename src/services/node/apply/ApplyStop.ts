/**
 * Pauses the apply loop at a chosen log index, so that a callback, the *visitor*, can copy the
 * state exactly there.
 */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { ApplyMonitor } from "../stalls/ApplyMonitor.ts"

/**
 * Work that runs in the apply loop once the chosen index is applied. `isExact` is false if later
 * entries have been applied too.
 */
type Visitor = (isExact: boolean) => Effect.Effect<void>

export class ApplyStop {
  readonly #applyMonitor: ApplyMonitor
  readonly #wake: () => void
  #visitor: Visitor = () => Effect.void
  index: LogIndex = Infinity

  constructor(applyMonitor: ApplyMonitor, wake: () => void) {
    this.#applyMonitor = applyMonitor
    this.#wake = wake
  }

  /**
   * Runs `visitor` in the apply loop once `index` is applied. Replaces an earlier visitor that has
   * not run yet.
   */
  readonly set = (index: LogIndex, visitor: Visitor): void => {
    this.index = index
    this.#visitor = visitor
    this.#wake()
  }

  visit(applied: LogIndex): Effect.Effect<void> {
    const isExact = applied === this.index
    this.index = Infinity
    return this.#applyMonitor.during({ work: "Copy", from: applied, to: applied }, this.#visitor(isExact))
  }
}
