/**
 * Tracks the state of each call (step, sleep or wait) that a handler, or the work of one step, has
 * made. `Sequencer.ts` moves calls between these states. It lets one call go on at a time, and that
 * call has the *turn*.
 */
import type * as Deferred from "effect/Deferred"
import type * as Effect from "effect/Effect"
import type { Entry, Gate } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"
import type { Wait } from "./OpenWaits.ts"

/**
 * The answer that a call gets at its first turn: its stored outcome, or `New` if it has to run.
 * `Implied` means that it succeeded in an earlier run, although the history has no entry for it.
 * `queue.work` leaves out the entry of a call that ends while no other call is open.
 */
export type Turn = Entry | "Implied" | "New"

export interface Call {
  readonly id: string
  readonly isWait: boolean
  /**
   * Returns true if the call's own records show that it had succeeded before `gate`, which is a
   * point between two stored outcomes in the history.
   */
  readonly endedBefore?: ((gate: Gate, id: string) => Effect.Effect<boolean, StepError>) | undefined
  /**
   * The time of the call's outcome, by the leader's clock. Set only if some call of the same
   * sequencer was in the state `Waiting` then.
   */
  endedAtMs?: number
}

export type NextTurn = Deferred.Deferred<Turn, StepError>

/**
 * The state of a call. It begins as `Asking` or `Probing`, and is `Active` whenever the sequencer
 * has given it the turn. It leaves `Working` without needing the turn.
 */
export type CallState =
  /** The call has been made, and waits for its stored outcome or for permission to start. */
  | { readonly _tag: "Asking"; readonly call: Call; readonly turn: NextTurn }
  /**
   * A `job.patched`, which only needs to know whether earlier runs of the handler got beyond this
   * point.
   */
  | { readonly _tag: "Probing"; readonly call: Call; readonly turn: NextTurn }
  /** The call has the turn. No other call gets it meanwhile. */
  | { readonly _tag: "Active"; readonly call: Call }
  /** The call is running the work of its step. */
  | { readonly _tag: "Working"; readonly call: Call }
  /**
   * The call's work ended at `atMs`, by this machine's clock. The call waits for the turn, so that
   * it can deliver the outcome.
   */
  | { readonly _tag: "Finished"; readonly call: Call; readonly turn: NextTurn; readonly atMs: number }
  | { readonly _tag: "Waiting"; readonly call: Call; readonly turn: NextTurn; readonly wait: Wait }
  /** The call has ended, with or without an outcome. */
  | { readonly _tag: "Gone"; readonly call: Call }

type Tag = CallState["_tag"]

type StateOf<T extends Tag> = Extract<CallState, { readonly _tag: T }>

export class CallStates {
  readonly #all = new Map<string, CallState>()
  /**
   * The same calls as in `#all`, by state. This avoids scans, because a job can have thousands of
   * calls.
   */
  readonly #byTag: Record<Tag, Map<string, CallState>> = {
    Asking: new Map(),
    Probing: new Map(),
    Active: new Map(),
    Working: new Map(),
    Finished: new Map(),
    Waiting: new Map(),
    Gone: new Map()
  }

  get(id: string): CallState | undefined {
    return this.#all.get(id)
  }

  hasBegun(id: string): boolean {
    return this.#all.has(id)
  }

  set(state: CallState): void {
    const { id } = state.call
    const earlier = this.#all.get(id)
    if (earlier !== undefined) this.#byTag[earlier._tag].delete(id)
    this.#all.set(id, state)
    this.#byTag[state._tag].set(id, state)
  }

  /** Returns a live view of the calls in a state, in the order in which they have reached it. */
  in<T extends Tag>(tag: T): ReadonlyMap<string, StateOf<T>> {
    return this.#byTag[tag] as Map<string, StateOf<T>>
  }

  get open(): ReadonlyArray<CallState> {
    return [...this.#all.values()].filter(({ _tag }) => _tag !== "Gone")
  }

  get openCount(): number {
    return this.#all.size - this.#byTag.Gone.size
  }
}
