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
  /** See `CallOrder.idleAfter`. */
  readonly idleAfter: () => number | undefined
}

export const Enclosing = Context.Reference<ReadonlyArray<Outer>>("titan/sql/Enclosing", { defaultValue: () => [] })

const outerKey: unique symbol = Symbol("outer")

type Marked = OpenTransaction & { readonly [outerKey]?: Outer }

/** Prepares a transaction for `inside`. */
export const mark = (tx: OpenTransaction, outer: Outer): Marked => ({ ...tx, [outerKey]: outer })

/** Returns the value of `Enclosing` for the callback of `tx`. */
export const inside = (enclosing: ReadonlyArray<Outer>, tx: Marked): ReadonlyArray<Outer> =>
  enclosing.concat(tx[outerKey] ?? []).filter(({ state }) => state() !== "Over")

export interface Nesting {
  /** True if an enclosing transaction has taken the lock. A new one then begins without it. */
  readonly isNested: boolean
  /**
   * True while an enclosing transaction holds the lock. A reservation expires soon, and is ignored.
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
 * Returns true if the lock is still held after half a second. That is enough for an outer
 * transaction to end, unless it awaits the inner one.
 */
export const staysLockedOut = (isLockedOut: () => boolean): Effect.Effect<boolean> =>
  Effect.repeat(Effect.delay(Effect.sync(isLockedOut), 20), { times: 24, while: (stays): boolean => stays })

/**
 * A single write fails once the outer transaction has been idle this long. It waits longer than an
 * inner transaction, because programs often don't await such a write, as for a log.
 */
const idleMsMax = 3000

/** Refuses single writes that an idle outer transaction locks out. Keeps the order of writes. */
export const guard = (access: Access, write: Write): Write => {
  const order = new CallOrder()
  // When the outer transaction was last active. Only the first waiting write polls, so all share
  // it.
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
