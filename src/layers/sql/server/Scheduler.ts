/**
 * Keeps slow statements from delaying others. Statements that were quick the last time share one
 * process, in batches. All others take turns, one at a time in each of their processes.
 */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import type { Statement } from "../model/Messages.ts"
import { TextCache } from "../model/TextCache.ts"
import type { HostError, Timed } from "./Host.ts"

/** A statement is quick if SQLite has needed at most so many milliseconds. */
const quickMs = 10

export class Scheduler<H extends { readonly isHeldUp: () => boolean }> {
  readonly #isQuick = new TextCache<boolean>()
  readonly #shared: H
  /** The latest one is used first, so that the others need not start. */
  readonly #free: Array<H>
  readonly #turns: Semaphore.Semaphore

  constructor(shared: H, others: ReadonlyArray<H>) {
    this.#shared = shared
    this.#free = [...others]
    this.#turns = Semaphore.makeUnsafe(others.length)
  }

  #inTurn<A>(call: (host: H) => Effect.Effect<A, HostError>): Effect.Effect<A, HostError> {
    // The process goes on even if the caller gives up.
    return this.#turns.withPermit(Effect.uninterruptible(Effect.suspend(() => {
      const host = this.#free.pop() ?? this.#shared
      return Effect.ensuring(call(host), Effect.sync(() => this.#free.push(host)))
    })))
  }

  run<A>(
    statements: ReadonlyArray<Statement>,
    limitMs: number,
    call: (host: H, timed: Timed) => Effect.Effect<A, HostError>
  ): Effect.Effect<A, HostError> {
    const onTime = (ms: number): void => {
      for (const { sql } of statements) this.#isQuick.set(sql, ms <= quickMs)
    }
    const timed = { limitMs, onTime }
    const isShared = !this.#shared.isHeldUp() && statements.every(({ sql }) => this.#isQuick.get(sql) === true)
    return Effect.catchIf(
      isShared ? call(this.#shared, timed) : this.#inTurn((host) => call(host, timed)),
      ({ isPassedOver }) => isPassedOver === true,
      () => this.run(statements, limitMs, call)
    )
  }
}
