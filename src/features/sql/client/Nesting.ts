/**
 * Records the transactions that enclose the running code, and refuses writes that bypass them. Such
 * a write must not wait for the lock of an outer transaction, because that one may be waiting for
 * the write. That deadlock would stall all other writes. Nor may a callback that runs again repeat
 * the write.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as RepeatedCallback from "../../../services/machine/requests/RepeatedCallback.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import type { Access } from "./Access.ts"
import { CallOrder } from "./CallOrder.ts"
import { type DatabaseError, nestedWrite, repeatedWrite } from "./DatabaseError.ts"
import type { OpenTransaction } from "./Service.ts"
import type { Write } from "./Writes.ts"

export interface Outer {
  /** Identifies the client and the database. */
  readonly access: Access
  /**
   * Says where the running code is:
   *
   * - `Repeated`: in a callback that runs again after a conflict.
   * - `Once`: in the callback of a SQL library's transaction.
   * - `Open`: after a call of `begin`. The code may only be concurrent with that transaction.
   */
  readonly kind: "Repeated" | "Once" | "Open"
  readonly state: () => "None" | "Reserved" | "Held" | "Over"
  /**
   * Returns the number of the transaction's calls that have ended, or `undefined` while one is
   * under way. A number that stays the same shows that the transaction is idle.
   */
  readonly idleAfter: () => number | undefined
}

type Outers = ReadonlyArray<Outer>

export const Enclosing = Context.Reference<Outers>("titan/sql/Enclosing", { defaultValue: () => [] })

/** The transactions that each fiber has opened with `begin`, which has no callback to enclose. */
const begun = new WeakMap<Fiber.Fiber<unknown, unknown>, Outers>()

export const isOpen = ({ state }: Outer): boolean => state() !== "Over"

const outerKey: unique symbol = Symbol("outer")

type Marked = OpenTransaction & { readonly [outerKey]?: Outer }

/**
 * Notes that the current fiber has begun a transaction. Attaches its state to `tx`, where `inside`
 * finds it.
 */
export const begin = (tx: OpenTransaction, outer: Outer): Effect.Effect<Marked> =>
  Effect.withFiber((fiber) => {
    begun.set(fiber, [...begun.get(fiber)?.filter(isOpen) ?? [], outer])
    return Effect.succeed({ ...tx, [outerKey]: outer })
  })

/**
 * Returns the transactions that enclose the code that uses `tx`: `tx` itself and those around it,
 * unless they have ended.
 */
export const inside = (enclosing: Outers, tx: Marked, kind: Outer["kind"] = "Once"): Outers => {
  const outer = tx[outerKey]
  return enclosing.concat(outer === undefined ? [] : { ...outer, kind }).filter(isOpen)
}

const isRepeating = (outer: Outer): boolean => outer.kind === "Repeated" && isOpen(outer)

/** Runs an effect inside `outers`. */
export const within = <A, E, R>(effect: Effect.Effect<A, E, R>, outers: Outers): Effect.Effect<A, E, R> =>
  effect.pipe(
    Effect.provideService(Enclosing, outers),
    Effect.provideService(RepeatedCallback.IsRunning, () => outers.some(isRepeating))
  )

/** Runs the callback of a transaction. */
export const enclose = <A, E, R>(callback: Effect.Effect<A, E, R>, outer: Outer): Effect.Effect<A, E, R> =>
  Effect.flatMap(Enclosing, (enclosing) => within(callback, [...enclosing.filter(isOpen), outer]))

/** Two clients may reach the same cluster, or two clusters with databases of the same name. */
const isSameDatabase = Effect.fnUntraced(function*(a: Access, b: Access) {
  if (a === b || a.name !== b.name) return a === b
  const cluster = yield* a.cluster
  return cluster !== undefined && cluster === (yield* b.cluster)
})

/** Returns the open transactions of this database that enclose the running code. */
const outersOf = (access: Access): Effect.Effect<Outers> =>
  Effect.withFiber((fiber) => {
    const all = fiber.getRef(Enclosing).concat(begun.get(fiber) ?? []).filter(isOpen)
    return all.length === 0 ? Effect.succeed(all) : Effect.filter(all, (outer) => isSameDatabase(outer.access, access))
  })

/** A reserved lock, which a transaction may have before its first write, expires soon. */
const isHolding = (outer: Outer): boolean => outer.state() === "Held"

/**
 * The time limit for a write that an enclosing transaction keeps from the lock. The write fails
 * once that transaction has held the lock idly for this long. The limit is generous, because
 * programs often don't await such a write, for example an insert into a log table.
 */
const idleMsMax = 3000

/**
 * Waits until `holder` has given up the lock. Fails if it stays idle, because it is then probably
 * awaiting the caller. `seen.activeMs` is the time at which it was last seen active.
 */
const whileActive = Effect.fnUntraced(function*(holder: Outer, fromMs: number, seen: { activeMs: number }) {
  const clock = yield* Clock.Clock
  while (isHolding(holder)) {
    if (monotonicMs(clock) - Math.max(fromMs, seen.activeMs) >= idleMsMax) return yield* nestedWrite()
    const before = holder.idleAfter()
    yield* Effect.sleep(20)
    if (before === undefined || before !== holder.idleAfter()) seen.activeMs = monotonicMs(clock)
  }
})

/**
 * Waits half a second for `holder` to give up the lock, and then fails. That is enough time for its
 * callback to end, unless it awaits the inner transaction.
 */
const briefly = (holder: Outer): Effect.Effect<void, DatabaseError> =>
  Effect.delay(Effect.sync(() => isHolding(holder)), 20).pipe(
    Effect.repeat({ times: 24, while: (stays): boolean => stays }),
    Effect.flatMap((stays) => stays ? Effect.fail(nestedWrite()) : Effect.void)
  )

const nowMs: Effect.Effect<number> = Effect.map(Clock.Clock, monotonicMs)

export interface Nesting {
  /**
   * True inside the callback of a transaction that holds or has reserved the write lock, or may run
   * again. A new transaction then begins without the lock.
   */
  readonly isNested: boolean
  /**
   * Returns an effect that waits until the new transaction may write, or refuses its write. Returns
   * `undefined` if it may write now.
   */
  readonly untilFree: () => Effect.Effect<void, DatabaseError> | undefined
}

export const of = (access: Access): Effect.Effect<Nesting> =>
  Effect.zipWith(outersOf(access), RepeatedCallback.IsRunning, (outers, isInCallback) => ({
    isNested: isInCallback() || outers.some((outer) => outer.kind === "Once" && outer.state() !== "None"),
    untilFree: () => {
      if (isInCallback()) return Effect.fail(repeatedWrite())
      const holder = outers.find(isHolding)
      if (holder?.kind !== "Open") return holder && briefly(holder)
      return Effect.flatMap(nowMs, (fromMs) => whileActive(holder, fromMs, { activeMs: fromMs }))
    }
  }))

/**
 * Wraps `write`, so that it fails in a callback that may run again, and waits while another
 * enclosing transaction holds the lock. Writes keep their order.
 */
export const guard = (access: Access, write: Write): Write => {
  const order = new CallOrder()
  // All waiting writes share this, because only the first of them polls.
  const seen = { activeMs: -Infinity }
  const wait = Effect.fnUntraced(function*(holder: Outer | undefined, turn: Effect.Effect<void>) {
    const fromMs = yield* nowMs
    yield* turn
    if (holder !== undefined) yield* whileActive(holder, fromMs, seen)
  })
  const inTurn: Write = (...given) =>
    Effect.flatMap(outersOf(access), (outers) => {
      const holder = outers.find(isHolding)
      if (holder === undefined && order.idleAfter !== undefined) return write(...given)
      return Effect.flatMap(order.run((turn) => wait(holder, turn)), () => write(...given))
    })
  return (...given) =>
    Effect.withFiber((fiber) => RepeatedCallback.encloses(fiber) ? Effect.fail(repeatedWrite()) : inTurn(...given))
}
