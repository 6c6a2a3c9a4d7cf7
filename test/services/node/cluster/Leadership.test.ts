/**
 * Tests work that only the leader does.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as TestClock from "effect/testing/TestClock"
import type { NodeId } from "../../../../src/domain/NodeId.ts"
import { Leadership } from "../../../../src/services/node/cluster/Leadership.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { PureCluster } from "../../../domain/PureCluster.ts"
import { type Cluster, during, leaderOf, on, settled } from "../../cluster.ts"
import { bytes, journal, text } from "../../journal.ts"

/** Makes every node record when its work begins and ends. `cleanUp` runs before the end. */
const working = Effect.fnUntraced(function*(cluster: Cluster, cleanUp: Effect.Effect<void> = Effect.void) {
  const lines: Array<string> = []
  const termOf = new Map<NodeId, number>()
  for (const id of cluster.ids) {
    const work = cluster.node(id).whileLeading((term) =>
      Effect.sync(() => {
        lines.push(`${id} begins`)
        termOf.set(id, term)
      }).pipe(
        Effect.andThen(Effect.never),
        Effect.onInterrupt(() => Effect.andThen(cleanUp, Effect.sync(() => void lines.push(`${id} ends`))))
      )
    )
    yield* Effect.forkScoped(work, { startImmediately: true })
  }
  return { lines, termOf }
})

describe("work that only the leader does", () => {
  it.effect("begins on the node that leads, with its term, and ends when another one leads", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const { lines, termOf } = yield* working(cluster)
      const first = yield* leaderOf(cluster)
      assert.deepStrictEqual(lines, [`${first} begins`])
      yield* cluster.isolate(first)
      yield* TestClock.adjust("1 second")
      const second = yield* leaderOf(cluster)
      assert.sameMembers(lines, [`${first} begins`, `${first} ends`, `${second} begins`])
      assert.isAbove(termOf.get(second) ?? 0, termOf.get(first) ?? 0)
      assert.strictEqual(termOf.get(second), (yield* cluster.node(second).status).term)
    }))

  it.effect("begins when everything that earlier leaders committed is applied", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const first = yield* leaderOf(cluster)
      const asked = yield* Effect.forkChild(on(cluster, first).propose("kept"), { startImmediately: true })
      const seen: Array<unknown> = []
      for (const id of cluster.ids.filter((other) => other !== first)) {
        const look = cluster.node(id).whileLeading(() =>
          Effect.map(on(cluster, id).readStale(), ({ answer }) => seen.push(answer))
        )
        yield* Effect.forkScoped(look, { startImmediately: true })
      }
      // The others do not know yet that it is committed.
      while (asked.pollUnsafe() === undefined) yield* TestClock.adjust(1)
      yield* cluster.crash(first)
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(seen, [["kept"]])
    }))

  it.effect("has ended and cleaned up before it begins again on the same node", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const mayEnd = yield* Deferred.make<void>()
      const { lines } = yield* working(cluster, Deferred.await(mayEnd))
      const first = yield* leaderOf(cluster)
      const second = cluster.ids.find((id) => id !== first) ?? first
      yield* during(cluster.node(first).transferLeadership(second), 1000)
      yield* during(cluster.node(second).transferLeadership(first), 1000)
      assert.strictEqual(yield* leaderOf(cluster), first)
      assert.deepStrictEqual(lines, [`${first} begins`, `${second} begins`])
      yield* Deferred.succeed(mayEnd, undefined)
      yield* TestClock.adjust(0)
      assert.sameMembers(lines.slice(2), [`${second} ends`, `${first} ends`, `${first} begins`])
      assert.isBelow(lines.indexOf(`${first} ends`), lines.lastIndexOf(`${first} begins`))
    }))

  it.effect("ends when the node crashes", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ size: 1 })
      const { lines } = yield* working(cluster)
      yield* cluster.crash("n1")
      yield* TestClock.adjust(0)
      assert.deepStrictEqual(lines, ["n1 begins", "n1 ends"])
    }))

  it.effect("does not begin again if the node stopped in the middle of a turn", () =>
    Effect.gen(function*() {
      const cluster = new PureCluster({ voters: ["n1"] })
      cluster.timeout("n1")
      const leadership = new Leadership()
      const terms: Array<number> = []
      yield* Effect.forkScoped(leadership.whileLeading((term) => Effect.sync(() => terms.push(term))), {
        startImmediately: true
      })
      for (const isStopped of [false, true]) {
        if (isStopped) leadership.close()
        leadership.observe(cluster.state("n1"))
        yield* TestClock.adjust(0)
        assert.deepStrictEqual(terms, [1])
      }
    }))

  it.effect("ends the wait when it fails", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const exit = yield* during(
        Effect.exit(cluster.node(leader).whileLeading(() => Effect.fail("no such table"))),
        100
      )
      assert.deepStrictEqual(exit._tag === "Success" ? exit.success : exit, Exit.fail("no such table"))
    }))
})

describe("the work of a state machine on the leader", () => {
  it.effect("runs on one server at a time, with access to the log and to a monotonic clock", () =>
    Effect.gen(function*() {
      let running = 0
      const cluster = yield* settled({
        stateMachine: journal({
          whileLeading: ({ now, propose }) =>
            Effect.gen(function*() {
              running++
              const startMs = now()
              yield* Effect.sleep(100)
              yield* Effect.orDie(propose(bytes(`after ${Math.round(now() - startMs)} ms`)))
              return yield* Effect.never
            }).pipe(Effect.ensuring(Effect.sync(() => running--)))
        })
      })
      const first = yield* leaderOf(cluster)
      assert.strictEqual(running, 1)
      yield* cluster.isolate(first)
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(running, 1)
      const second = yield* leaderOf(cluster)
      assert.notStrictEqual(second, first)
      const texts = text(yield* whileTimePasses(cluster.node(second).read(bytes(""))))
      assert.strictEqual(texts, "after 100 ms after 100 ms")
    }))

  it.effect("starts again after a defect, while the node goes on", () =>
    Effect.gen(function*() {
      let started = 0
      const cluster = yield* settled({
        size: 1,
        stateMachine: journal({
          whileLeading: () => Effect.suspend(() => ++started === 1 ? Effect.die(new Error("a bug")) : Effect.never)
        })
      })
      yield* TestClock.adjust("1 second")
      assert.strictEqual(started, 2)
      assert.strictEqual(text(yield* whileTimePasses(cluster.client.propose(bytes("a")))), "1")
      assert.include((yield* cluster.takeViolation)?.message, "a bug", "a test reports the defect")
    }))
})
