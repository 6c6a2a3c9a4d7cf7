/** Holds the state of one version of a machine, and keeps it frozen (`FrozenState.ts`). */
import * as Effect from "effect/Effect"
import * as SlicedWork from "../../scheduling/SlicedWork.ts"
import { Freezer } from "../guards/FrozenState.ts"
import * as RowStore from "../table/RowStore.ts"

export class HeldState<S> {
  readonly #freezer = new Freezer()
  /** True if handlers get a draft instead of the state, which then needs no freezing. */
  readonly #isPlainObject: boolean
  #state: S
  #isFrozen = false

  constructor(initial: S, isPlainObject: boolean) {
    this.#state = initial
    this.#isPlainObject = isPlainObject
  }

  get state(): S {
    return this.#state
  }

  set state(state: S) {
    this.#state = state
    this.#isFrozen = false
  }

  /**
   * Returns the state for work that reads all of it while commands go on, such as a snapshot. It
   * equals `state`, but its tables stay quick to read. Later writes copy the pages that they touch.
   */
  capture(): S {
    RowStore.closeAll()
    return this.#state
  }

  /**
   * Takes the state with which this version begins. If it is the frozen state of `previous`, it
   * isn't walked again, because a walk must remember all frozen objects, with a long pause.
   */
  takeOver(state: S, previous: HeldState<unknown>): void {
    this.#isFrozen = !this.#isPlainObject && previous.#isFrozen && Object.is(state, previous.#state)
    this.#state = state
  }

  protected get needsFreezing(): boolean {
    return !this.#isFrozen && !this.#isPlainObject
  }

  /** Freezes a state that no command has made, such as a restored one. */
  readonly freeze: Effect.Effect<void> = Effect.suspend(() => {
    const { state } = this
    if (!this.needsFreezing) return Effect.void
    return Effect.map(SlicedWork.run(Freezer.whole(state)), () => void (this.#isFrozen = Object.is(state, this.#state)))
  })

  /** Freezes the new parts of the state that a handler has returned. It may throw. */
  protected freezeNext(next: S): void {
    if (this.#isFrozen) this.#freezer.freeze(next, this.#state)
  }

  /** Continues with a state that `freezeNext` has got. */
  protected advance(next: S): void {
    this.#state = next
  }
}
