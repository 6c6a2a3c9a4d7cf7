/**
 * Records the transactions whose callbacks enclose the running code. An inner transaction must not
 * wait for the lock of an outer one, because the outer one may be waiting for the inner one. That
 * deadlock would stall all other writes.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import type { Access } from "./Access.ts"
import { CallOrder } from "./CallOrder.ts"
import { nestedWrite } from "./DatabaseError.ts"
import type { OpenTransaction } from "./Service.ts"
import type { Write } from "./Writes.ts"

export interface Outer {
  /** Identifies the client and the database. */
  readonly access: Access
  readonly state: () => "None" | "Reserved" | "Held" | "Over"
  /**
   * Returns the number of the transaction's calls that have ended, or `undefined` while one is
   * under way. A number that stays the same shows that the transaction is idle.
   */
  readonly idleAfter: () => number | undefined
}

export const Enclosing = Context.Reference<ReadonlyArray<Outer>>("titan/sql/Enclosing", { defaultValue: () => [] })

const outerKey: unique symbol = Symbol("outer")

type Marked = OpenTransaction & { readonly [outerKey]?: Outer }

/** Attaches the state of a transaction to its `tx`, where `inside` finds it. */
export const mark = (tx: OpenTransaction, outer: Outer): Marked => ({ ...tx, [outerKey]: outer })

/**
 * Returns the transactions that enclose the callback of `tx`: `tx` itself and those around it,
 * unless they have ended.
 */
export const inside = (enclosing: ReadonlyArray<Outer>, tx: Marked): ReadonlyArray<Outer> =>
  enclosing.concat(tx[outerKey] ?? []).filter(({ state }) => state() !== "Over")

export interface Nesting {
  /**
   * True if an enclosing transaction holds or has reserved the write lock. A new transaction then
   * begins without the lock.
   */
  readonly isNested: boolean
  /**
   * True while an enclosing transaction holds the lock. A reserved lock, which a transaction may
   * have before its first write, doesn't count because it expires soon.
   */
  readonly isLockedOut: () => boolean
}

export const of = (access: Access): Effect.Effect<Nesting> =>
  Effect.map(Enclosing, (enclosing) => {
    const has = (state: "Reserved" | "Held"): boolean =>
      enclosing.some((outer) => outer.access === access && outer.state() === state)
    return { isNested: has("Held") || has("Reserved"), isLockedOut: () => has("Held") }
  })

/**
 * Returns true if an enclosing transaction still holds the lock after half a second. That is enough
 * time for it to end, unless it awaits the inner transaction.
 */
export const staysLockedOut = (isLockedOut: () => boolean): Effect.Effect<boolean> =>
  Effect.repeat(Effect.delay(Effect.sync(isLockedOut), 20), { times: 24, while: (stays): boolean => stays })

/**
 * The time limit for a write that is made in a transaction's callback, but not with its `tx`. The
 * write fails once that transaction has held the lock idly for this long. That is longer than an
 * inner transaction waits (`staysLockedOut`), because programs often don't await such a write, for
 * example an insert into a log table.
 */
const idleMsMax = 3000

/**
 * Wraps `write`, so that it waits while an enclosing transaction holds the lock. The write fails if
 * that transaction stays idle, because it is then probably awaiting the write. Writes keep their
 * order.
 */
export const guard = (access: Access, write: Write): Write => {
  const order = new CallOrder()
  // The time at which the outer transaction was last seen active. All waiting writes share this
  // variable, because only the first of them polls.
  let activeMs = -Infinity
  const wait = Effect.fnUntraced(function*(holder: Outer | undefined, turn: Effect.Effect<void>) {
    const clock = yield* Clock.Clock
    const fromMs = monotonicMs(clock)
    yield* turn
    while (holder?.state() === "Held") {
      if (monotonicMs(clock) - Math.max(fromMs, activeMs) >= idleMsMax) return yield* nestedWrite()
      const before = holder.idleAfter()
      yield* Effect.sleep(20)
      if (before === undefined || before !== holder.idleAfter()) activeMs = monotonicMs(clock)
    }
  })
  return (...given) =>
    Effect.flatMap(Enclosing, (enclosing) => {
      const holder = enclosing.find((outer) => outer.access === access && outer.state() === "Held")
      if (holder === undefined && order.idleAfter !== undefined) return write(...given)
      return Effect.flatMap(order.run((turn) => wait(holder, turn)), () => write(...given))
    })
}
