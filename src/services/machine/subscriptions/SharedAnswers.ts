/**
 * Lets watches of the same query share one run of it. A *watch* is a subscription to a query's
 * answer. Each watch keeps its own position in the log.
 */
import type * as Effect from "effect/Effect"
import * as Base64 from "effect/encoding/Base64"
import * as Exit from "effect/Exit"
import type { LogIndex } from "../../../domain/Entry.ts"
import { areSame } from "../../../support/Bytes.ts"
import { isComplete } from "../interface/PromptQueries.ts"
import type { EventHistory } from "./EventHistory.ts"

export interface Run {
  /** The log index of the state that the query has seen. */
  readonly index: LogIndex
  /** The answer, or the effect that still has to run to get it. See `PromptQuery`. */
  readonly begun: Effect.Effect<Uint8Array>
}

export interface Share {
  /**
   * Returns a run of the query on a state at the index `least` or later. The machine must have
   * reached that index.
   */
  readonly ask: (least: LogIndex) => Run
  readonly leave: () => void
}

interface Shared {
  watches: number
  latest: Run & { readonly generation: number } | undefined
}

/** Returns the reply, or `undefined` if the query has failed or must still finish in a fiber. */
export const replyOf = (begun: Run["begun"]): Uint8Array | undefined =>
  isComplete(begun) && Exit.isSuccess(begun) ? begun.value : undefined

export class SharedAnswers {
  readonly #history: EventHistory
  readonly #all = new Map<string, Shared>()

  constructor(history: EventHistory) {
    this.#history = history
  }

  /**
   * Adds a watch of `query`. All watches of a query share the answers of `run`, so an answer must
   * not depend on which watch asks.
   */
  join(query: Uint8Array, run: () => Run["begun"]): Share {
    const key = Base64.encode(query)
    const shared = this.#all.get(key) ?? { watches: 0, latest: undefined }
    this.#all.set(key, shared)
    shared.watches++
    // Discard the cached answer. A query may read the clock, so a new watch must not get an answer
    // that was computed before it began.
    shared.latest = undefined
    return {
      ask: (least) => {
        const { generation, index } = this.#history
        const { latest } = shared
        if (latest?.generation === generation && latest.index >= least) return latest
        const begun = run()
        const reply = replyOf(begun)
        // An answer that isn't complete yet can't be shared, because one watch's fiber finishes it.
        if (reply === undefined) return { index, begun }
        // If the reply is unchanged, keep the earlier array. The watches then see that it is the
        // same object, and need not compare its bytes.
        const earlier = latest && replyOf(latest.begun)
        const kept = earlier !== undefined && areSame(earlier, reply) ? earlier : reply
        shared.latest = { index, generation, begun: Exit.succeed(kept) }
        return shared.latest
      },
      leave: () => {
        if (--shared.watches === 0) this.#all.delete(key)
      }
    }
  }
}
