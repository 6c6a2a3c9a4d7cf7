/** A limiter such as p-limit, which all runs of a worker share with other code of their program. */
import * as Effect from "effect/Effect"
import { slots } from "./Workflow.ts"

export class Limiter {
  /** The holders of slots, and then the callers that wait, each as the function that admits it. */
  readonly #line: Array<() => void> = []

  get users(): number {
    return this.#line.length
  }

  #enter(): { readonly admitted: Promise<void>; readonly leave: () => void } {
    const { promise: admitted, resolve: admit } = Promise.withResolvers<void>()
    if (this.#line.push(admit) <= slots) admit()
    const leave = (): void => {
      this.#line.splice(this.#line.indexOf(admit), 1)
      this.#line[slots - 1]?.()
    }
    return { admitted, leave }
  }

  async promise<A>(task: () => Promise<A>): Promise<A> {
    const { admitted, leave } = this.#enter()
    await admitted
    return task().finally(leave)
  }

  effect<A, E>(task: () => Effect.Effect<A, E>): Effect.Effect<A, E> {
    return Effect.acquireUseRelease(
      Effect.sync(() => this.#enter()),
      ({ admitted }) => Effect.flatMap(Effect.promise(() => admitted), task),
      ({ leave }) => Effect.sync(leave)
    )
  }
}
