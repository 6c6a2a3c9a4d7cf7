/**
 * Warns if a write waits for the lock of an idle transaction that the same program has opened with
 * `begin`. To the user, that wait looks like a hang. `Nesting.ts` refuses a write that it sees
 * inside the transaction. A write from another fiber may belong to an unrelated request, so it must
 * wait for the lock, as in any database.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Access } from "./Access.ts"

type Sent = ReturnType<Access["run"]>

const idleMs = 2000

const warning = (name: string): string =>
  `a write to the database ${name} waits for a transaction of this program, which has the write lock and is idle. ` +
  "Within a transaction, write only with its tx. End each begin() with commit() or rollback(). " +
  "This write waits until the transaction has ended or has been idle for transactionIdleMs (--transaction-idle-ms)"

/**
 * The unanswered writes of this program that don't have the lock. All clients share them, because a
 * helper may write with a client of its own.
 */
const waiting = new Set<{ readonly name: string }>()

/** Counts the `Lock` subscriptions of all clients. Without one, most writes need no tracking. */
let locks = 0

/**
 * Wraps `access`, so that it logs the warning at most once. The wrapper detects the lock by an open
 * `Lock` subscription, which only a transaction from `begin` makes.
 */
export const add = (access: Access, name: string): Access => {
  let hasWarned = false
  /** Counts the requests of the transaction that has the lock. */
  const owner = { running: 0, ended: 0 }
  const observe = Effect.gen(function*() {
    while (!hasWarned) {
      const { ended } = owner
      // Count only a write that waits all the time. A brief one may be for a database of the same
      // name in another cluster.
      const writes = [...waiting].filter((write) => write.name === name)
      yield* Effect.sleep(idleMs)
      const isIdle = owner.ended === ended && owner.running === 0
      if (hasWarned || !isIdle || !writes.some((write) => waiting.has(write))) continue
      hasWarned = true
      yield* Effect.logWarning(warning(name))
    }
  })
  const whileLocked = Effect.andThen(
    Effect.acquireRelease(Effect.sync(() => locks++), () => Effect.sync(() => locks--)),
    Effect.forkScoped(observe)
  )
  const asOwner = (send: () => Sent): Sent =>
    Effect.suspend(() => {
      owner.running++
      return Effect.ensuring(
        send(),
        Effect.sync(() => {
          owner.running--
          owner.ended++
        })
      )
    })
  const asOther = (send: () => Sent): Sent =>
    Effect.suspend(() => {
      const write = { name }
      waiting.add(write)
      return Effect.ensuring(send(), Effect.sync(() => waiting.delete(write)))
    })
  return {
    ...access,
    run: (run, way, store) => {
      if (locks === 0 && way !== "waiter") return access.run(run, way, store)
      return (way === "holder" ? asOwner : asOther)(() => access.run(run, way, store))
    },
    subscribe: (subscription, options) => {
      const messages = access.subscribe(subscription, options)
      return subscription._tag === "Lock" ? Stream.unwrap(Effect.as(whileLocked, messages)) : messages
    }
  }
}
