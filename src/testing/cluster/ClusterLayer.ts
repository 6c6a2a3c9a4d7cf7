/**
 * Runs a cluster on its own simulated clock. The clock advances while a call waits, so the call
 * returns without the test adjusting the time.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Scheduler from "effect/Scheduler"
import type * as Scope from "effect/Scope"
import * as Arguments from "../../layers/kv/Arguments.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type { Status } from "../../services/RaftNode.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import { Draws } from "../Draws.ts"
import { aroundCalls } from "./Calls.ts"
import type { LayerOptions } from "./ClusterOptions.ts"
import { isAnnouncing } from "./IdleWatch.ts"
import { CurrentWork } from "./NamedWork.ts"
import { randomOf } from "./SeededHooks.ts"
import { asTestClock, SimulatedTime, WatchingClock } from "./SimulatedTime.ts"

type Client = RaftClient["Service"]

interface Cluster {
  readonly ids: ReadonlyArray<string>
  readonly crash: (id: string, keepUnits?: number) => Effect.Effect<void>
  readonly client: Client
  readonly statuses: Effect.Effect<ReadonlyArray<Status>>
}

export const layerProblem = (
  { seed, size = 1 }: {
    readonly seed?: unknown
    readonly size?: number | undefined
  }
): string | undefined =>
  Arguments.wholeNumber("seed", seed)
    ?? (Number.isInteger(size) && size > 0 ? undefined : "size: must be 1 or more servers")

const outerClockMoved = "the test has moved a TestClock that its cluster does not use; "
  + "add TestCluster.layer with Layer.provideMerge instead of Layer.provide"

/** Creates the cluster's simulated time, whose clock replaces the test's own clock. */
const simulatedTime = Effect.fnUntraced(function*(startTime: LayerOptions["startTime"]) {
  const clock = yield* Clock.Clock
  const outer = asTestClock(clock)
  const outerMs = outer?.currentTimeMillisUnsafe()
  const startMs = startTime === undefined ? outerMs ?? 0 : new Date(startTime).getTime()
  if (!(startMs >= 0)) {
    throw new SettingsError({ message: "startTime must be a date from 1970 on, such as \"2030-01-31T09:00Z\"" })
  }
  const time = new SimulatedTime(startMs, outer?.withLive ?? Effect.provideService(Clock.Clock, clock))
  yield* Effect.addFinalizer(() => {
    time.close()
    return outer?.currentTimeMillisUnsafe() === outerMs ? Effect.void : Effect.die(new Error(outerClockMoved))
  })
  return time
})

/**
 * Wraps a client so that simulated time passes during its requests. The clock advances by itself
 * for at most a minute. Each successful write restarts that minute, because a test that writes is
 * not stuck.
 */
const passingTime = (time: SimulatedTime, client: Client): Client => {
  const { lane, propose } = client
  const writes = aroundCalls(
    { propose, ...lane && { lane } },
    {
      effect: Effect.map((result) => {
        time.renewPatience()
        return result
      })
    }
  )
  const passing = aroundCalls({ ...client, ...writes }, { effect: (call) => time.during(call) })
  TestHooks.attach(passing.read, TestHooks.ofClient(client))
  return passing
}

/** Returns the cluster, and the services that let a test run in the cluster's simulated time. */
export const inSimulatedTime = Effect.fnUntraced(function*<C extends Cluster>(
  make: Effect.Effect<C, never, Scope.Scope>,
  seed: number,
  startTime: LayerOptions["startTime"]
): Effect.fn.Return<{ readonly cluster: C; readonly services: Context.Context<never> }, never, Scope.Scope> {
  const time = yield* simulatedTime(startTime)
  const services = Context.make(Clock.Clock, time.clock).pipe(
    Context.add(Scheduler.Scheduler, time),
    Context.add(WatchingClock, time),
    Context.add(CurrentWork, time.work),
    Context.add(Random.Random, randomOf(new Draws(~seed)))
  )
  const cluster = yield* Effect.provideContext(make, services)
  time.isFinishing = Effect.map(cluster.statuses, isAnnouncing)
  // Let the followers apply the last commands before the cluster closes, so that the checks that
  // compare the servers cover those commands too.
  yield* Effect.addFinalizer(() => time.clock.adjust(0))
  yield* Effect.addFinalizer(() => Effect.sync(() => time.work.abandonNamed()))
  // Reject an unknown node id. Otherwise a test with a misspelt id would pass without its crash.
  const crash: C["crash"] = (id, keepUnits) =>
    cluster.ids.includes(id) ? cluster.crash(id, keepUnits) : Effect.die(new Error(`the cluster has no node ${id}`))
  return { cluster: { ...cluster, crash, client: passingTime(time, cluster.client) }, services }
})
