/**
 * Refuses writes inside a callback that Titan may run again, because each run would repeat them.
 *
 * The rule covers a program's data: its keys, jobs, machines and databases. It leaves out what
 * Titan stores for its own work, such as leases, locks and caches, because one request of that kind
 * may serve many callers.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { Malformed } from "../encoding/Reply.ts"

const never = (): boolean => false

/** Holds a function, because a fiber that the callback has started may outlive the callback. */
export const IsRunning = Context.Reference<() => boolean>("titan/RepeatedCallback", { defaultValue: () => never })

export const encloses = (fiber: Fiber.Fiber<unknown, unknown>): boolean => fiber.getRef(IsRunning)()

export const message: string =
  "not applied: this write began inside the callback of a transaction, but without its tx, so each run of the "
  + "callback would repeat it; write with tx, tx.add or tx.store, or after the transaction has ended"

export const refusal: Effect.Effect<never, Malformed> = Effect.failSync(() => new Malformed({ message }))

/** Runs `write`, unless the caller is inside such a callback. */
export const guard = <A, E, R>(write: Effect.Effect<A, E, R>): Effect.Effect<A, E | Malformed, R> =>
  Effect.withFiber((fiber): Effect.Effect<A, E | Malformed, R> => encloses(fiber) ? refusal : write)

/** Runs a worker, whose jobs are no part of the callback that happens to start it. */
export const outside = <A, E, R>(worker: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.provideService(worker, IsRunning, never)
