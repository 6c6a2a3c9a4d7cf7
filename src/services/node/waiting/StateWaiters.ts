/** Callers that wait for a change of the node's state. */
import * as Effect from "effect/Effect"
import type { NodeState } from "../../../domain/NodeState.ts"
import { inSlices } from "../../scheduling/Slices.ts"

export interface Parts {
  readonly state: () => NodeState
  /** Runs work in the background. */
  readonly run: (work: Effect.Effect<void>) => void
}

/**
 * The most callers that are resumed between two yields. Resuming 20,000 watches at once would block
 * the server for a second.
 */
const resumedMax = 200

export class StateWaiters {
  readonly #parts: Parts
  readonly #mustWait: (state: NodeState) => boolean
  readonly #callers = new Set<() => void>()

  constructor(parts: Parts, mustWait: (state: NodeState) => boolean) {
    this.#parts = parts
    this.#mustWait = mustWait
  }

  get size(): number {
    return this.#callers.size
  }

  /** Returns whether a caller has to wait at the moment. */
  get isNeeded(): boolean {
    return this.#mustWait(this.#parts.state())
  }

  /** Resumes the callers once they need not wait. Called after each turn of the node's loop. */
  observe(): void {
    if (this.size === 0 || this.isNeeded) return
    const callers = [...this.#callers]
    this.#callers.clear()
    this.#parts.run(inSlices(() => {
      for (const resume of callers.splice(0, resumedMax)) resume()
      return callers.length > 0
    }))
  }

  /** Waits until `mustWait` is false. Returns at once if it is false already. */
  readonly ended: Effect.Effect<void> = Effect.callback((resume) => {
    if (!this.isNeeded) return resume(Effect.void)
    const end = (): void => resume(Effect.void)
    this.#callers.add(end)
    return Effect.sync(() => void this.#callers.delete(end))
  })
}
