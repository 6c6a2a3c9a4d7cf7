/**
 * Records the transactions whose callbacks enclose the running code. A transaction must not wait
 * for their lock, because they may be waiting for it, and all other writes would stall.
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
  /** Ignores a reserved lock, because that expires soon. */
  readonly isLockedOut: () => boolean
}

export const of = (access: Access): Effect.Effect<Nesting> =>
  Effect.map(Enclosing, (enclosing) => {
    const has = (state: "Reserved" | "Held"): boolean =>
      enclosing.some((outer) => outer.access === access && outer.state() === state)
    return { isNested: has("Held") || has("Reserved"), isLockedOut: () => has("Held") }
  })

/** Waits half a second at most. An outer transaction that doesn't await the inner one ends soon. */
export const staysLockedOut = (isLockedOut: () => boolean): Effect.Effect<boolean> =>
  Effect.repeat(Effect.delay(Effect.sync(isLockedOut), 20), { times: 24, while: (stays): boolean => stays })

/** Programs often don't await a single write, such as of a log, so the outer one gets more time. */
const idleMsMax = 3000

/** Refuses single writes that an idle outer transaction locks out. Keeps the order of writes. */
export const guard = (access: Access, write: Write): Write => {
  const order = new CallOrder()
  // Only the first write in the order polls, so all share the time of the latest statement.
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
