import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Path from "node:path"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { firstFailure, ready } from "../../../../src/services/status/Readiness.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { Fees, withFees } from "../../../fixtures/unfit.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"
import { leaderOf, settled } from "../../cluster.ts"
import { assertAgreed, compared, inCluster, settings } from "../../node/comparedCluster.ts"

const unaudited = Layer.effect(StateMachine, Effect.map(StateMachine, (machine) => ({ ...machine, audit: () => {} })))

const options = {
  stateMachine: Layer.fresh(Layer.provide(unaudited, Fees.layer)),
  settings: { ...settings, snapshotEntries: 10, logTailEntriesMax: 2, logEntriesMax: 30 }
}

const fraction = { problem: `Expected an integer at ["cents"]`, isStorable: true }

describe("a state that its schema refuses", () => {
  it.effect(
    "reaches a follower, is compared, and is reported until it is corrected",
    inCluster(options, function*(cluster, { odd }) {
      const fees = Fees.on(cluster.client)
      yield* cluster.crash(odd)
      for (let i = 0; i < 40; i++) yield* fees.propose(i === 0 ? 150 : 100)
      yield* cluster.restart(odd)
      yield* compared
      yield* fees.propose(0)
      yield* compared
      assert.strictEqual(yield* Fees.on(cluster.node(odd)).read(undefined, { consistency: "follower" }), 121.5)
      yield* assertAgreed(cluster)
      for (const { unfitStates } of yield* cluster.statuses) assert.deepStrictEqual(unfitStates, [fraction])
      yield* fees.propose(-2)
      yield* compared
      for (const { unfitStates } of yield* cluster.statuses) assert.deepStrictEqual(unfitStates, [])
    })
  )

  it.effect(
    "makes the leader unready once the log is full, if no snapshot can hold it",
    inCluster(options, function*(cluster, { leader }) {
      const node = cluster.node(leader)
      for (let i = 0; i < 8; i++) yield* Fees.on(node).propose(-1)
      yield* compared
      const problem = `Error: no snapshot can hold a function; the value is at ["cents"]`
      assert.deepStrictEqual((yield* node.status).unfitStates, [{ problem, isStorable: false }])
      assert.isUndefined(firstFailure(ready(yield* node.status)))
      for (let i = 0; i < 20; i++) yield* Effect.ignore(Fees.on(node).propose(-1))
      assert.include(firstFailure(ready(yield* node.status)), "its log is full and its snapshots fail")
    })
  )

  it.effect(
    "names the value and the way out when it refuses writes, and that way works",
    inCluster(options, function*(cluster, { leader }) {
      const fees = Fees.on(cluster.client)
      yield* fees.propose(-1)
      const refused = yield* Effect.flip(Effect.forever(Fees.on(cluster.node(leader)).propose(-1)))
      assert.strictEqual(refused._tag, "Overloaded")
      yield* compared
      const errors = [yield* Effect.flip(fees.propose(-2)), yield* Effect.flip(cluster.node(leader).openSession)]
      for (const { _tag, message } of errors) {
        assert.strictEqual(_tag, "Overloaded")
        assert.match(message, /^not applied: the log is full.*function.*\["cents"\].*higher --log-entries-max/)
      }
      const limited = cluster.node(leader).ownedBy?.("team") ?? assert.fail("no ownedBy")
      assert.notInclude((yield* Effect.flip(limited.openSession)).message, "cents")

      for (const id of cluster.ids) {
        yield* cluster.restartWith(id, { settings: { ...options.settings, logEntriesMax: 60 } })
        yield* compared
      }
      yield* fees.propose(-2)
      yield* compared
      for (const id of cluster.ids) yield* cluster.node(id).takeSnapshot
      for (const id of cluster.ids) yield* cluster.restartWith(id, {})
      for (let i = 0; i < 100; i++) yield* fees.propose(100)
      assert.strictEqual(yield* fees.read(), 300)
    })
  )

  it.effect("is logged with the name of its machine", () => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      const cluster = yield* settled({ stateMachine: KeyValueStore.layerWithMachines({ fees: options.stateMachine }) })
      const node = cluster.node(yield* leaderOf(cluster))
      yield* whileTimePasses(Fees.on(node, "fees").propose(150))
      yield* whileTimePasses(node.takeSnapshot)
      assert.include(lines.find((line) => line.includes("does not fit")), "machine=fees")
    }).pipe(Effect.provide(Logger.layer([Logger.map(Logger.formatLogFmt, (line) => lines.push(line))])))
  })

  it.live("is read from unfit-2, and reported from the start", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/unfit-2")))
      const server = yield* Effect.acquireRelease(start(directory, withFees), ({ stop }) => stop)
      assert.strictEqual(yield* Fees.on(yield* clientOf(() => server), "fees").read(), 4.5)
      assert.deepStrictEqual((yield* server.node.status).unfitStates, [{ machine: "fees", ...fraction }])
    }).pipe(Effect.scoped, quietly))
})
