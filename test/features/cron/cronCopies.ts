/**
 * Copies of a program that run the same job. Each is a process with a clock of its own, and can be
 * killed.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scheduler from "effect/Scheduler"
import * as TestClock from "effect/testing/TestClock"
import type * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { Process } from "../../../src/testing/cluster/Process.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

/** Starts a cluster, two seconds after a full minute. */
export const make = Effect.fnUntraced(function*({ seed = 1, size = 3 } = {}) {
  const cluster = yield* TestCluster.make({ size, stateMachine: KeyValueStore.layer, seed })
  const testClock = yield* Clock.Clock
  yield* TestClock.adjust("2 seconds")
  /** A line for each run that was started: the copy, its scheduled time, and the real one. */
  const log: Array<string> = []

  /** Starts a process whose clock is ahead by `aheadMs`. */
  const start = Effect.fnUntraced(function*<A, E>(
    program: Effect.Effect<A, E, KeyValueClient.KeyValueClient>,
    aheadMs = 0
  ) {
    const process = new Process({ scheduler: yield* Scheduler.Scheduler, clock: testClock })
    process.setWallClock(aheadMs)
    const fiber = yield* Effect.forkDetach(program.pipe(
      Effect.provideService(KeyValueClient.KeyValueClient, KeyValueClient.make(cluster.client)),
      Effect.provideService(Clock.Clock, process.clock),
      Effect.provideService(Scheduler.Scheduler, process)
    ))
    const stop = whileTimePasses(Fiber.interrupt(fiber))
    // The fibers of a killed process can't end.
    yield* Effect.addFinalizer(() => process.isPaused ? Effect.void : stop)
    return { process, stop, kill: Effect.sync(() => process.pause()) }
  })

  /** The work of a job that writes a line when it starts, and then takes `workMs`. */
  const writeLine = (copy: string, workMs = 0) => ({ at }: CronJob.Run): Effect.Effect<void> => {
    const time = (ms: number) => new Date(ms).toISOString().slice(14, 19)
    const line = () => `${copy} ${time(at.getTime())} at ${time(testClock.currentTimeMillisUnsafe())}`
    return Effect.andThen(Effect.sync(() => void log.push(line())), Effect.sleep(workMs))
  }

  /** Runs a request of the test itself. */
  const ask = <A, E>(effect: Effect.Effect<A, E, KeyValueClient.KeyValueClient>) =>
    whileTimePasses(
      Effect.provideService(effect, KeyValueClient.KeyValueClient, KeyValueClient.make(cluster.client))
    )
  return { cluster, log, start, writeLine, ask }
})
