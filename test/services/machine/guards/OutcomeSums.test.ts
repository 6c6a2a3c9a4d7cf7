import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HandlerEntries from "../../../../src/services/machine/encoding/HandlerEntries.ts"
import { OutcomeSums } from "../../../../src/services/machine/guards/OutcomeSums.ts"
import type { TestCluster } from "../../../../src/testing/TestCluster.ts"
import { copyOf, sourceIn } from "../../../fixtures/replay.ts"
import { open, restored } from "../../../layers/recordedCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { alarms, assertAgreed, byNode, inCluster } from "../../node/comparedCluster.ts"
import { calling, ledgerWith, type Live, withFee } from "./ledgers.ts"

const taxed = (cents: number) => cents * 2
const healthy = ledgerWith(calling())

const deposit = ({ client }: Pick<TestCluster["Service"], "client">) =>
  healthy.on(client).propose({ _tag: "Deposit", cents: 100 })

describe("a server that computes another event from the same state", () => {
  const stateMachine = byNode((id) => (id === "n2" ? ledgerWith(calling(undefined, taxed)) : healthy).layer)

  it.effect.each(["n1", "n2"])(
    "is outvoted while %s leads",
    (to) =>
      inCluster({ stateMachine }, function*(cluster, { leader }) {
        if (leader !== to) yield* cluster.node(leader).transferLeadership(to)
        yield* deposit(cluster)
        yield* Effect.sleep(4000)
        assert.deepStrictEqual(yield* alarms(cluster), ["n2 diverged: state machine"])
      })()
  )
})

it.effect(
  "healthy servers agree through a restart, and an idle machine writes nothing",
  inCluster({ stateMachine: healthy.layer }, function*(cluster, { odd }) {
    const lastIndex = Effect.map(cluster.statuses, (all) => Math.max(...all.map(({ lastLogIndex }) => lastLogIndex)))
    yield* deposit(cluster)
    yield* cluster.node(odd).takeSnapshot
    yield* Effect.andThen(cluster.crash(odd), cluster.restart(odd))
    yield* Effect.andThen(deposit(cluster), Effect.sleep(4000))
    yield* assertAgreed(cluster)
    const before = yield* lastIndex
    yield* Effect.sleep(20_000)
    assert.strictEqual(yield* lastIndex, before)
  })
)

it.live("the replay of the archive in handlers-1 refuses a program that computes another result", () =>
  Effect.gen(function*() {
    const directory = yield* restored(yield* sourceIn(yield* copyOf("handlers-1")))
    const refusalOf = (live: Live) =>
      Effect.map(Effect.flip(open(directory, () => live.layer)), ({ message }) => message)
    assert.match(yield* refusalOf(ledgerWith(calling(taxed))), /computes other results or events.*--accept-replay/)
    assert.match(yield* refusalOf(ledgerWith(withFee)), /sameHandlers: \["Deposit [^]*Machine\.amend/)
    const { client } = yield* open(directory, () => healthy.layer)
    assert.include(yield* healthy.on(client).read({ _tag: "Balance" }), { value: 300 })
  }).pipe(quietly))

describe("the sums of two servers", () => {
  const run = (sums: OutcomeSums, result: number, layout = "a") => {
    sums.begin(layout)
    sums.add(Uint8Array.of(result))
  }
  const entryOf = (sums: OutcomeSums) => HandlerEntries.decode(sums.entry()) as HandlerEntries.Sums

  it("are compared by the next entry if a command was under way", () => {
    const both = [new OutcomeSums(), new OutcomeSums()] as const
    for (const sums of both) run(sums, 1)
    const early = entryOf(both[0])
    both.forEach((sums, i) => run(sums, i))
    for (const sums of both) sums.apply(early, 5)
    const late = entryOf(both[0])
    for (const sums of both) for (const entry of [early, late]) sums.apply(entry, 6)
    assert.deepStrictEqual(both.map(({ differsAt, isDue }) => [differsAt, isDue]), [[undefined, false], [6, false]])
  })

  it("are not compared if their schemas differ", () => {
    const [leader, follower] = [new OutcomeSums(), new OutcomeSums()]
    run(leader, 1)
    run(follower, 2, "b")
    follower.apply(entryOf(leader), 5)
    assert.isEmpty(follower.hashed())
  })
})
