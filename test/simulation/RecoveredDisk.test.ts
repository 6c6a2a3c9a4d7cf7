/**
 * One server of a simulated cluster is recovered after the others were lost. It keeps its state,
 * for a state machine whose commands depend on the indices of earlier ones.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as StorageMemory from "../../src/layers/storage/StorageMemory.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { randomBelow } from "../domain/Given.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { recoverDisk } from "./RecoveredDisk.ts"

/** Accepts a command only if it names the index of the last accepted one. */
const Chain = StateMachine.make({
  command: Schema.Int,
  result: Schema.Int,
  query: Schema.Void,
  answer: Schema.Array(Schema.Int),
  state: Schema.Array(Schema.Int),
  initial: [],
  apply: (chain, after, { index }) =>
    after === (chain.at(-1) ?? 0) ? { state: [...chain, index], result: index } : { state: chain, result: 0 },
  respond: (chain) => chain
})

type Below = (max: number) => number

/** Appends to the chain, while servers crash and return. Returns the last accepted index. */
const append = Effect.fnUntraced(function*(cluster: TestCluster.TestCluster, below: Below, from: number) {
  const chain = Chain.on(cluster.client)
  let last = from
  for (let left = 5 + below(20); left > 0; left--) {
    const id = cluster.ids[below(cluster.ids.length)] ?? "n1"
    const crashes = cluster.ids.length > 2 && below(5) === 0
    if (crashes) yield* cluster.crash(id)
    if (below(4) === 0) assert.strictEqual(yield* TestCluster.whileTimePasses(chain.propose(last + 1)), 0)
    else last = yield* TestCluster.whileTimePasses(chain.propose(last))
    if (crashes) yield* cluster.restart(id)
  }
  return last
})

/** Recovers one server of a cluster that has run for a while, and lets it continue. */
const recovered = Effect.fnUntraced(function*(seed: number) {
  const below = randomBelow(seed)
  const movesTo = 10_000
  const options = { stateMachine: Chain.layer, seed }
  const old = yield* TestCluster.make({ ...options, size: 3 })
  const last = yield* append(old, below, 0)
  yield* TestClock.adjust("3 seconds")
  const before = yield* TestCluster.whileTimePasses(Chain.on(old.client).read())
  for (const id of old.ids) yield* old.crash(id)
  const from = old.disks.get("n1") ?? assert.fail("no disk")
  const disk = yield* recoverDisk(from, { clusterId: "test", movesTo })

  const storage: TestCluster.Options["storage"] = (id, memory) => id === "n1" ? StorageMemory.layer({ disk }) : memory
  const alone = yield* TestCluster.make({ ...options, size: 1, spares: 1, storage })
  assert.deepStrictEqual(yield* TestCluster.whileTimePasses(Chain.on(alone.client).read()), before)
  assert.strictEqual(disk.durable().prev.index, movesTo)
  const next = yield* TestCluster.whileTimePasses(Chain.on(alone.client).propose(last))
  assert.isAbove(next, movesTo)
  yield* alone.crash("n1")
  yield* alone.restart("n1")
  const end = yield* append(alone, below, next)
  // A new server gets all of it.
  const change = { _tag: "Add", id: "n2", address: undefined, becomes: "Voter" } as const
  yield* TestCluster.whileTimePasses(alone.node("n1").reconfigure([change]))
  yield* TestClock.adjust("3 seconds")
  const stale = yield* TestCluster.whileTimePasses(Chain.on(alone.node("n2")).readStale(undefined))
  assert.deepStrictEqual(stale.answer.slice(0, before.length), before)
  assert.strictEqual(stale.answer.at(-1), end)
})

describe("the recovered disk of a simulated server", () => {
  it.effect("has the state of its old cluster, and continues at higher indices", () =>
    Effect.gen(function*() {
      for (let seed = 1; seed <= 8; seed++) {
        yield* Effect.scoped(recovered(seed)).pipe(
          Effect.catchDefect((defect) => Effect.die(new Error(`seed ${seed}: ${String(defect)}`, { cause: defect })))
        )
      }
    }).pipe(quietly), { tags: "slow" })
})
