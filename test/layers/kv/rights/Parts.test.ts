/** Each feature works with a token that has only its right, and with no other. */
import { assert, describe, it } from "@effect/vitest"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as RunnerHealth from "effect/cluster/RunnerHealth"
import * as Runners from "effect/cluster/Runners"
import * as Sharding from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import * as EffectPersistence from "effect/persistence/Persistence"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Barrier from "../../../../src/features/coordination/Barrier.ts"
import * as Counter from "../../../../src/features/coordination/Counter.ts"
import * as Election from "../../../../src/features/coordination/Election.ts"
import * as Lock from "../../../../src/features/coordination/Lock.ts"
import { namesBelow } from "../../../../src/features/coordination/NameListing.ts"
import * as Semaphore from "../../../../src/features/coordination/Semaphore.ts"
import * as CronJob from "../../../../src/features/cron/CronJob.ts"
import * as CronRecords from "../../../../src/features/cron/CronRecords.ts"
import * as EffectCluster from "../../../../src/features/effect-cluster/EffectCluster.ts"
import * as Persistence from "../../../../src/features/persistence/Persistence.ts"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import type { KeyValueClient } from "../../../../src/layers/kv/KeyValueClient.ts"
import { allQueues } from "../../../../src/layers/kv/ReservedPrefixes.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { as, outcomeOf } from "../../../features/coordination/programs.ts"
import { start } from "./limited.ts"

type Program = Effect.Effect<unknown, unknown, KeyValueClient | Scope.Scope>

interface Feature {
  readonly kind: string
  /** Two tokens run this at the same time. `results` has theirs, in any order. */
  readonly use: Program
  readonly results: ReadonlyArray<unknown>
  /** Needs only the role read. `seen` is its result afterwards. */
  readonly look?: Program
  readonly seen?: unknown
}

const name = "a/b é"
const spelled = "a/b%20é"

const openQueue = JobQueue.make({ name })

const countHolders = ({ holders }: Lock.Standing): number => holders.length

/** Holds something for a second, and returns the number of its contenders before the end. */
const contend = (list: Effect.Effect<Lock.Standing, unknown, KeyValueClient>) => () =>
  Effect.map(Effect.delay(list, 1000), (standing) => countHolders(standing) + standing.waiters.length)

const values = <A, E>(use: (store: KeyValueStore.KeyValueStore) => Effect.Effect<A, E>) =>
  Effect.provide(Effect.flatMap(KeyValueStore.KeyValueStore, use), Persistence.layerKeyValueStore({ prefix: name }))

const cache = <A, E>(use: (store: EffectPersistence.BackingPersistenceStore) => Effect.Effect<A, E>) =>
  Effect.flatMap(EffectPersistence.BackingPersistence, (backing) => Effect.flatMap(backing.make(name), use)).pipe(
    Effect.provide(Persistence.layerBacking)
  )

const breaker = (prefix: string, key: string): Omit<Feature, "kind"> => {
  const provided = Effect.provide(Layer.provide(
    CircuitBreaker.layer({ tripPolicy: CircuitBreaker.consecutive(2), openDuration: "1 hour", onStoreError: "fail" }),
    Persistence.layerCircuitBreakerStore({ prefix })
  ))
  return {
    use: Effect.flatMap(CircuitBreaker.CircuitBreaker, (one) => one.execute(Effect.fail("no"), { key })).pipe(
      Effect.catchIf((error) => error === "no", Effect.succeed),
      provided
    ),
    results: ["no", "no"],
    look: provided(Effect.flatMap(CircuitBreaker.CircuitBreaker, (one) => Effect.map(one.state(key), (is) => is._tag))),
    seen: "Open"
  }
}

const features: Record<string, Feature> = {
  lock: {
    kind: "lock",
    use: Lock.withLock(name, contend(Lock.list(name))),
    results: [2, 1],
    look: Effect.map(Lock.list(name), countHolders),
    seen: 0
  },
  "read lock": { kind: "lock", use: Lock.withReadLock(name, () => Effect.succeed(1)), results: [1, 1] },
  election: {
    kind: "election",
    use: Election.whileElected(name, () => Effect.map(Effect.delay(Election.leader(name), 1000), Option.isSome)),
    results: [true, true],
    look: Effect.map(Stream.runHead(Election.observe(name)), Option.flatten),
    seen: Option.none()
  },
  semaphore: {
    kind: "semaphore",
    use: Semaphore.withPermits(name, { permits: 1 }, contend(Semaphore.list(name))),
    results: [2, 1],
    look: Effect.map(Semaphore.list(name), countHolders),
    seen: 0
  },
  barrier: {
    kind: "barrier",
    use: Effect.as(Effect.replicateEffect(Barrier.wait(name, 2), 4), "passed"),
    results: ["passed", "passed"]
  },
  counter: { kind: "counter", use: Counter.next(name), results: [1, 2] },
  cron: {
    kind: "cron",
    use: Effect.gen(function*() {
      yield* CronJob.resume(name)
      yield* Effect.timeoutOption(CronJob.run(name, "*/2 * * * * *", () => Effect.void), 5000)
      yield* CronJob.pause(name)
      return (yield* CronJob.runs(name)).map(({ status }) => status).join()
    }),
    results: ["finished,finished", "finished,finished"],
    look: Effect.map(CronJob.list, (jobs) => jobs.map((job) => [job.name, job.isPaused])),
    seen: [[name, true]]
  },
  queue: {
    kind: "queue",
    use: Effect.gen(function*() {
      const queue = yield* openQueue
      const { id } = yield* queue.add(1, { keep: "1 hour", children: [{ payload: 2, delay: 100 }, { payload: 3 }] })
      const sum: Parameters<typeof queue.work<unknown, never>>[0] = (payload, { children, log, progress }) =>
        Effect.as(Effect.andThen(progress(1), log("added")), [payload, ...children].join("+"))
      yield* Effect.forkScoped(queue.work(sum, { limit: { jobs: 2, per: 500 } }))
      const done = [yield* queue.result(id), ...yield* queue.logs(id)]
      yield* queue.remove((yield* queue.add(4, { delay: "1 hour", group: "g" })).id)
      return done.map((text) => String(text).slice(-5)).join()
    }),
    results: ["1+2+3,added", "1+2+3,added"],
    look: Effect.flatMap(
      openQueue,
      (queue) => Effect.map(Stream.runCollect(queue.jobs("completed")), (jobs) => jobs.length)
    ),
    seen: 2
  },
  "steps, messages and schedules": {
    kind: "queue",
    use: Effect.gen(function*() {
      const queue = yield* openQueue
      yield* Effect.andThen(queue.schedule("daily", "0 9 * * *", 0), queue.add(0, { debounce: "a", delay: "1 hour" }))
      const { id } = yield* queue.add(1, { keep: "1 hour" })
      const perform: Parameters<typeof queue.work<unknown, never>>[0] = (payload, job) =>
        payload === 1
          ? Effect.andThen(job.waitFor("go"), job.waitForChildren("all", [{ payload: 2 }]))
          : Effect.succeed(payload)
      yield* Effect.forkScoped(queue.workflow(perform, { totalConcurrency: 1, groupRate: { jobs: 1, per: 100 } }))
      yield* Effect.delay(queue.send(id, "go", 1), 500)
      return String(yield* queue.result(id))
    }),
    results: ["2", "2"],
    look: Effect.flatMap(openQueue, (queue) => Stream.runCount(queue.schedules)),
    seen: 1
  },
  "removal of a queue": {
    kind: "queue",
    use: Effect.gen(function*() {
      const queue = yield* openQueue
      yield* queue.add(1, { children: [{ payload: 2 }] })
      yield* Effect.all([queue.retryFailed, queue.drain, queue.pause, queue.delete()])
      return (yield* Effect.delay(queue.counts, 1000)).waiting
    }),
    results: [0, 0]
  },
  "rate limit": {
    kind: "rate-limit",
    use: Effect.flatMap(
      RateLimiter.RateLimiter,
      (limiter) => limiter.consume({ key: "ada", limit: 5, window: "1 hour" })
    ).pipe(
      Effect.map(({ remaining }) => remaining),
      Effect.provide(Layer.provide(RateLimiter.layer, Persistence.layerRateLimiterStore({ prefix: name })))
    ),
    results: [4, 3]
  },
  cache: {
    kind: "cache",
    use: cache((store) =>
      Effect.all([
        store.set("old", {}, undefined),
        store.remove("old"),
        store.set("ada", { age: 36 }, Duration.hours(1))
      ])
    ).pipe(Effect.as("set")),
    results: ["set", "set"],
    look: cache((store) => store.get("ada")),
    seen: { age: 36 }
  },
  breaker: { kind: "breaker", ...breaker(name, "payments") },
  "breaker of the default store": { kind: "breaker", ...breaker("default", name) },
  values: {
    kind: "values",
    use: values((store) =>
      Effect.all([
        Effect.delay(store.set("n", ""), 1),
        Effect.sleep(100),
        Effect.replicateEffect(store.modify("n", (text) => `${text}x`), 10)
      ])
    ).pipe(Effect.as("changed")),
    results: ["changed", "changed"],
    look: values((store) => store.get("n")),
    seen: "x".repeat(20)
  }
}

const Sum = StateMachine.make({
  command: Schema.Int,
  result: Schema.Int,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (sum, amount) => ({ state: sum + amount, result: sum + amount }),
  respond: (sum) => sum
})

const messageOf = (program: Program) => Effect.map(Effect.flip(program), (error) => String(Object(error).message))

describe("a right for one name", () => {
  it.effect.each(Object.keys(features))("is all that this feature needs: %s", (feature) =>
    Effect.gen(function*() {
      const { kind, look, results, seen, use } = features[feature] as Feature
      const { program } = yield* start()
      const run = (token: string, right: string, effect: Program) =>
        Effect.flatMap(program(token, right), ({ store }) => as(store)(Effect.scoped(effect)))
      for (const right of [`read:${kind}:${spelled}`, `${kind}:a`, `${kind}:${spelled}s`]) {
        const refused = Effect.timeout(run("other", right, messageOf(use)), 1000)
        assert.match(String(yield* whileTimePasses(refused)), /token/, right)
      }
      const both = Effect.forEach(["one", "two"], (token) => run(token, `${kind}:${spelled}`, use), { concurrency: 2 })
      assert.sameMembers(yield* whileTimePasses(both), [...results])
      if (look !== undefined) {
        assert.deepStrictEqual(yield* whileTimePasses(run("reader", `read:${kind}:${spelled}`, look)), seen)
      }
    }))

  it.effect("is all that a runner of Effect Cluster needs", () =>
    Effect.gen(function*() {
      const { program } = yield* start()
      const Echo = Entity.make("Echo", [Rpc.make("Say", { payload: { text: Schema.String }, success: Schema.String })])
        .annotateRpcs(ClusterSchema.Persisted, true)
      for (const [port, token] of ["one", "two"].entries()) {
        const runner = Echo.toLayer({ Say: ({ payload }) => Effect.succeed(payload.text) }).pipe(
          Layer.provideMerge(Sharding.layer),
          Layer.provide([Runners.layerNoop, RunnerHealth.layerNoop]),
          Layer.provide(EffectCluster.layerStorage({ name })),
          Layer.provide(ShardingConfig.layer({
            runnerAddress: Option.some(RunnerAddress.make("runner", port + 1)),
            entityMessagePollInterval: 1000
          }))
        )
        const said = Effect.provide(Effect.flatMap(Echo.client, (client) => client("a").Say({ text: token })), runner)
        const { store } = yield* program(token, `cluster:${spelled}`)
        assert.strictEqual(yield* whileTimePasses(as(store)(said)), token)
      }
    }), { tags: "slow" })

  it.effect("is all that a state machine needs", () =>
    Effect.gen(function*() {
      const { program } = yield* start({ machines: { orders: Sum, ledger: Sum } })
      const { client } = yield* program("one", "machine:orders", "read:machine:ledger", "database:*")
      const orders = Sum.on(client, "orders")
      const ledger = Sum.on(client, "ledger")
      const asked = Effect.all([orders.propose(2), outcomeOf(ledger.propose(3)), ledger.read()])
      assert.deepStrictEqual(yield* whileTimePasses(asked), [2, "Unauthorized", 0])
    }))

  it.effect("is named with the role write if a lock is refused", () =>
    Effect.gen(function*() {
      const { store } = yield* (yield* start()).program("other", "shop/")
      const refused = as(store)(Effect.scoped(messageOf(Lock.acquire("report"))))
      assert.match(String(yield* whileTimePasses(refused)), /write.*lock:report/)
    }))

  it.effect("is named, and no feature level, if a message is refused", () =>
    Effect.gen(function*() {
      const { store } = yield* (yield* start()).program("other", "shop/")
      const refused = as(store)(Effect.scoped(messageOf(Effect.flatMap(openQueue, (queue) => queue.send("a", "b", 1)))))
      assert.include(String(yield* whileTimePasses(refused)), `queue:${spelled}`)
    }))

  it.effect("lets workers without it say why they don't work", () =>
    Effect.gen(function*() {
      const { store } = yield* (yield* start()).program("other", "shop/")
      const workers: ReadonlyArray<Program> = [
        Effect.flatMap(openQueue, (queue) => queue.work(() => Effect.void)),
        CronJob.run(name, "* * * * *", () => Effect.void)
      ]
      for (const worker of workers) {
        const lines: Array<string> = []
        const logger = Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])
        const fiber = yield* Effect.forkChild(Effect.provide(as(store)(Effect.timeoutOption(worker, 3000)), logger))
        yield* whileTimePasses(Fiber.join(fiber))
        assert.match(lines.join(), new RegExp(`(queue|cron):${spelled}`))
      }
    }))
})

describe("a list across names", () => {
  it.effect("has the permitted queues, and ends behind the last one", () =>
    Effect.gen(function*() {
      const { program, store: all } = yield* start()
      const fill = (queue: JobQueue.JobQueue<unknown, unknown>) => Effect.replicateEffect(queue.add(1), 20)
      yield* whileTimePasses(
        as(all)(Effect.forEach([..."abcde"], (name) => Effect.flatMap(JobQueue.make({ name }), fill)))
      )
      const { store } = yield* program("one", "queue:b", "read:queue:d")
      const other = yield* program("two", "shop/")
      assert.deepStrictEqual(yield* whileTimePasses(as(store)(Stream.runCollect(JobQueue.names))), ["b", "d"])
      assert.deepStrictEqual(yield* whileTimePasses(Stream.runCollect(namesBelow(store, allQueues, "d"))), [])
      const refused = Effect.flip(Stream.runCollect(namesBelow(other.store, allQueues, "d")))
      assert.strictEqual((yield* whileTimePasses(refused))._tag, "Unauthorized")
    }))

  it.effect("leaves out the damaged scheduled jobs of another team", () =>
    Effect.gen(function*() {
      const { store } = yield* start()
      const job = { schedule: "* * * * *", timeZone: "Europe/Berlin", doneUntil: 0, runs: 0, begun: [] }
      for (const [name, fields] of Object.entries({ a: { schedule: "?" }, b: { doneUntil: 9e15 }, c: {} })) {
        yield* whileTimePasses(store.put(CronRecords.jobKey(name), JSON.stringify({ ...job, ...fields })))
      }
      assert.deepStrictEqual((yield* whileTimePasses(as(store)(CronJob.list))).map((one) => one.name), ["c"])
    }))
})
