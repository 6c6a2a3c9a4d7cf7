/**
 * Runs work on the leader only. The work starts when this server begins to lead and is interrupted
 * when it stops leading.
 */
import * as Effect from "effect/Effect"
import { constTrue, constVoid } from "effect/Function"
import type { Term } from "../../../domain/Entry.ts"
import { isLeader, type NodeState } from "../../../domain/NodeState.ts"
import { refusing } from "../../machine/compatibility/StartupCheck.ts"
import type { Leader } from "../../machine/interface/Extensions.ts"
import type { StateMachine } from "../../machine/interface/MachineService.ts"
import type { StorageError } from "../../Storage.ts"

/**
 * Returns whether this server leads and has applied everything that earlier leaders committed (rule
 * R1).
 */
export const isSettled = (state: NodeState): boolean =>
  isLeader(state) && state.lastApplied >= state.role.termStartIndex

export class Leadership {
  /** The current term while the work runs, and otherwise `undefined`. */
  #term: Term | undefined
  #isClosed = false
  readonly #waiting = new Set<() => void>()
  readonly #mayBegin: (state: NodeState) => boolean
  readonly #onWork: () => void

  /**
   * The work of a leader also waits until `mayBegin` returns true. `onWork` is called when the
   * program has work for a leader.
   */
  constructor(mayBegin: (state: NodeState) => boolean = constTrue, onWork: () => void = constVoid) {
    this.#mayBegin = mayBegin
    this.#onWork = onWork
  }

  /** Starts or interrupts the work. Called after each turn of the node's main loop. */
  observe(state: NodeState): void {
    // The node still calls this for the turn in which it stopped. Nothing would interrupt work that
    // began now.
    if (this.#isClosed) return
    this.#become(isSettled(state) && this.#mayBegin(state) ? state.term : undefined)
  }

  /** Interrupts the work for good. Called when the server stops. */
  close(): void {
    this.#isClosed = true
    this.#become(undefined)
  }

  #become(term: Term | undefined): void {
    if (term === this.#term) return
    this.#term = term
    for (const look of this.#waiting) look()
  }

  /**
   * Resolves as soon as `find` returns a value. It calls `find` now, and whenever `#term` changes.
   */
  #found<A>(find: (term: Term | undefined) => A | undefined): Effect.Effect<A> {
    return Effect.callback((resume) => {
      const look = (): void => {
        const found = find(this.#term)
        if (found === undefined) return
        this.#waiting.delete(look)
        resume(Effect.succeed(found))
      }
      this.#waiting.add(look)
      look()
      return Effect.sync(() => void this.#waiting.delete(look))
    })
  }

  /** See `RaftNode.Service.whileLeading`. */
  readonly whileLeading = <A, E, R>(work: (term: Term) => Effect.Effect<A, E, R>): Effect.Effect<never, E, R> =>
    Effect.andThen(Effect.sync(this.#onWork), this.run(work))

  /** Like `whileLeading`, but for the state machine's own work, so it doesn't call `onWork`. */
  readonly run = <A, E, R>(work: (term: Term) => Effect.Effect<A, E, R>): Effect.Effect<never, E, R> =>
    this.#found((term) => term).pipe(
      Effect.flatMap((term) =>
        Effect.raceFirst(
          Effect.andThen(work(term), Effect.never),
          this.#found((now) => now === term ? undefined : true)
        )
      ),
      Effect.forever
    )
}

/** The pause before work that has failed starts again, in milliseconds. */
const restartMs = 1000

/** Starts `work` again whenever it ends or dies. */
export const restarting = (work: () => Effect.Effect<never>): Effect.Effect<never> => {
  const text = "the work that the state machine does on the leader has failed, and starts again"
  return Effect.suspend(work).pipe(
    Effect.catchCause((cause) => Effect.logError(text, cause)),
    Effect.andThen(Effect.sleep(restartMs)),
    Effect.forever
  )
}

/**
 * Runs the work that a state machine does as leader. A defect in it does not stop the node, because
 * the next leader would probably stop for the same reason, and then the next one. Instead, the work
 * starts again. Only the machine's `halted` ends this loop.
 */
export const runMachineWork = (
  { halted, whileLeading }: StateMachine["Service"],
  leadership: Leadership,
  leader: Leader
): Effect.Effect<never, StorageError> => {
  const work = whileLeading && restarting(() => whileLeading(leader))
  const leading = work === undefined ? Effect.never : leadership.run(() => work)
  return halted === undefined ? leading : Effect.raceFirst(refusing(halted), leading)
}
