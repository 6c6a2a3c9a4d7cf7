/**
 * Runs long queries beside the apply loop. Such a query *detaches*: it gets its own copy of the
 * state, or of the part that it reads, and the loop goes on without it. A copy takes more memory as
 * commands change the state, so only a few queries may have a copy at the same time. A query with a
 * copy holds a *place*, and the others wait for a free place. Queries that declare themselves
 * *brief* have a separate limit, so that they don't wait for those that take seconds. Queries of
 * different *origins* take turns. An origin is a caller with its own share of the node, such as a
 * token with limited rights (`Fairness.ts`).
 */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type { LogIndex } from "../../../domain/Entry.ts"
import { LinkedMap, LinkedSet } from "../../../support/LinkedMap.ts"
import { CurrentOrigin, Holdings, type Origin } from "../Fairness.ts"

/**
 * The most queries that may run on a copy of the state at the same time. The limit applies
 * separately to brief queries and to the others.
 */
export const longQueriesMax = 4

type Query = Fiber.Fiber<Uint8Array>

interface Waiting {
  readonly query: unknown
  readonly origin: Origin
  readonly copy: () => void
  readonly resume: (go: Effect.Effect<void>) => void
}

/** The waiting and running queries of one kind: the brief ones, or the others. */
class Lane {
  readonly waiting = new Map<unknown, Waiting>()
  readonly running = new Map<unknown, Origin>()
  /** The waiting queries of each origin. The origin whose turn is next comes first. */
  readonly #queues = new LinkedMap<string | undefined, LinkedSet<Waiting>>()
  readonly #shares = new Holdings()

  add(waiting: Waiting): void {
    this.waiting.set(waiting.query, waiting)
    this.#queues.set(
      waiting.origin?.name,
      (this.#queues.get(waiting.origin?.name) ?? new LinkedSet<Waiting>()).add(waiting)
    )
  }

  remove(waiting: Waiting): void {
    const queue = this.#queues.get(waiting.origin?.name)
    if (queue?.delete(waiting) !== true) return
    this.waiting.delete(waiting.query)
    if (queue.size === 0) this.#queues.delete(waiting.origin?.name)
  }

  /** Frees the place of a query. Returns false if it had none. */
  end(query: unknown): boolean {
    this.#shares.add(this.running.get(query), -1)
    return this.running.delete(query)
  }

  /** Returns the oldest query of the first origin that may have another place. */
  #next(max: number): Waiting | undefined {
    for (const [, { first }] of this.#queues) {
      if (this.#shares.hasRoom(first?.origin, max - this.running.size)) return first
    }
    return undefined
  }

  /** Gives waiting queries their copies, until `max` have one. */
  start(max: number, onStart: (query: unknown) => void): void {
    for (let next = this.#next(max); next !== undefined; next = this.#next(max)) {
      const { copy, query, resume, origin } = next
      this.remove(next)
      this.#queues.moveToEnd(origin?.name)
      this.running.set(query, origin)
      this.#shares.add(origin, 1)
      onStart(query)
      try {
        copy()
        // Yield first, so that the apply loop goes on before the query does.
        resume(Effect.yieldNow)
      } catch (defect) {
        resume(Effect.die(defect))
      }
    }
  }
}

export class LongQueries {
  readonly #brief = new Lane()
  readonly #others = new Lane()
  readonly #lanes = [this.#brief, this.#others]
  /** For each query, the last entry that had been applied when it got its first copy. */
  readonly #copiedAt = new Map<unknown, LogIndex>()
  readonly #left = new WeakSet<object>()
  readonly #onEnded: () => void
  /** Called when a query detaches. */
  #onDetached: (() => void) | undefined

  /** Calls `onEnded` when a query has given up its copy and another one waits. */
  constructor(onEnded: () => void) {
    this.#onEnded = onEnded
  }

  /** See `ReadContext.detach`. */
  readonly detach = (copy: () => void, isBrief = false): Effect.Effect<void> =>
    Effect.withFiber((fiber) =>
      Effect.callback((resume) => {
        const lane = isBrief ? this.#brief : this.#others
        const waiting: Waiting = { query: fiber, copy, resume, origin: fiber.getRef(CurrentOrigin) }
        lane.add(waiting)
        this.#onDetached?.()
        // A query that turned out not to be brief detaches a second time. Free its first place.
        this.#release(fiber)
        return Effect.sync(() => lane.remove(waiting))
      })
    )

  /**
   * Lets a query go on beside the apply loop without a copy of the state, for queries that are
   * allowed to see the effects of later commands (`ReadContext.leave`).
   */
  readonly leave: Effect.Effect<void> = Effect.withFiber((fiber) => {
    this.#left.add(fiber)
    this.#onDetached?.()
    return Effect.void
  })

  /**
   * Returns true if the query has called `leave`. In that case it records `index` as the last entry
   * that the query has seen.
   */
  hasLeft(query: Query, index: LogIndex): boolean {
    if (this.#left.has(query)) this.#copiedAt.set(query, index)
    return this.#left.has(query)
  }

  /** Resolves when a query detaches. */
  readonly detached = (query: Query, index: LogIndex): Effect.Effect<"Detached"> =>
    Effect.callback((resume) => {
      this.#onDetached = () => {
        const isWaiting = this.#lanes.some(({ waiting }) => waiting.has(query))
        if (isWaiting || this.hasLeft(query, index)) resume(Effect.succeed("Detached"))
      }
      this.#onDetached()
      return Effect.sync(() => void (this.#onDetached = undefined))
    })

  #release(query: unknown): void {
    const hadPlace = this.#lanes.filter((lane) => lane.end(query)).length > 0
    if (hadPlace && this.#lanes.some(({ waiting }) => waiting.size > 0)) this.#onEnded()
  }

  /**
   * Calls `onEnd` when a query that has detached ends, with its result and the last entry that had
   * been applied when it got its copy.
   */
  observe(query: Query, onEnd: (exit: Exit.Exit<Uint8Array>, index: LogIndex) => void): void {
    query.addObserver((exit) => {
      const index = this.#copiedAt.get(query) ?? 0
      this.#copiedAt.delete(query)
      onEnd(exit, index)
      this.#release(query)
    })
  }

  /**
   * Gives waiting queries their copies, as far as the limit allows. The apply loop calls it between
   * two batches of commands. `index` is the last applied entry.
   */
  start(index: LogIndex, max: number = longQueriesMax): void {
    const onStart = (query: unknown): void => {
      // Keep the index of the first copy. A query that detaches again gets a second copy. That copy
      // comes from the state that the query began with, even if a snapshot has been restored since.
      if (!this.#copiedAt.has(query)) this.#copiedAt.set(query, index)
    }
    for (const lane of this.#lanes) lane.start(max, onStart)
  }
}
