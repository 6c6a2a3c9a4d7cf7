/**
 * Warns if a write waits for the lock of an idle transaction that the same program has opened with
 * `begin`. To the user, that wait looks like a hang.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Access } from "./Access.ts"

const idleMs = 2000

const warning = (name: string): string =>
  `a write to the database ${name} waits for a transaction of this program, which has the write lock and is idle. ` +
  "Within a transaction, write only with its tx. End each begin() with commit() or rollback(). " +
  "Otherwise the write waits for transactionIdleMs (--transaction-idle-ms)"

/**
 * Wraps `access`, so that it logs the warning at most once. The wrapper detects the lock by an open
 * `Lock` subscription, which only a transaction from `begin` makes.
 */
export const add = (access: Access, name: string): Access => {
  let hasWarned = false
  let locks = 0
  /** Counts the finished requests of the transaction that has the lock. */
  let ended = 0
  const running = { owner: 0, others: 0 }
  const observe = Effect.gen(function*() {
    for (let before = ended; !hasWarned; before = ended) {
      yield* Effect.sleep(idleMs)
      if (hasWarned || ended !== before || running.owner > 0 || running.others === 0) continue
      hasWarned = true
      yield* Effect.logWarning(warning(name))
    }
  })
  const whileLocked = Effect.andThen(
    Effect.acquireRelease(Effect.sync(() => locks++), () => Effect.sync(() => locks--)),
    Effect.forkScoped(observe)
  )
  return {
    ...access,
    run: (run, way, store) => {
      if (hasWarned || (locks === 0 && way !== "waiter")) return access.run(run, way, store)
      const sender = way === "holder" ? "owner" : "others"
      const end = Effect.sync(() => {
        running[sender]--
        if (sender === "owner") ended++
      })
      return Effect.suspend(() => {
        running[sender]++
        return Effect.ensuring(access.run(run, way, store), end)
      })
    },
    subscribe: (subscription, options) => {
      const messages = access.subscribe(subscription, options)
      return subscription._tag === "Lock" ? Stream.unwrap(Effect.as(whileLocked, messages)) : messages
    }
  }
}
