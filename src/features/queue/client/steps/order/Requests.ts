/**
 * Detects the *requests*, such as HTTP requests, that a handler with Effect makes outside of steps.
 * A fiber counts as a request if it waits for anything but a *call* (`job.step`, `job.sleep` and
 * the like), a timer, or the fibers that it has just started.
 *
 * This decides whether a waiting job may leave its worker. If a request has a timeout, or races
 * against a wait, the job has to stay, because leaving would interrupt the request. If a timer is
 * only the timeout of a call that waits, the job can leave.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Predicate from "effect/Predicate"
import * as Tracer from "effect/Tracer"
import { baseOf } from "../../../../../services/time/WatchedClock.ts"
import { requestStayMs } from "../../../model/Limits.ts"
import type { LeaderClock } from "../../LeaderClock.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

interface Tracked {
  sinceMs: number
  hasForked: boolean
  /** The fiber's latest operation. A fiber that waits has stopped in it. */
  operation?: object
  /** The fiber that has started this one. It is known only if this one began to run at once. */
  readonly parent: AnyFiber | undefined
}

/**
 * Returns true if an operation waits for something outside of the program, such as I/O or a
 * promise. Effect names the target of all other waits, such as a fiber or a `Semaphore`.
 */
const isExternal = (operation: object | undefined): boolean =>
  Predicate.hasProperty(operation, "blockedOn") && operation.blockedOn === undefined

type Watching = Tracer.Tracer & { readonly unwatched?: Tracer.Tracer }

/**
 * Restores the worker's own clock and tracer, so that steps and Titan's own work aren't tracked as
 * requests.
 */
export const unwatchedIn = <R>(context: Context.Context<R>): Context.Context<R> => {
  const { unwatched }: Watching = Context.get(context, Tracer.Tracer)
  const clocked = Context.add(context, Clock.Clock, baseOf(Context.get(context, Clock.Clock)))
  return unwatched === undefined ? clocked : Context.add(clocked, Tracer.Tracer, unwatched)
}

export class Requests {
  readonly #clock: LeaderClock
  readonly #fibers = new Map<AnyFiber, Tracked>()
  #started = 0
  #handler: AnyFiber | undefined
  #running: AnyFiber | undefined
  /** The fibers that are in a call or wait for a timer. */
  readonly #known = new Set<AnyFiber>()

  constructor(clock: LeaderClock) {
    this.#clock = clock
  }

  /**
   * The time until which the job stays in its worker so that its open requests can finish.
   * `-Infinity` if there are none.
   */
  get untilMs(): number {
    let latestMs = -Infinity
    for (const [fiber, { sinceMs }] of this.#fibers) {
      if (this.#isRequest(fiber)) latestMs = Math.max(latestMs, sinceMs)
    }
    return latestMs + requestStayMs
  }

  /**
   * True if a request is open in a fiber that the handler has started, as in a race. The handler's
   * own fiber doesn't count, because it may only be joining a wait that it has forked. The same
   * goes for any other parent of a running fiber, such as the holder of a lock.
   */
  get hasForkedRequest(): boolean {
    const parents = new Set([this.#handler, ...Array.from(this.#fibers.values(), ({ parent }) => parent)])
    return [...this.#fibers.keys()].some((fiber) => !parents.has(fiber) && this.#isRequest(fiber))
  }

  /**
   * True if a request waits for I/O or a promise. No call of the job can end that wait. Any other
   * wait may be a join or a `Semaphore`, which lasts as long as a call.
   */
  get hasExternalWait(): boolean {
    return [...this.#fibers].some(([fiber, { operation }]) => this.#isRequest(fiber) && isExternal(operation))
  }

  #isRequest(fiber: AnyFiber): boolean {
    return this.#fibers.get(fiber)?.hasForked === false && !this.#known.has(fiber)
  }

  /** Runs a call or a timer, and keeps its fiber from counting as a request meanwhile. */
  except<A, E, R>(fiber: AnyFiber, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const state = this.#fibers.get(fiber)
    if (state === undefined || this.#known.has(fiber)) return effect
    this.#known.add(fiber)
    return Effect.ensuring(
      effect,
      Effect.sync(() => {
        this.#known.delete(fiber)
        state.sinceMs = this.#clock.elapsedMs
      })
    )
  }

  /**
   * Runs a handler with `clock`, and tracks its fibers. They are recognized by that clock, which
   * forked fibers inherit, and which steps don't have (see `unwatchedIn`).
   */
  watch<A, E, R>(handler: Effect.Effect<A, E, R>, clock: Clock.Clock): Effect.Effect<A, E, R> {
    const clocked = Effect.provideService(handler, Clock.Clock, clock)
    return Effect.flatMap(Effect.tracer, (tracer) => Effect.withTracer(clocked, this.#around(tracer, clock)))
  }

  /** Wraps the tracer, because that is the only hook that sees each operation of each fiber. */
  #around(tracer: Tracer.Tracer, clock: Clock.Clock): Watching {
    return {
      unwatched: tracer,
      span: tracer === Tracer.nativeTracer ? tracer.span : (options) => tracer.span(options),
      context: (operation, fiber) => {
        if (!this.#fibers.has(fiber) && fiber.getRef(Clock.Clock) === clock) this.#add(fiber)
        const state = this.#fibers.get(fiber)
        if (state !== undefined) state.operation = operation
        const started = this.#started
        const outer = this.#running
        this.#running = fiber
        try {
          return tracer.context ? tracer.context(operation, fiber) : operation["~effect/Effect/evaluate"](fiber)
        } finally {
          this.#running = outer
          if (state !== undefined) state.hasForked = this.#started > started
        }
      }
    }
  }

  #add(fiber: AnyFiber): void {
    this.#started++
    this.#handler ??= fiber
    this.#fibers.set(fiber, { sinceMs: this.#clock.elapsedMs, hasForked: false, parent: this.#running })
    fiber.addObserver(() => this.#fibers.delete(fiber))
  }
}
