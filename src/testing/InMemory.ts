/** A test cluster for programs without Effect. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as Arguments from "../layers/kv/Arguments.ts"
import * as KeyValueClient from "../layers/kv/KeyValueClient.ts"
import { Closed } from "../promise/Errors.ts"
import type { InMemoryClock, InMemoryCluster, InMemoryOptions, InMemoryServers } from "../promise/InMemoryCluster.ts"
import * as Runner from "../promise/Runner.ts"
import { logging, logProblem } from "../promise/Serve.ts"
import { invalid } from "../server/ServerError.ts"
import * as Durations from "../services/options/Durations.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import { RaftClient } from "../services/RaftClient.ts"
import * as TestHooks from "../services/time/TestHooks.ts"
import { aroundCalls } from "./cluster/Calls.ts"
import { layerProblem } from "./cluster/ClusterLayer.ts"
import { type Client, followClient, followPromises } from "./cluster/FollowedClient.ts"
import { ProgramTime } from "./cluster/ProgramTime.ts"
import * as ServerOptions from "./cluster/ServerOptions.ts"
import type { SimulatedTime } from "./cluster/SimulatedTime.ts"
import * as TestCluster from "./TestCluster.ts"

/** Makes a client from its runtime and the function that runs its operations. */
type MakeClient<C> = (
  runtime: ManagedRuntime.ManagedRuntime<KeyValueClient.KeyValueClient | RaftClient, unknown>,
  promises: Runner.Promises
) => C

type Run = <A, E>(effect: Effect.Effect<A, E>, options?: Runner.Abortable) => Promise<A>

const optionNames: KnownOptions.Names<InMemoryOptions> = {
  ...ServerOptions.names,
  log: true,
  logLevel: true,
  seed: true,
  size: true,
  startTime: true,
  tick: true
}

const bothClocks = "startTime: not possible with tick, because the fake timers have the date; set it there"

const problemOf = (options: InMemoryOptions): string | undefined =>
  Arguments.options(options) ?? KnownOptions.problem(options, optionNames, "serveInMemory") ?? logProblem(options)
    ?? layerProblem(options)
    ?? (options.tick === undefined || options.startTime === undefined ? undefined : bothClocks)
    ?? (options.tick === undefined || typeof options.tick === "function" ? undefined : "tick: must be a function")

/**
 * After the requested time, `advance` moves the clock on while the program is still busy, so that
 * running work can finish. It adds at most this many milliseconds.
 */
const finishMsMax = 1000

/**
 * The milliseconds that pass before the cluster closes, so that the followers hear of the last
 * commit.
 */
const catchUpMs = 100

const msOf = (duration: Durations.Input): number => {
  const ms = Durations.toMs(duration)
  if (ms >= 0 && ms < Infinity) return ms
  throw invalid(`expected a duration, such as "30 days", but it is ${Arguments.shown(duration)}`)
}

const clockOf = ({ clock }: SimulatedTime, time: ProgramTime, run: Run): InMemoryClock => {
  const advance = Effect.fnUntraced(function*(duration: Durations.Input) {
    yield* clock.adjust(msOf(duration))
    for (let ms = 0; ms < finishMsMax && time.isBusy; ms += 10) yield* clock.adjust(10)
    yield* time.tickFailure ?? Effect.void
  })
  const sleep = (duration: Durations.Input, options?: Runner.Abortable): Promise<void> =>
    run(Effect.suspend(() => time.sleep(msOf(duration))), options).catch((error: unknown) => {
      throw options?.signal?.aborted === true ? options.signal.reason : error
    })
  return {
    now: clock.currentTimeMillisUnsafe,
    advance: (duration) => time.follow(run(advance(duration)), { patienceMs: 0 }),
    sleep: (duration, options) =>
      time.followSleep(sleep(duration, options), () => `clock.sleep(${JSON.stringify(duration)})`)
  }
}

const serversOf = (cluster: TestCluster.TestCluster, time: ProgramTime, run: Run): InMemoryServers => {
  const call = <A>(effect: Effect.Effect<A, unknown>): Promise<A> => time.follow(run(effect), { patienceMs: Infinity })
  const byId = (fault: (id: string) => Effect.Effect<void, unknown>) => (id: string) =>
    call(
      cluster.ids.includes(id) ? fault(id) : Effect.fail(invalid(`the cluster has no server ${JSON.stringify(id)}`))
    )
  return {
    ids: cluster.ids,
    leader: () => call(cluster.awaitLeader),
    crash: byId(cluster.crash),
    restart: byId(cluster.restart),
    pause: byId(cluster.pause),
    resume: byId(cluster.resume),
    isolate: byId(cluster.isolate),
    heal: () => call(cluster.heal)
  }
}

/**
 * Returns a client that stands for one program under test. Its `kill` simulates a crash of that
 * program. `services` are the services of the test cluster.
 */
const connect = <C extends Client>(
  services: Context.Context<RaftClient>,
  time: ProgramTime,
  pid: number,
  makeClient: MakeClient<C>
): C & { readonly kill: () => void } => {
  let isKilled = false
  const shared = Context.get(services, RaftClient)
  const own = aroundCalls(shared, {
    effect: (request) => Effect.suspend(() => isKilled ? Effect.interrupt : time.during(request))
  })
  const hooks = TestHooks.ofClient(shared)
  const renewed = new Set<number>()
  const setRenewed: typeof hooks.setRenewed = (lease, by) => {
    if (isKilled) return
    if (by === undefined) renewed.delete(lease)
    else renewed.add(lease)
    hooks.setRenewed(lease, by)
  }
  const raft = TestHooks.attach(own, { ...hooks, setRenewed, host: { pid, name: "test" } })
  const context = services.pipe(
    Context.add(RaftClient, raft),
    Context.add(KeyValueClient.KeyValueClient, KeyValueClient.make(raft))
  )
  const managed = ManagedRuntime.make(Layer.succeedContext(context))
  Effect.runSync(managed.contextEffect)
  const run = Effect.runPromiseWith(context)
  const runtime = { ...managed, dispose: () => run(managed.disposeEffect) }
  const client = followClient(makeClient(runtime, followPromises(Runner.make(runtime, run), time)), time)
  const kill = (): void => {
    // Tell the simulation that these leases are no longer renewed, because a renewed lease doesn't
    // age while idle time is skipped. `close` would do that too, but only later.
    for (const lease of renewed) setRenewed(lease, undefined)
    isKilled = true
    void client.close()
  }
  return { ...client, kill }
}

const closed = (): Closed => new Closed({ outcome: "not-applied" })

/** Starts a cluster, and returns its first client. Closing that client closes everything. */
export const start = async <C extends Client>(
  options: InMemoryOptions,
  makeClient: MakeClient<C>
): Promise<C & InMemoryCluster<C>> => {
  const problem = problemOf(options)
  if (problem !== undefined) throw invalid(problem)
  const { log, logLevel, tick, startTime = tick === undefined ? 0 : Date.now(), ...others } = options
  const logs = logging({ log, logLevel: logLevel ?? (log === undefined ? "none" : undefined) })
  const layer = Layer.provideMerge(TestCluster.layer({ ...others, startTime } as TestCluster.LayerOptions), logs)
  const scope = Scope.makeUnsafe()
  // Use a synchronous scheduler, because a test's fake timers would stop Effect's default one.
  const built = await Effect.runPromise(Layer.buildWithScope(layer, scope), {
    scheduler: new Scheduler.MixedScheduler("sync")
  })
  const simulated = Context.get(built, Scheduler.Scheduler) as SimulatedTime
  const time = simulated.pace = new ProgramTime(simulated, tick)
  // Run the programs' fibers on a scheduler that hides them from the simulated clock. `ProgramTime`
  // already tracks what programs wait for, through their promises.
  const unwatched: Scheduler.Scheduler = Object.assign(new Scheduler.MixedScheduler(), {
    makeDispatcher: () => simulated
  })
  const services = Context.add(built, Scheduler.Scheduler, unwatched)
  let stopped: Promise<void> | undefined
  const run: Run = (effect, abortable) =>
    stopped === undefined ? Effect.runPromiseWith(services)(effect, abortable) : Promise.reject(closed())
  const { kill: _, ...first } = connect(services, time, 1, makeClient)
  const later: Array<C> = []
  const closeAll = async (given?: Runner.CloseOptions): Promise<void> => {
    await Promise.all([first, ...later].map((client) => client.close(given)))
    // Let the followers apply the last commands before the cluster closes, so that the checks that
    // compare the servers cover those commands too.
    const stop = Effect.andThen(Effect.sleep(catchUpMs), Scope.close(scope, Exit.void))
    await (stopped ??= run(stop).finally(() => time.close()))
  }
  const close = (given?: Runner.CloseOptions): Promise<void> => time.follow(closeAll(given), { patienceMs: Infinity })
  return {
    ...first as unknown as C,
    clock: clockOf(simulated, time, run),
    realWork: (work) =>
      typeof work === "function"
        ? time.realWork(work)
        : Promise.reject(invalid("realWork: expected a function, such as () => fetch(url)")),
    servers: serversOf(Context.get(built, TestCluster.TestCluster), time, run),
    connect: () => {
      if (stopped !== undefined) throw closed()
      const client = connect(services, time, later.length + 2, makeClient)
      later.push(client)
      return client
    },
    close,
    [Symbol.asyncDispose]: close
  }
}
