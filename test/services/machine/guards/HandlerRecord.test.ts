import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import {
  Configuration,
  KeyValueStore,
  Machine,
  RaftClient,
  RaftNode,
  StateMachine,
  StorageMemory,
  TransportMemory
} from "../../../../src/index.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import * as EditedHandlers from "../../../../src/services/node/recovery/EditedHandlers.ts"
import { IsPlanned } from "../../../../src/services/node/snapshots/FinalSnapshot.ts"
import { open, record, restored } from "../../../layers/recordedCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { inCluster } from "../../node/comparedCluster.ts"
import { serving } from "../../node/ledger.ts"
import { Ledger, ledgerWith, type Live, procedures, released, renamed, withFee } from "./ledgers.ts"

const simulated = (test: () => Effect.fn.Return<void, unknown>) => inCluster({ size: 1 }, test)

const pastedFrom = (message: unknown): Array<string> =>
  JSON.parse(/sameHandlers: (.*)/.exec(String(message))?.[1] ?? "")

describe.each([
  { alone: true, isPlanned: true },
  { alone: false, isPlanned: false }
])("a restarted machine (without the store: $alone, after a planned stop: $isPlanned)", ({ alone, isPlanned }) => {
  /** Its result starts a release on one disk, deposits, and returns the balance or the refusal. */
  const server = () => {
    const storage = StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" }) })
    return (machine: { readonly layer: Live["layer"] }, cents?: number) =>
      serving(
        storage,
        alone ? machine.layer : KeyValueStore.layerWithMachines({ ledger: machine }),
        (raft) =>
          Effect.gen(function*() {
            const ledger = yield* Ledger.client
            yield* Effect.sleep(2000)
            if (cents !== undefined) yield* ledger.Deposit({ cents })
            if (isPlanned) yield* raft.takeSnapshots
            return yield* ledger.Balance()
          }).pipe(
            Effect.provide(Layer.provide(Ledger.layerClient({ alone }), Layer.succeed(RaftClient.RaftClient, raft)))
          )
      ).pipe(Effect.provideService(IsPlanned, isPlanned), Effect.catch(({ message }) => Effect.succeed(message)))
  }

  it.effect(
    "refuses an edited handler, and then starts with the former release",
    simulated(function*() {
      const start = server()
      yield* start(ledgerWith(released), 100)
      const refusal = String(yield* start(ledgerWith(withFee)))
      assert.include(refusal, "the text of the handler Deposit has changed")
      assert.include(refusal, "Machine.amend(Live, { Deposit:")
      assert.strictEqual(yield* start(ledgerWith(released)), 100)
    })
  )

  it.effect(
    "accepts one edit with the printed sameHandlers, and can be rolled back",
    simulated(function*() {
      const start = server()
      yield* start(ledgerWith(released), 100)
      const sameHandlers = pastedFrom(yield* start(ledgerWith(renamed)))
      assert.strictEqual(yield* start(ledgerWith(renamed, { sameHandlers }), 1), 101)
      assert.isString(yield* start(ledgerWith(withFee, { sameHandlers })))
      assert.strictEqual(yield* start(ledgerWith(released)), 101)
    })
  )

  it.effect(
    "serves an unchanged client while it is amended, and after its old handler is deleted",
    simulated(function*() {
      const start = server()
      yield* start(ledgerWith(released), 100)
      assert.strictEqual(yield* start(Machine.amend(ledgerWith(released), { Deposit: withFee }), 100), 190)
      assert.include(String(yield* start(Machine.amend(ledgerWith(released), { Deposit: renamed }))), "version 2")
      if (!isPlanned) return
      assert.include(String(yield* start(ledgerWith(withFee))), "the option version")
      const second = ledgerWith(withFee, { version: 2 })
      assert.strictEqual(yield* start(second, 100), 280)
      const third = Machine.amend(second, { Deposit: (total) => Result.succeed({ state: total * 2, result: 0 }) })
      assert.strictEqual(yield* start(third, 0), 560)
      const Fourth = Machine.make("ledger", { ...procedures, version: 4, previous: Ledger })
      const fourth = Fourth.implement({ state: Schema.String, initial: "" })({
        Deposit: (text, { cents }) => Result.succeed({ state: `${text}${cents}`, result: 0 }),
        Balance: (text) => Result.succeed(Number(text))
      })
      assert.strictEqual(yield* start(Machine.upgrade(third, fourth, { state: String }), 7), 5607)
    })
  )

  it.effect(
    "accepts any edit on the data of titan dev",
    simulated(function*() {
      const start = server()
      yield* start(ledgerWith(released), 100)
      assert.strictEqual(
        yield* Effect.provideService(start(ledgerWith(renamed)), EditedHandlers.AreRefused, false),
        100
      )
    })
  )
})

it.effect(
  "a handler that has overflowed the stack is replaced with sameHandlers",
  simulated(function*() {
    const storage = StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" }) })
    const count = (n: number): number => n === 0 ? 0 : 1 + count(n - 1)
    const deep = ledgerWith((total, { cents }) => Result.succeed({ state: total + count(cents), result: 0 }))
    yield* Effect.exit(serving(storage, deep.layer, (raft) => deep.on(raft).propose({ _tag: "Deposit", cents: 1e7 })))
    const balanceWith = (live: Live) => serving(storage, live.layer, (raft) => live.on(raft).read({ _tag: "Balance" }))
    const sameHandlers = pastedFrom((yield* Effect.flip(balanceWith(ledgerWith(released)))).message)
    assert.include(yield* balanceWith(ledgerWith(released, { sameHandlers })), { value: 1e7 })
  })
)

const counter = { command: Schema.Int, state: Schema.Int, initial: 0 }
const untyped = { ...counter, result: Schema.Void, query: Schema.Void, answer: Schema.Void, respond: () => {} }

const otherForms = {
  "StateMachine.reducer": (isEdited: boolean, sameHandlers: Array<string>) =>
    StateMachine.reducer({ ...counter, sameHandlers, apply: isEdited ? (a, b) => b + a : (a, b) => a + b }),
  "StateMachine.make": (isEdited: boolean, sameHandlers: Array<string>) =>
    StateMachine.make({
      ...untyped,
      sameHandlers,
      apply: isEdited
        ? (a, b) => ({ state: b + a, result: undefined })
        : (a, b) => ({ state: a + b, result: undefined })
    }),
  "a plain object": (isEdited: boolean, sameHandlers: Array<string>) =>
    PlainMachine.reducerOf({
      initial: [],
      sameHandlers,
      apply: isEdited ? (all: Array<number>) => all.push(1) : (list: Array<number>) => list.push(1)
    })
}

it.effect.each(Object.entries(otherForms))(
  "%s refuses an edited apply until sameHandlers names it",
  ([, release]) =>
    simulated(function*() {
      const storage = StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" }) })
      const add = (machine: Pick<StateMachine.Machine<number, number, unknown, void, unknown>, "layer" | "on">) =>
        serving(storage, machine.layer, (raft) => machine.on(raft).propose(1))
      yield* add(release(false, []) as never)
      const { message } = yield* Effect.flip(add(release(true, []) as never))
      assert.match(message, /the handler apply has changed[^]*upgrade\(Live, .*version: 2/)
      yield* add(release(true, pastedFrom(message)) as never)
    })()
)

it.effect(
  "a leader refuses the first command while a member has other handlers, and stops no server",
  simulated(function*() {
    const network = TransportMemory.makeNetwork({ seed: 1 })
    const start = Effect.fnUntraced(function*(id: string, { layer }: Live) {
      const storage = StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "test", nodeId: id }) })
      const node = RaftNode.layer({ configuration: Configuration.ofVoters(["n1", "n2"]) })
      const built = Layer.build(Layer.provide(node, [storage, TransportMemory.layer({ network, id }), layer]))
      return Context.get(yield* built, RaftNode.RaftNode)
    })
    yield* Effect.scoped(Effect.gen(function*() {
      const live = ledgerWith(released)
      const nodes = [yield* start("n1", live), yield* start("n2", ledgerWith(renamed))]
      yield* Effect.sleep(5000)
      const deposit = (node: RaftNode.Service) => Effect.flip(live.on(node).propose({ _tag: "Deposit", cents: 1 }))
      const messages = (yield* Effect.forEach(nodes, deposit)).map(({ message }) => message)
      assert.match(messages.join(), /not applied: the leader has other handlers for version 1 of the machine than n/)
    }))
  })
)

it.live("the replay of an archive refuses an edited handler, and suggests both sameHandlers and amend", () =>
  Effect.gen(function*() {
    const live = ledgerWith(released)
    const cluster = yield* record(() => live.layer)
    yield* live.on(cluster.client).read({ _tag: "Balance" })
    const backup = yield* cluster.backup
    yield* live.on(cluster.client).propose({ _tag: "Deposit", cents: 100 })
    const { message } = yield* Effect.flip(open(yield* restored(cluster.upTo(backup)), () => ledgerWith(withFee).layer))
    assert.match(message, /sameHandlers: \["Deposit [^]*Machine\.amend/)
  }).pipe(quietly))

it("amend refuses a name that is no procedure", () => {
  assert.throws(() => Machine.amend(ledgerWith(released), { Deposits: withFee } as never), "Deposit")
})
