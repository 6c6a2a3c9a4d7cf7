/** A limiter such as p-limit, which all runs of a worker share with other code of their program. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { slots } from "./Workflow.ts"

export class Limiter {
  /** The holders of slots, and then the callers that wait, each as the function that admits it. */
  readonly #line: Array<() => void> = []

  get users(): number {
    return this.#line.length
  }

  /** Returns the function that leaves the line. `admit` can be called several times. */
  #enter(admit: () => void): () => void {
    if (this.#line.push(admit) <= slots) admit()
    return () => {
      this.#line.splice(this.#line.indexOf(admit), 1)
      this.#line[slots - 1]?.()
    }
  }

  promise<A>(task: () => Promise<A>): Promise<A> {
    let leave: (() => void) | undefined
    const admitted = new Promise<void>((resolve) => {
      leave = this.#enter(resolve)
    })
    return admitted.then(task).finally(leave)
  }

  effect<A, E>(task: () => Effect.Effect<A, E>): Effect.Effect<A, E> {
    return Effect.flatMap(Latch.make(), (admitted) =>
      Effect.acquireUseRelease(
        Effect.sync(() => this.#enter(() => admitted.openUnsafe())),
        () => Effect.flatMap(admitted.await, task),
        (leave) => Effect.sync(leave)
      ))
  }
}
