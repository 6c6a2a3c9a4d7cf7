/** Tests whole nodes with slow and hung disks (rules L12, L13). */
import { assert, describe, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { replacementProblem } from "../../../../src/cli/cluster/Replace.ts"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { type ClusterAnswers, failuresTolerated } from "../../../../src/server/health/ClusterHealth.ts"
import { judge } from "../../../../src/server/health/Judge.ts"
import * as Metrics from "../../../../src/server/metrics/Metrics.ts"
import { DiskMonitor } from "../../../../src/services/node/stalls/DiskMonitor.ts"
import { PendingRequests } from "../../../../src/services/node/waiting/PendingRequests.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import { report } from "../../../../src/services/status/ServerStatus.ts"
import { node } from "../../../domain/Given.ts"
import { type Cluster, during, leaderOf, on, others, settled } from "../../cluster.ts"
import { Register } from "../../register.ts"

const never = 1e9

const slowOnly = (cluster: Cluster, ids: ReadonlyArray<string>, ms: number): void => {
  for (const [id, disk] of cluster.disks) disk.syncDelayMs = ids.includes(id) ? ms : 0
}

/** Writes until the test ends, and collects the results. */
const writing = Effect.fnUntraced(function*(cluster: Cluster) {
  const results: Array<unknown> = []
  const write = Effect.match(Register.on(cluster.client).propose("a"), {
    onFailure: (error) => results.push(error),
    onSuccess: (length) => results.push(length)
  })
  yield* Effect.forkChild(Effect.forever(Effect.delay(write, 100)))
  return results
})

const survey = Effect.fnUntraced(function*(cluster: Cluster): Effect.fn.Return<ClusterAnswers> {
  const own = yield* Effect.forEach(cluster.ids, (id) => cluster.node(id).status)
  const statuses = own.map((status) => report(status, () => undefined))
  return {
    leader: statuses.find(({ role }) => role === "Leader"),
    servers: statuses.map((status) => ({ id: status.id, url: undefined, member: "voter", answer: { status } }))
  }
})

describe("a leader with a slow disk", () => {
  it.effect.each([20, 300, never])(
    "hands over once, and each write is applied once: %d ms",
    (ms) =>
      Effect.gen(function*() {
        const cluster = yield* settled()
        const slow = yield* leaderOf(cluster)
        const { term } = yield* cluster.node(slow).status
        const results = yield* writing(cluster)
        yield* TestClock.adjust(500)
        slowOnly(cluster, [slow], ms)
        yield* TestClock.adjust(3000)
        const next = yield* leaderOf(cluster)
        assert.notStrictEqual(next, slow)
        const before = results.length
        yield* TestClock.adjust(3000)
        assert.isAtLeast(results.length - before, 27)
        assert.deepStrictEqual(results, results.map((_, i) => i + 1))
        assert.strictEqual((yield* cluster.node(next).status).term, term + 1)
      })
  )

  it.effect.each(["by itself", "before a stop"])(
    "hands over with a full table of requests: %s",
    (when) =>
      Effect.gen(function*() {
        const isFull = vi.spyOn(PendingRequests.prototype, "isFull", "get")
        isFull.mockImplementation(function(this: PendingRequests) {
          return this.size >= 4
        })
        onTestFinished(() => isFull.mockRestore())
        const cluster = yield* settled()
        const slow = yield* leaderOf(cluster)
        const { term } = yield* cluster.node(slow).status
        slowOnly(cluster, [slow], 300)
        // Each write of the disk frees a place, which its caller takes again at once.
        const write = on(cluster, slow).propose("a")
        for (let i = 0; i < 4; i++) yield* Effect.forkChild(Effect.ignore(Effect.delay(Effect.forever(write), 70 * i)))
        yield* TestClock.adjust(1000)
        assert.strictEqual((yield* Effect.flip(write))._tag, "Overloaded")
        if (when === "by itself") yield* TestClock.adjust(3000)
        else yield* during(cluster.node(slow).handOver, 900)
        const next = yield* leaderOf(cluster)
        assert.notStrictEqual(next, slow)
        assert.strictEqual((yield* cluster.node(next).status).term, term + 1)
      })
  )

  it.effect("hands over ever more rarely if every leader's disk becomes slow", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const { term } = yield* cluster.node("n1").status
      yield* writing(cluster)
      for (let second = 0; second < 30; second++) {
        slowOnly(cluster, [(yield* cluster.leader) ?? ""], 300)
        yield* TestClock.adjust(1000)
      }
      assert.isAtMost((yield* cluster.node("n1").status).term - term, 6)
    }))
})

it("a pause of the process does not count as a hang of its disk", () => {
  const state = node({})
  let warnings = 0
  const run = (): void => void warnings++
  const monitor = new DiskMonitor({ writingSinceMs: () => 0, hasRoom: () => true, run })
  monitor.observe(state, 0)
  monitor.observe(state, 15_000)
  assert.deepStrictEqual([monitor.hungMs(state, 15_000), warnings], [undefined, 0])
  for (let nowMs = 15_100; nowMs <= 17_000; nowMs += 100) monitor.observe(state, nowMs)
  assert.deepStrictEqual([monitor.hungMs(state, 17_000), warnings], [2000, 1])
})

describe("a follower with a hung disk", () => {
  it.effect("counts in neither the status nor the metric, and says why", () => {
    const lines: Array<string> = []
    const logger = Logger.make(({ message }) => void lines.push(String(message)))
    return Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const [hung = ""] = others(cluster, leader)
      slowOnly(cluster, [hung], 7000)
      yield* during(on(cluster, leader).propose("a"), 6000)
      const answers = yield* survey(cluster)
      assert.strictEqual(failuresTolerated(answers), 0)
      const [first, second] = judge(answers)
      assert.strictEqual(first?.text, `${hung} has kept entries waiting for 6 s; one more failure stops writes`)
      assert.include(second?.text, "its disk has not finished a write")
      const metrics = yield* Effect.provideService(Metrics.text(), RaftNode, cluster.node(leader))
      assert.include(metrics, "\ntitan_raft_failures_tolerated 0\n")
      assert.lengthOf(lines.filter((line) => line.startsWith("the disk has not finished")), 2)
      slowOnly(cluster, [], 0)
      yield* TestClock.adjust(1500)
      assert.strictEqual(failuresTolerated(yield* survey(cluster)), 1)
    }).pipe(Effect.provide(Logger.layer([logger])))
  })

  it.effect("can be replaced by a server that already votes, unlike a healthy one", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const [hung = "", healthy = ""] = others(cluster, leader)
      slowOnly(cluster, [hung], never)
      yield* during(on(cluster, leader).propose("a"), 2100)
      const status = report(yield* cluster.node(leader).status, () => undefined)
      const successor = { id: leader, address: undefined }
      assert.isUndefined(replacementProblem(status, hung, successor))
      assert.include(replacementProblem(status, healthy, successor), "would only remove")
    }))

  it.effect("sends subscribers to another server", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: KeyValueStore.layer })
      const leader = yield* leaderOf(cluster)
      const [hung = ""] = others(cluster, leader)
      slowOnly(cluster, [hung], never)
      yield* during(cluster.node(leader).openSession, 2100)
      const error = yield* Effect.flip(Stream.runDrain(cluster.node(hung).subscribe(new Uint8Array())))
      assert.strictEqual(error.reason, "Unavailable")
    }))

  it.effect("is no reason to recover the cluster, even with a second one", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      slowOnly(cluster, others(cluster, yield* leaderOf(cluster)), never)
      yield* writing(cluster)
      yield* TestClock.adjust(6000)
      const answers = yield* survey(cluster)
      assert.strictEqual(failuresTolerated(answers), -1)
      assert.deepStrictEqual(judge(answers).map(({ name }) => name), ["commitsStalled", "notStoring"])
    }))
})
