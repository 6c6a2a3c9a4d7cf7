/** Carries the enclosing transactions through the promises of a callback. */
import * as Effect from "effect/Effect"
import { AsyncLocalStorage } from "node:async_hooks"
import * as Nesting from "../../features/sql/client/Nesting.ts"
import type { OpenTransaction } from "../../features/sql/client/Service.ts"

const enclosing = new AsyncLocalStorage<ReadonlyArray<Nesting.Outer>>()

/** The number of callbacks that use `enclosing`, which slows all promises of Node 22 meanwhile. */
let running = 0

/** Returns a function that runs the callback of `tx`. */
export const enclose = (tx: OpenTransaction) => async <A>(body: () => Promise<A>): Promise<A> => {
  running++
  try {
    return await enclosing.run(Nesting.inside(enclosing.getStore() ?? [], tx), body)
  } finally {
    if (--running === 0) enclosing.disable()
  }
}

/** Gives `effect` the transactions that enclose the caller of this function. */
export const provide = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> => {
  const outers = enclosing.getStore()
  return outers === undefined ? effect : Effect.provideService(effect, Nesting.Enclosing, outers)
}
