/**
 * Lets the calls of `queue.run` share one watch for the ends of their jobs, because a watch costs
 * as much as several commands. `newId` gives these jobs ids with a common random prefix, so a watch
 * of that prefix sees few jobs of other programs.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { WatchError } from "../../../../layers/kv/client/Watch.ts"
import { detached } from "../../../../services/observation/Spans.ts"
import * as TestHooks from "../../../../services/time/TestHooks.ts"
import type { QueueClient } from "../QueueClient.ts"

/** Waits for a job to end after `revision`. Returns false if the caller must read the job again. */
export type EndAfter = (revision: number) => Effect.Effect<boolean, WatchError>

const prefixLength = 4

export class SharedEndWatch {
  readonly #queue: QueueClient
  #prefix: string | undefined
  /** The waiting calls, by the key that records the end of their job. */
  readonly #waiting = new Map<string, Deferred.Deferred<boolean>>()
  #watch: { readonly after: number; readonly fiber: Fiber.Fiber<void, WatchError> } | undefined

  constructor(queue: QueueClient) {
    this.#queue = queue
  }

  readonly newId = (): string => {
    const id = TestHooks.of(this.#queue.store).uuid()
    return (this.#prefix ??= id.slice(0, prefixLength)) + id.slice(prefixLength)
  }

  #puts(keys: { readonly key: string } | { readonly prefix: string }, after: number) {
    return this.#queue.store.watch(keys, { from: after + 1, valuesOf: [], atLeader: true, only: "put" })
  }

  readonly #join = Effect.fnUntraced(
    function*(this: SharedEndWatch, prefix: string, ended: Deferred.Deferred<boolean>, after: number) {
      if (this.#watch === undefined || this.#watch.fiber.pollUnsafe() !== undefined) {
        const watching = Stream.runForEach(this.#puts({ prefix }, after), ({ key }) => {
          const waiting = this.#waiting.get(key)
          return waiting === undefined ? Effect.void : Deferred.succeed(waiting, true)
        })
        this.#watch = { after, fiber: Effect.runForkWith(yield* Effect.context<never>())(detached(watching)) }
      }
      // The shared watch starts at a later revision, so it may have missed this job's end.
      if (this.#watch.after > after) return false
      return yield* Effect.raceFirst(Deferred.await(ended), Effect.as(Fiber.join(this.#watch.fiber), false))
    }
  )

  /**
   * Runs `look`, which reads a job and may then wait for its end. The job is added to `#waiting`
   * first, so that the caller is notified even if the shared watch sees the job end during that
   * read.
   */
  around<A, E>(id: string, look: (endAfter: EndAfter) => Effect.Effect<A, E>): Effect.Effect<A, E> {
    const { keys } = this.#queue
    const key = keys.endOf(id)
    const prefix = this.#prefix ?? ""
    const enter = Effect.sync(() => {
      if (prefix === "" || !id.startsWith(prefix) || this.#waiting.has(key)) return undefined
      const ended = Deferred.makeUnsafe<boolean>()
      this.#waiting.set(key, ended)
      return ended
    })
    const leave = Effect.sync(() => {
      this.#waiting.delete(key)
      if (this.#waiting.size > 0) return
      this.#watch?.fiber.interruptUnsafe()
      this.#watch = undefined
    })
    const alone: EndAfter = (after) => Effect.as(Stream.runHead(this.#puts({ key }, after)), true)
    return Effect.acquireUseRelease(
      enter,
      (ended) => look(ended === undefined ? alone : (after) => this.#join(keys.endOf(prefix), ended, after)),
      (ended) => ended === undefined ? Effect.void : leave
    )
  }
}
