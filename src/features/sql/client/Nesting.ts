/**
 * Records the transactions whose callbacks enclose the running code. A transaction must not wait
 * for their lock, because they may be waiting for it, and all other writes would stall.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { Access } from "./Access.ts"
import { CallOrder } from "./CallOrder.ts"
import { nestedWrite } from "./DatabaseError.ts"
import type { OpenTransaction } from "./Service.ts"
import type { Write } from "./Writes.ts"

export interface Outer {
  /** Identifies the client and the database. */
  readonly access: Access
  readonly state: () => "None" | "Reserved" | "Held" | "Over"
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

/** Waits `waitMs` at most. An outer transaction that doesn't await the inner one ends soon. */
export const staysLockedOut = (isLockedOut: () => boolean, waitMs = 500): Effect.Effect<boolean> =>
  Effect.repeat(Effect.delay(Effect.sync(isLockedOut), 20), {
    times: waitMs / 20 - 1,
    while: (stays): boolean => stays
  })

/** Programs often don't await a single write, such as of a log, so the outer one gets more time. */
const singleWaitMs = 3000

/** Refuses single writes that an enclosing transaction locks out. Later ones don't overtake them. */
export const guard = (access: Access, write: Write): Write => {
  const order = new CallOrder()
  let waiting = 0
  return (...given) =>
    Effect.flatMap(of(access), ({ isLockedOut }) => {
      if (waiting === 0 && !isLockedOut()) return write(...given)
      const waited = isLockedOut() ? staysLockedOut(isLockedOut, singleWaitMs) : Effect.succeed(false)
      waiting++
      return order.run((turn) => Effect.tap(waited, turn)).pipe(
        Effect.ensuring(Effect.sync(() => waiting--)),
        Effect.flatMap((stays) => stays ? Effect.failSync(nestedWrite) : write(...given))
      )
    })
}
