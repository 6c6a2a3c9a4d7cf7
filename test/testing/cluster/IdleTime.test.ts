import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import { Draws } from "../../../src/testing/Draws.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { cuttable, startProcess } from "../../features/coordination/programs.ts"
import { type Periodic, periodic } from "./periodic.ts"
import { databases, uses } from "./uses.ts"

type Cluster = TestCluster.TestCluster

const lengthMs = 100_000

const follower = (cluster: Cluster) =>
  Effect.map(cluster.awaitLeader, (leader) => cluster.ids.find((id) => id !== leader) ?? "")

/** Each lasts for `ms`. A new leader would not do, because it is elected at a random time. */
const faults = [
  () => Effect.void,
  (cluster: Cluster, id: string, ms: number) =>
    Effect.andThen(cluster.crash(id), Effect.delay(cluster.restart(id), ms)),
  (cluster: Cluster, id: string) => cluster.crash(id)
]

const warmUpMs = 20_000

/** Keeps a new cluster awake until it has recovered from its start, and so takes short wakes. */
const warmUp = Effect.gen(function*() {
  const store = yield* KeyValueClient.KeyValueClient
  yield* Effect.replicateEffect(Effect.delay(store.get("key"), 250), 32)
  yield* TestClock.setTime(warmUpMs)
})

/** Runs some uses at random times. Returns what they have noted and when, and the traffic. */
const run = (seed: number, names: ReadonlyArray<keyof typeof uses>, skipIdleTime: boolean) =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* warmUp
    const draws = new Draws(seed)
    const notes = new Map<string, Array<readonly [text: string, atMs: number]>>()
    for (const name of names) {
      notes.set(name, [])
      const note = (text: string) => Effect.map(Clock.currentTimeMillis, (ms) => void notes.get(name)?.push([text, ms]))
      const use = uses[name]({ name, ms: 1000 * draws.between(8, 24), note }) as Effect.Effect<unknown, unknown>
      const noted = Effect.catchCause(Effect.scoped(use), (cause) => note(`fails: ${cause}`))
      yield* Effect.forkChild(Effect.delay(noted, draws.between(1000, 15_000)))
    }
    const fault = draws.pick(faults)(cluster, yield* follower(cluster), draws.between(1000, 40_000))
    yield* Effect.forkChild(Effect.delay(fault, draws.between(1000, 40_000)))
    yield* TestClock.setTime(warmUpMs + lengthMs)
    return { notes: structuredClone(notes), messages: cluster.network.delivered() }
  }).pipe(Effect.provide(TestCluster.layer({ seed, databases, skipIdleTime }))) as Effect.Effect<
    { notes: Map<string, Array<readonly [string, number]>>; messages: number }
  >

const compare = Effect.fnUntraced(function*(seed: number, names: ReadonlyArray<keyof typeof uses>) {
  const stepped = yield* run(seed, names, false)
  const skipped = yield* run(seed, names, true)
  for (const [name, expected] of stepped.notes) {
    const found = skipped.notes.get(name) ?? []
    const detail = `seed ${seed}, ${name}: ${JSON.stringify(found)} instead of ${JSON.stringify(expected)}`
    assert.isNotEmpty(expected, detail)
    assert.notInclude(expected.join(), "fails", detail)
    assert.deepStrictEqual(found.map(([text]) => text), expected.map(([text]) => text), detail)
    // Heartbeats come at other moments, and clients draw other pauses after a crash.
    for (const [i, [, atMs]] of found.entries()) assert.closeTo(atMs, expected[i]?.[1] ?? NaN, 100, detail)
  }
  assert.isBelow(skipped.messages, stepped.messages / 2, `seed ${seed}`)
})

const all = Object.keys(uses) as Array<keyof typeof uses>

describe("skipping idle time", () => {
  it.effect(
    "gives every feature the results of time that passes step by step",
    () => Effect.forEach([0, 1, 2], (part) => compare(part + 1, all.filter((_, i) => i % 3 === part))),
    {
      tags: "slow",
      timeout: 60_000
    }
  )

  it.effect(
    "lets a program notice a change by another one, although nothing else wakes the cluster",
    () =>
      Effect.forEach(
        [
          "a lease that another program revokes",
          "one of many locks, which an operator deletes",
          "a job that is removed while a program waits for it",
          "a schedule that is rolled back"
        ] as const,
        (name) =>
          Effect.map(run(4, [name], true), ({ notes }) => assert.match(notes.get(name)?.[0]?.[0] ?? name, /: true$/))
      ),
    { tags: "slow" }
  )

  it.effect("gives the same results for many mixtures of features", () =>
    Effect.gen(function*() {
      for (let seed = 10; seed < 40; seed++) yield* compare(seed, new Draws(seed).shuffled(all).slice(0, 1 + seed % 4))
    }), { tags: "long/seeds", timeout: 240_000 })

  it.effect("lets the work of a state machine's leader see all the time", () => {
    const seen: Array<number> = []
    const Counter = StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })
    const hourly = Effect.map(StateMachine.StateMachine, (machine) => ({
      ...machine,
      whileLeading: ({ now }: StateMachine.Leader) =>
        Effect.forever(Effect.delay(Effect.sync(() => seen.push(Math.floor(now() / 60_000))), "1 hour"))
    }))
    const stateMachine = Layer.provide(Layer.effect(StateMachine.StateMachine, hourly), Counter.layer)
    return Effect.gen(function*() {
      yield* TestClock.adjust("200 minutes")
      assert.deepStrictEqual(seen, [60, 120, 180])
    }).pipe(Effect.provide(TestCluster.layer({ stateMachine })))
  })

  it.effect("also happens in a cluster of make, on the test's own clock", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1 })
      const making = JobQueue.make({ name: "q", payload: Schema.String })
      const queue = yield* Effect.provideService(
        making,
        KeyValueClient.KeyValueClient,
        KeyValueClient.make(cluster.client)
      )
      const done: Array<string> = []
      yield* TestCluster.whileTimePasses(Effect.forkScoped(queue.work((job) => Effect.sync(() => void done.push(job)))))
      yield* TestCluster.whileTimePasses(queue.add("a", { delay: "1 day" }))
      yield* TestClock.adjust("25 hours")
      assert.deepStrictEqual(done, ["a"])
      assert.isBelow(cluster.network.delivered(), 500)

      const late = Effect.andThen(Effect.replicateEffect(Effect.yieldNow, 5), queue.add("b"))
      yield* Effect.forkChild(late)
      yield* TestClock.adjust("1 hour")
      assert.deepStrictEqual(done, ["a", "b"])
    }))

  const stepsMax: Record<keyof typeof periodic, number> = {
    "put": 18,
    "lock": 60,
    "cron job": 33,
    "scheduled job": 37,
    "delayed job": 46,
    "insert": 18
  }

  for (const name of Object.keys(periodic) as Array<keyof typeof periodic>) {
    it.effect(`leaves at most ${stepsMax[name]} steps for one ${name} per minute`, () => {
      const work: Periodic = periodic[name]
      let steps = 0
      let events = 0
      return Effect.gen(function*() {
        yield* warmUp
        yield* Effect.forkChild(work.run(Effect.sync(() => void events++)))
        yield* TestClock.adjust("70 seconds")
        steps = 0
        events = 0
        yield* TestClock.adjust("20 minutes")
        assert.strictEqual(events, 20)
        assert.isAtMost(steps / events, stepsMax[name])
      }).pipe(Effect.provide(TestCluster.layer({ ...work.options, skipIdleTime: true, observe: () => void steps++ })))
    })
  }

  it.effect("still renews leases and compares states when all wakes are short", () =>
    Effect.gen(function*() {
      const { statuses } = yield* TestCluster.TestCluster
      const store = yield* KeyValueClient.KeyValueClient
      yield* warmUp
      const lease = yield* store.lease({ ttl: "1 second" })
      const { revision } = yield* store.put("key", "", { lease })
      yield* Effect.replicateEffect(Effect.delay(store.get("key"), "2 seconds"), 400)
      assert.isAbove(yield* lease.remainingMs, 500)
      assert.strictEqual((yield* store.get("key"))._tag, "Some")
      for (const { comparison } of yield* statuses) assert.isAtLeast(comparison?.index ?? 0, revision)
    }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ settings: { compareIntervalMs: 500 } }))))

  const disturbances: Record<string, (cluster: Cluster, id: string) => Effect.Effect<unknown>> = {
    "a partition": (cluster, id) => cluster.isolate(id),
    "a pause": (cluster, id) => cluster.pause(id),
    "lost messages": ({ network }) => Effect.sync(() => network.setFaults({ lossProbability: 0.01 })),
    "long delays": ({ network }) => Effect.sync(() => network.setFaults({ delayMsMax: 60 })),
    "a fast clock": ({ processes }, id) => Effect.sync(() => processes.get(id)?.setClockRate(1.01))
  }

  for (const [name, disturb] of Object.entries(disturbances)) {
    it.effect(`ends with ${name}`, () =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const id = yield* follower(cluster)
        yield* warmUp
        yield* TestClock.adjust("1 day")
        const before = cluster.network.delivered()
        yield* disturb(cluster, id)
        yield* TestClock.adjust("3 seconds")
        assert.isAbove(cluster.network.delivered() - before, 100)
      }).pipe(Effect.provide(TestCluster.layer())))
  }

  it.effect("lets the leader notice that its clock was set back", () =>
    Effect.gen(function*() {
      const { processes } = yield* TestCluster.TestCluster
      const queue = yield* JobQueue.make({ name: "q", payload: Schema.Int })
      const done: Array<number> = []
      yield* Effect.forkChild(
        queue.work((n) => Effect.sync(() => void done.push(n)), { limit: { jobs: 1, per: "1 minute" } })
      )
      yield* queue.addMany([{ payload: 1 }, { payload: 2 }])
      yield* TestClock.adjust("1 second")
      for (const server of processes.values()) server.setWallClock(-86_400_000)
      yield* TestClock.adjust("5 minutes")
      assert.deepStrictEqual(done, [1, 2])
    }).pipe(Effect.provide(TestCluster.layer({ startTime: "2030-01-01" }))))

  it.effect("lets a lease end whose program the test cuts off or pauses", () =>
    Effect.gen(function*() {
      const { client } = yield* TestCluster.TestCluster
      const { network, store: cut } = cuttable(client)
      const { process, run: inProcess } = yield* startProcess()
      const hold = (store: KeyValueClient.Service) =>
        Effect.scoped(Effect.andThen(store.lease({ ttl: 9000 }), Effect.never))
      yield* Effect.forkChild(hold(cut))
      yield* inProcess(hold(KeyValueClient.make(client)))
      const { leases } = yield* KeyValueClient.KeyValueClient
      yield* TestClock.adjust("20 seconds")
      assert.lengthOf(yield* leases.list, 2)
      yield* TestClock.adjust("1 second")
      network.isCut = true
      process.pause()
      yield* TestClock.adjust("10 seconds")
      const left = yield* leases.list
      process.resume()
      assert.deepStrictEqual(left, [])
    }).pipe(Effect.provide(TestCluster.layer())))

  it.effect("lets a lease be lost when the majority crashes in an idle cluster", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const lease = yield* (yield* KeyValueClient.KeyValueClient).lease({ ttl: "3 seconds" })
      yield* TestClock.adjust("1 day")
      const leader = yield* cluster.awaitLeader
      yield* Effect.forEach(cluster.ids.filter((id) => id !== leader), (id) => cluster.crash(id))
      const [duration, lost] = yield* Effect.timed(Effect.flip(lease.lost))
      assert.strictEqual(lost.reason, "NotRenewed")
      assert.closeTo(Duration.toMillis(duration), 2250, 750)
    }).pipe(Effect.scoped, Effect.provide(TestCluster.layer())))
})
