/**
 * Tracks the transactions whose callbacks enclose the running code, across `await`s. A nested call
 * must not wait for a lock that an enclosing transaction holds.
 */
import type * as Effect from "effect/Effect"
import { AsyncLocalStorage } from "node:async_hooks"
import * as Nesting from "../features/sql/client/Nesting.ts"
import type { OpenTransaction } from "../features/sql/client/Service.ts"

const enclosing = new AsyncLocalStorage<ReadonlyArray<Nesting.Outer>>()

/** Returns a function that runs a callback, and marks all code in it as being inside `tx`. */
export const enclose = (tx: OpenTransaction) => async <A>(body: () => Promise<A>): Promise<A> =>
  enclosing.run(Nesting.inside(enclosing.getStore() ?? [], tx), body)

/** Runs a callback, and marks all code in it as being inside `outers`. */
export const within = <A>(outers: ReadonlyArray<Nesting.Outer>, body: () => A): A => enclosing.run(outers, body)

/**
 * Marks the rest of the calling async function as being inside a transaction that has no callback,
 * or whose callback Titan doesn't get. Returns a function that takes the transaction once it has
 * begun.
 */
export const enter = (kind: Nesting.Outer["kind"]): (tx: OpenTransaction) => void => {
  const outers = (enclosing.getStore() ?? []).filter(Nesting.isOpen)
  enclosing.enterWith(outers)
  return (tx) => void outers.push(...Nesting.inside([], tx, kind))
}

/**
 * Captures the transactions that enclose the caller. Returns a function that runs an effect inside
 * them.
 */
export const capture = (): <A, E>(effect: Effect.Effect<A, E>) => Effect.Effect<A, E> => {
  const outers = enclosing.getStore()
  return (effect) => outers === undefined ? effect : Nesting.within(effect, outers)
}
