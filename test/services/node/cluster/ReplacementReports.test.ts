/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import type { Change } from "../../../../src/domain/Configuration.ts"
import * as Readiness from "../../../../src/services/status/Readiness.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { type Cluster, leaderOf, settled } from "../../cluster.ts"

const change = (cluster: Cluster, ...changes: ReadonlyArray<Change>) =>
  Effect.andThen(TestCluster.whileTimePasses(cluster.client.reconfigure(changes)), TestClock.adjust("1 second"))

const add = (cluster: Cluster, id: string, becomes: "Voter" | "Learner" = "Voter") =>
  change(cluster, { _tag: "Add", id, address: undefined, becomes })

/** Starts three voters that replace a member after 10 s. `lines` has the log about silences. */
const keeping = Effect.gen(function*() {
  const lines: Array<string> = []
  const logger = Logger.make(({ message }) => {
    const text = String(message).replaceAll(/[\d.]+ m?s\b/g, "T")
    if (/been silent|answers again/.test(text)) lines.push(text)
  })
  const cluster = yield* settled({ spares: 2, keepVoters: 3, replaceAfter: "10s" }).pipe(
    Effect.provideService(Logger.CurrentLoggers, new Set([logger])),
    Effect.provideService(References.MinimumLogLevel, "Info")
  )
  const leader = yield* leaderOf(cluster)
  const [follower = "", other = ""] = ["n1", "n2", "n3"].filter((id) => id !== leader)
  const kept = (id = leader) => Effect.map(cluster.node(id).status, ({ keptVoters }) => keptVoters)
  return { cluster, follower, kept, lines, other }
})

describe("a leader that keeps three voters", () => {
  it.effect("reports a spare that has caught up, and the spare is ready for clients", () =>
    Effect.gen(function*() {
      const { cluster, follower, kept, lines } = yield* keeping
      yield* add(cluster, "n4")
      yield* add(cluster, "n5", "Learner")
      assert.deepStrictEqual(yield* kept(), { count: 3, replaceAfterMs: 10_000, ready: ["n4"], silent: [] })
      assert.deepStrictEqual(yield* kept(follower), { count: 3, replaceAfterMs: 10_000 })
      assert.isUndefined(Readiness.firstFailure(Readiness.ready(yield* cluster.node("n4").status)))
      assert.deepStrictEqual(lines, [])
    }))

  it.effect("names the spare before it replaces a voter, and logs each step once", () =>
    Effect.gen(function*() {
      const { cluster, follower, kept, lines } = yield* keeping
      yield* add(cluster, "n4")
      yield* add(cluster, "n5")
      yield* cluster.crash(follower)
      yield* TestClock.adjust("6 seconds")
      const [silent] = (yield* kept())?.silent ?? []
      assert.deepInclude(silent, { id: follower, spare: "n4" })
      assert.closeTo(silent?.leftMs ?? 0, 4000, 200)
      yield* TestClock.adjust("6 seconds")
      assert.deepInclude(yield* kept(), { ready: ["n5"], silent: [] })
      assert.deepStrictEqual(lines, [
        `the voter ${follower} has been silent for T, and is replaced by n4 in T unless it answers`,
        `replaces the voter ${follower} by n4, because it has been silent for T`
      ])
    }))

  it.effect("says that no spare is ready, removes a dead one, and notes a voter's return", () =>
    Effect.gen(function*() {
      const { cluster, follower, kept, lines } = yield* keeping
      yield* add(cluster, "n4")
      yield* cluster.crash("n4")
      yield* TestClock.adjust("1 second")
      yield* cluster.crash(follower)
      yield* TestClock.adjust("15 seconds")
      assert.deepInclude(yield* kept(), { ready: [], silent: [{ id: follower, leftMs: 0 }] })
      yield* cluster.restart(follower)
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(lines.map((line) => line.replace(/: start a server .*/, "")), [
        "the learner n4 has been silent for T, and is removed in T unless it answers",
        `the voter ${follower} has been silent for T, and is due to be replaced in T, but no spare is ready`,
        "removes the learner n4, because it has been silent for T",
        `the voter ${follower} has been silent for T, and stays because no spare is ready`,
        `${follower} answers again, and stays a member`
      ])
    }))

  it.effect("logs nothing about a restart, or about an operator's replacement of an overdue voter", () =>
    Effect.gen(function*() {
      const { cluster, follower, lines, other } = yield* keeping
      yield* add(cluster, "n4", "Learner")
      yield* cluster.crash(other)
      yield* TestClock.adjust("1 second")
      yield* cluster.restart(other)
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(lines, [])
      yield* cluster.crash(follower)
      yield* TestClock.adjust("11 seconds")
      const before = [...lines]
      yield* change(cluster, { _tag: "Promote", id: "n4" }, { _tag: "Remove", id: follower })
      assert.deepStrictEqual(lines, before)
    }))
})
