/** Watches real work and stalls for a cluster on Effect's own `TestClock`. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { RaftClient } from "../../services/RaftClient.ts"
import * as RealTime from "../../services/RealTime.ts"
import { aroundCalls } from "./Calls.ts"
import { RealWork, unseen, workOf } from "./RealWork.ts"
import * as Stalls from "./Stalls.ts"

/** The test clocks that move by themselves, and have their own watch. */
export const ownClocks = new WeakSet<Clock.Clock>()

/** Returns whether only the test moves the clock. */
export const isManual = (clock: Clock.Clock): boolean => "withLive" in clock && !ownClocks.has(clock)

/** Pauses for `ms` of real time if real work is under way. */
export const keepPace = (ms: number): Effect.Effect<void> =>
  Clock.clockWith((clock) => {
    const [oldest] = workOf.get(clock) ?? []
    return oldest?.holdsClock() === true ? Effect.promise(() => unseen(() => RealTime.sleep(ms))) : Effect.void
  })

/** Watches until the scope closes. Returns a client that counts its calls. */
export const watch = <C extends RaftClient["Service"]>(client: C): Effect.Effect<C, never, Scope.Scope> =>
  Clock.clockWith((clock) => {
    let begun = 0
    let ended = 0
    const end = Effect.sync(() => ended++)
    const counting = aroundCalls(client, {
      effect: (call) =>
        Effect.suspend(() => {
          begun++
          return Effect.ensuring(call, end)
        })
    })
    const explain = (): string =>
      `${begun > ended ? "A request to the cluster" : "The test"} waits, and nothing moves the TestClock. `
      + "Put the wait into TestCluster.whileTimePasses, fork it and call TestClock.adjust, or use TestCluster.layer."
    // `adjust` lets immediates run, and a pause for those of the nodes would change the run.
    const work = new RealWork({ onBegun: (type) => type !== "Immediate" })
    const start = Effect.sync(() => {
      work.enable()
      workOf.set(clock, new Set(workOf.get(clock)).add(work))
      return Stalls.watch({ work, explain, progress: () => clock.currentTimeMillisUnsafe() + ended })
    })
    const stop = (endWatch: () => void) =>
      Effect.sync(() => {
        endWatch()
        work.disable()
        workOf.get(clock)?.delete(work)
      })
    return Effect.as(Effect.acquireRelease(start, stop), counting)
  })
