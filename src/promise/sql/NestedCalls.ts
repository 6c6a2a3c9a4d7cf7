/**
 * Tracks the transactions whose callbacks enclose the running code, across `await`s. A nested call
 * must not wait for a lock that an enclosing transaction holds.
 */
import * as Effect from "effect/Effect"
import { AsyncLocalStorage } from "node:async_hooks"
import * as Nesting from "../../features/sql/client/Nesting.ts"
import type { OpenTransaction } from "../../features/sql/client/Service.ts"

const enclosing = new AsyncLocalStorage<ReadonlyArray<Nesting.Outer>>()

/**
 * The number of callbacks that use `enclosing`. At 0, `enclosing` is disabled, because an enabled
 * `AsyncLocalStorage` slows all promises in Node 22.
 */
let running = 0

/** Returns a function that runs a callback, and marks all code in it as being inside `tx`. */
export const enclose = (tx: OpenTransaction) => async <A>(body: () => Promise<A>): Promise<A> => {
  running++
  try {
    return await enclosing.run(Nesting.inside(enclosing.getStore() ?? [], tx), body)
  } finally {
    if (--running === 0) enclosing.disable()
  }
}

interface Entered {
  readonly add: (tx: OpenTransaction) => void
  readonly leave: () => void
}

/**
 * Marks the rest of the calling async function as being inside a transaction. It serves drivers
 * such as Kysely's, which begin a transaction without getting its callback.
 */
export const enter = (node: string = process.versions.node): Entered | undefined => {
  // Before Node 24, `enterWith` would also mark unrelated promises of the same tick.
  if (Number.parseInt(node) < 24) return undefined
  const outers = (enclosing.getStore() ?? []).filter(({ state }) => state() !== "Over")
  let hasLeft = false
  running++
  enclosing.enterWith(outers)
  return {
    add: (tx) => void outers.push(...Nesting.inside([], tx)),
    leave: () => {
      if (!hasLeft && --running === 0) enclosing.disable()
      hasLeft = true
    }
  }
}

/**
 * Captures the transactions that enclose the caller. Returns a function that provides them to an
 * effect, as `Nesting.Enclosing`.
 */
export const capture = (): <A, E>(effect: Effect.Effect<A, E>) => Effect.Effect<A, E> => {
  const outers = enclosing.getStore()
  return (effect) => outers === undefined ? effect : Effect.provideService(effect, Nesting.Enclosing, outers)
}
