import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../../../src/services/Machine.ts"
import * as HandlerEntries from "../../../../src/services/machine/encoding/HandlerEntries.ts"
import { OutcomeSums } from "../../../../src/services/machine/guards/OutcomeSums.ts"
import { commandIn } from "../../../../src/services/machine/interface/EntryCommand.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import type { TestCluster } from "../../../../src/testing/TestCluster.ts"
import { copyOf, sourceIn } from "../../../fixtures/replay.ts"
import { open, record, restored } from "../../../layers/recordedCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { alarms, assertAgreed, byNode, inCluster } from "../../node/comparedCluster.ts"
import { calling, Ledger, ledgerWith, type Live, procedures, withFee } from "./ledgers.ts"

const taxed = (cents: number) => cents * 2
const healthy = ledgerWith(calling())

const deposit = ({ client }: Pick<TestCluster, "client">) => healthy.on(client).propose({ _tag: "Deposit", cents: 100 })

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

it.live("the replay of the fixture handlers-1 refuses a program that computes another result", () =>
  Effect.gen(function*() {
    const directory = yield* restored(yield* sourceIn(yield* copyOf("handlers-1")))
    const refusalOf = (live: Live) =>
      Effect.map(Effect.flip(open(directory, () => live.layer)), ({ message }) => message)
    assert.match(yield* refusalOf(ledgerWith(calling(taxed))), /computes other results or events.*--accept-replay/)
    assert.match(yield* refusalOf(ledgerWith(withFee)), /sameHandlers: \["Deposit [^]*Machine\.amend/)
    const { client } = yield* open(directory, () => healthy.layer)
    assert.include(yield* healthy.on(client).read({ _tag: "Balance" }), { value: 300 })
  }).pipe(quietly))

describe("the replay of an archive", { tags: "slow" }, () => {
  const withTip = Machine.make("ledger", { ...procedures, commands: [...procedures.commands, Rpc.make("Tip")] })
  const added = { Tip: (state: number) => Result.succeed({ state }) }
  const releaseOf = (definition: typeof Ledger, booked: typeof taxed, told: typeof taxed) =>
    definition.implement({ state: Schema.Int, initial: 0 })({
      ...added,
      Deposit: (total, { cents }) => Result.succeed({ state: total + booked(cents), result: told(cents) }),
      Balance: Result.succeed
    })

  it.live("refuses another state, and another result beside a new procedure", () =>
    Effect.gen(function*() {
      const live = releaseOf(Ledger, Number, Number)
      const cluster = yield* record(() => live.layer)
      yield* live.on(cluster.client).read({ _tag: "Balance" })
      const backup = yield* cluster.backup
      yield* live.on(cluster.client).propose({ _tag: "Deposit", cents: 100 })
      const tagsInLog = () =>
        cluster.entries.map((entry) => HandlerEntries.decode(commandIn(entry) ?? new Uint8Array())?._tag).join()
      yield* Effect.repeat(Effect.sleep(50), { until: () => /Sums.*State/.test(tagsInLog()), times: 400 })
      const outcomeOf = Effect.fnUntraced(function*({ layer }: Live) {
        const opened = open(yield* restored(cluster.upTo(backup)), () => layer)
        return yield* Effect.match(opened, { onFailure: ({ message }) => message, onSuccess: () => "started" })
      })
      assert.match(yield* outcomeOf(releaseOf(Ledger, taxed, Number)), /computes another state.*--accept-replay/)
      assert.include(yield* outcomeOf(releaseOf(withTip as never, Number, taxed)), "computes other results")
      assert.strictEqual(yield* outcomeOf(releaseOf(withTip as never, Number, Number)), "started")
    }).pipe(quietly))
})

describe.each(["result", "event"])("the checksum of one %s", (kind) => {
  const Outcome = Schema.Union([
    Schema.TaggedStruct("Order", { note: Schema.optional(Schema.String) }),
    Schema.TaggedStruct("Report", { json: Schema.Unknown })
  ])
  const sumOf = (outcome: typeof Outcome.Type) => {
    const other = { _tag: "Order" } as const
    const machine = StateMachine.make({
      command: Schema.Int,
      result: Outcome,
      event: Outcome,
      query: Schema.Void,
      answer: Schema.Int,
      state: Schema.Int,
      initial: 0,
      apply: (state) => ({
        state,
        result: kind === "result" ? outcome : other,
        events: [kind === "event" ? outcome : other]
      }),
      respond: (state) => state
    })
    return Effect.gen(function*() {
      const { apply, nodeHooks } = yield* StateMachine.StateMachine
      nodeHooks?.onTitanLevel?.(firstLevel.guardedHandlers, 1)
      yield* apply([{ index: 2, term: 1, command: StateMachine.codec(Schema.Int).encode(1) }])
      return nodeHooks?.handlers?.outcomes.entry()
    }).pipe(Effect.provide(machine.layer))
  }

  it.effect("is the same for an undefined field as for an absent one", () =>
    Effect.gen(function*() {
      const absent = yield* sumOf({ _tag: "Order" })
      assert.deepStrictEqual(yield* sumOf({ _tag: "Order", note: undefined }), absent)
      assert.notDeepEqual(yield* sumOf({ _tag: "Order", note: "" }), absent)
    }))

  it.effect("doesn't depend on the order of keys in JSON", () =>
    Effect.gen(function*() {
      const sorted = yield* sumOf({ _tag: "Report", json: { a: 1, b: 2 } })
      assert.deepStrictEqual(yield* sumOf({ _tag: "Report", json: { b: 2, a: 1 } }), sorted)
      assert.notDeepEqual(yield* sumOf({ _tag: "Report", json: { a: 2, b: 1 } }), sorted)
    }))
})

describe("two servers' checksums of results and events", () => {
  const run = (sums: OutcomeSums, result: number, layout = "a") => {
    sums.begin(layout)
    sums.add(Uint8Array.of(result), layout.charCodeAt(0))
  }
  const entryOf = (sums: OutcomeSums) => HandlerEntries.decode(sums.entry()) as HandlerEntries.Sums

  it("are compared at the next checksum entry if a command was in flight", () => {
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
    const leader = new OutcomeSums()
    const follower = new OutcomeSums()
    run(leader, 1)
    run(follower, 2, "b")
    follower.apply(entryOf(leader), 5)
    assert.isEmpty(follower.hashed())
  })
})
