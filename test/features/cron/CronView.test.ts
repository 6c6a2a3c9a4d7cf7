/**
 * A job whose cluster doesn't answer, or comes back as another one.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Patience } from "../../../src/features/coordination/WaitLimit.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import { CronView } from "../../../src/features/cron/CronView.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { warnings } from "../../layers/warnings.ts"
import { as, cuttable, started } from "../coordination/programs.ts"

const { whileTimePasses } = TestCluster

describe("a job", () => {
  it.effect("warns once that it waits for a cluster that does not answer", () =>
    Effect.gen(function*() {
      const { cluster } = yield* started
      const { network, store } = cuttable(cluster.client)
      const { lines, logged } = warnings()
      let runs = 0
      const job = CronJob.run("tick", "* * * * * *", () => Effect.sync(() => runs++))
      yield* Effect.forkChild(logged(as(store)(job)))
      yield* TestClock.adjust("5 seconds")
      network.isCut = true
      yield* TestClock.adjust("16 seconds")
      const before = runs
      network.isCut = false
      yield* TestClock.adjust("10 seconds")
      assert.isAbove(runs, before)
      assert.match(lines.join("\n"), /^"tick" waits until the cluster answers: .*$/)
    }))
})

describe("a job of a cluster that is restored from a backup", () => {
  it.effect("goes on, and does not repeat a run that was made after the backup", () =>
    Effect.gen(function*() {
      const start = (seed: number) => TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed })
      const former = yield* start(1)
      yield* TestClock.adjust("2 seconds")
      let present = former.client
      const client: typeof present = {
        ...present,
        propose: (command) => Effect.suspend(() => present.propose(command)),
        read: (query, options) => Effect.suspend(() => present.read(query, options)),
        subscribe: (request) => Stream.suspend(() => present.subscribe?.(request) ?? Stream.never)
      }
      const { lines, logged } = warnings()
      const runs: Array<string> = []
      const work = ({ at }: CronJob.Run) => Effect.sync(() => runs.push(at.toISOString().slice(14, 19)))
      const job = CronJob.run("tick", "*/10 * * * * *", work, { restarts: 1 })
      yield* Effect.forkChild(logged(as(KeyValueClient.make(client))(job)))
      yield* TestClock.adjust("10 seconds")
      const { items: backup } = yield* whileTimePasses(KeyValueClient.make(former.client).range("_titan/cron/jobs/"))
      yield* TestClock.adjust("10 seconds")
      yield* former.crash("n1")
      const restored = yield* start(2)
      const store = KeyValueClient.make(restored.client)
      yield* whileTimePasses(Effect.forEach(backup, ({ key, value }) => store.put(key, value)))
      present = restored.client
      yield* TestClock.adjust("22 seconds")
      assert.deepStrictEqual(runs, ["00:10", "00:20", "00:30", "00:40"])
      assert.match(
        lines.join("\n"),
        /^the cluster was restored .* the run of the job tick for .*00:20.000Z, .* not made up for$/
      )
    }))

  it.effect("is read again, although the revisions are lower", () =>
    Effect.gen(function*() {
      const view = new CronView("tick", new Patience("tick", Infinity, yield* Clock.Clock))
      const key = "_titan/cron/jobs/tick/"
      const value = new Uint8Array()
      let revision = 100
      const store = {
        range: () => Effect.sync(() => ({ items: [{ key, value, revision }], revision })),
        timeline: Effect.undefined,
        watchRevisions: () => Stream.fromEffect(Effect.delay(new KeyValueClient.Compacted({ revision }), "5 seconds"))
      } as unknown as KeyValueClient.Service
      yield* Effect.forkChild(view.follow(store))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(view.jobRevision, 100)
      revision = 50
      yield* TestClock.adjust("6 seconds")
      assert.strictEqual(view.jobRevision, 50)
    }))
})

it.effect("a copy that stops during an outage leaves the run that was due to the next copy", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const runs: Array<number> = []
    const job = CronJob.run("tick", "* * * * *", ({ at }) => Effect.sync(() => runs.push(at.getTime())))
    const first = yield* Effect.forkChild(job)
    yield* TestClock.setTime(119_950)
    const leader = yield* cluster.awaitLeader
    const followers = cluster.ids.filter((id) => id !== leader)
    yield* Effect.forEach(followers, (id) => cluster.crash(id))
    yield* TestClock.adjust("1 second")
    yield* Fiber.interrupt(first)
    yield* cluster.restart(followers[0] ?? "")
    yield* Effect.forkChild(as(KeyValueClient.make(cluster.client))(job))
    yield* TestClock.setTime(190_000)
    assert.deepStrictEqual(runs, [60_000, 120_000, 180_000])
  }).pipe(Effect.provide(TestCluster.layer())))
