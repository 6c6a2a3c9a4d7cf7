/** Deploys additions without `levels`, and checks which commands a leader takes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Log from "../../../../src/domain/Log.ts"
import type { LeaderState } from "../../../../src/domain/NodeState.ts"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { encode } from "../../../../src/services/machine/encoding/NamedRequests.ts"
import { SchemaDeclarations } from "../../../../src/services/node/own-entries/SchemaDeclarations.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leading } from "../../../domain/Changes.ts"
import { clusterOf, Counter, counter, named } from "../../named-machines/deployments.ts"

type Release = typeof Counter
type Program = Layer.Layer<StateMachine.StateMachine>

const second = counter(named)
const third = counter(Schema.Struct({ ...named.fields, note: Schema.optionalKey(Schema.String) }))
const all = ["n1", "n2", "n3"]
const by = { by: "Ann" }

const wrapped = ({ layer }: Release): Program =>
  Layer.effect(
    StateMachine.StateMachine,
    Effect.map(StateMachine.StateMachine, (machine): StateMachine.StateMachine["Service"] => ({
      ...machine,
      apply: (commands) => machine.apply(commands)
    }))
  ).pipe(Layer.provide(layer))

const places: ReadonlyArray<readonly [string, (release: Release) => Program, string?]> = [
  ["alone", ({ layer }) => layer],
  ["in a wrapper", wrapped],
  ["beside the store", (orders) => KeyValueStore.layerWithMachines({ orders }), "orders"]
]

for (const [place, programOf, name] of places) {
  const running = Effect.fnUntraced(function*(first: Release) {
    const { cluster, restart } = yield* clusterOf(programOf(first))
    const lead = (id: string) =>
      Effect.andThen(whileTimePasses(cluster.client.transferLeadership(id)), TestClock.adjust(300))
    const deploy = Effect.fnUntraced(function*(ids: ReadonlyArray<string>, release: Release, leader = "n1") {
      assert.deepStrictEqual(yield* restart(ids, programOf(release)), ids.map(() => "it started"))
      yield* lead(leader)
    })
    /** Adds 1, and returns the total or the refusal. */
    const add = (more: object = {}, release = third) =>
      whileTimePasses(Effect.match(release.on(cluster.client, name).propose({ add: 1, ...more }), {
        onSuccess: String,
        onFailure: ({ message }) => message
      }))
    assert.strictEqual(yield* add(), "1")
    return { cluster, deploy, lead, add }
  })

  describe(`a new field of a machine ${place}`, () => {
    it.effect("is refused until every member knows it, and then needs only a majority", () =>
      Effect.gen(function*() {
        const { add, cluster, deploy, lead } = yield* running(Counter)
        yield* deploy(["n1"], second)
        assert.match(yield* add(by), /^not applied: .*command\.by .*upgrade n2 n3\./)
        assert.strictEqual(yield* add(), "2")
        // A later program would know the field, so the log must not have the refused command.
        const stored = cluster.disks.get("n1")?.durable().entries ?? assert.fail("no disk")
        assert.isFalse(stored.some(({ payload }) => "bytes" in payload && Buffer.from(payload.bytes).includes("Ann")))
        yield* lead("n2")
        assert.match(yield* add(by), /^not applied: (the leader does not know command\.by|.*upgrade n2\.)/)
        yield* deploy(["n2", "n3"], second)
        assert.strictEqual(yield* add(by), "3")
        yield* cluster.crash("n1")
        assert.strictEqual(yield* add(by), "4")
      }))

    it.effect("waits for a member that is away, so that it can return with its old program", () =>
      Effect.gen(function*() {
        const { add, cluster, deploy } = yield* running(Counter)
        yield* deploy(all, second)
        assert.strictEqual(yield* add(), "2")
        yield* whileTimePasses(cluster.client.takeSnapshots)
        yield* deploy(["n1"], third)
        yield* cluster.crash("n3")
        assert.match(yield* add(by), /command\.by .*connect n3/)
        yield* deploy(["n3"], Counter, "n3")
        assert.strictEqual(yield* add(), "3")
      }))

    it.effect("does not bring the field of a third release with it", () =>
      Effect.gen(function*() {
        const { add, cluster, deploy } = yield* running(Counter)
        yield* deploy(["n3"], second)
        yield* deploy(["n1", "n2"], third)
        assert.strictEqual(yield* add(by), "2")
        yield* cluster.crash("n3")
        yield* deploy([], third, "n2")
        assert.match(yield* add({ note: "x" }), /command\.note .*connect n3/)
        assert.strictEqual(yield* add(by), "3")
      }))

    it.effect("is refused again while a member lacks it", () =>
      Effect.gen(function*() {
        const { add, deploy } = yield* running(second)
        yield* deploy(["n3"], Counter)
        assert.match(yield* add(by), /command\.by .*upgrade n3\./)
        assert.strictEqual(yield* add(), "2")
      }))

    it.effect("keeps its result for a retry that comes after a member has lost it", () =>
      Effect.gen(function*() {
        const { add, cluster, deploy } = yield* running(second)
        yield* deploy([], second)
        const session = yield* whileTimePasses(cluster.node("n1").openSession)
        const command = StateMachine.codec(named).encode({ add: 1, ...by })
        const bytes = name === undefined ? command : encode(name, command)
        const send = (sequence: number) =>
          whileTimePasses(cluster.node("n1").proposeInSession(bytes, { session, sequence, firstUnanswered: 1 }))
        const result = yield* send(1)
        yield* whileTimePasses(cluster.client.takeSnapshots)
        yield* deploy(["n3"], Counter)
        assert.deepStrictEqual(yield* send(1), result)
        assert.include(new TextDecoder().decode(yield* send(2)), "upgrade n3")
        assert.strictEqual(yield* add(), "3")
      }))

    it.effect("is refused by a leader that has joined with it", () =>
      Effect.gen(function*() {
        const { add, cluster, deploy, lead } = yield* running(Counter)
        yield* whileTimePasses(cluster.client.takeSnapshots)
        yield* deploy(["n1", "n4"], second)
        yield* whileTimePasses(
          cluster.client.reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Voter" }])
        )
        yield* deploy(["n2"], second)
        yield* cluster.crash("n3")
        yield* lead("n4")
        assert.match(yield* add(by), /command\.by .*connect n3/)
        assert.strictEqual(yield* add(), "2")
      }))

    it.effect("is refused in a version that the cluster has switched to", () =>
      Effect.gen(function*() {
        const { add, deploy } = yield* running(Counter)
        const next = StateMachine.upgrade(Counter, third)
        yield* deploy(all, StateMachine.upgrade(Counter, second))
        yield* deploy(["n1"], next)
        assert.strictEqual(yield* add(by, next), "2")
        assert.match(yield* add({ note: "x" }, next), /command\.note .*upgrade n2 n3\./)
      }))
  })
}

const dueFor = Effect.fnUntraced(function*(program: Program, bytes: Uint8Array, given: Partial<LeaderState> = {}) {
  const { format } = yield* Effect.provide(StateMachine.StateMachine, Counter.layer)
  const state = { ...leading().state("n1"), lastApplied: 0, ...given } as LeaderState
  const machine = yield* Effect.provide(StateMachine.StateMachine, program)
  const declarations = {
    version: () => 1,
    level: () => 0,
    applied: () => format?.command,
    isUnsure: () => false,
    decode: () => undefined
  }
  const parts = {
    machine: machine.format ? { ...machine, nodeHooks: { ...machine.nodeHooks, declarations } } : machine,
    now: () => 0,
    state: () => state,
    transport: { supportedMachines: () => new Map() },
    schemas: {}
  }
  return new SchemaDeclarations(parts as never).entriesDue(state, [{ requestId: 1, bytes, sequenced: undefined }])
})

describe("a command that has arrived just before its server began to lead", () => {
  const commands = StateMachine.codec(named)

  it.effect("is refused if it has a new field", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* dueFor(second.layer, commands.encode({ add: 1 })), [])
      assert.strictEqual(yield* dueFor(second.layer, commands.encode({ add: 1, ...by })), "TooEarly")
    }))

  it.effect("causes no search before the first entry of a new cluster", () =>
    Effect.gen(function*() {
      let looks = 0
      const log = new Proxy(Log.empty({ term: 1, index: 2 ** 50 }), {
        get: (target, key) => ++looks < 100 ? Reflect.get(target, key) : assert.fail("the search goes on")
      })
      assert.deepStrictEqual(yield* dueFor(second.layer, commands.encode({ add: 1 }), { log }), [])
    }))

  it.effect("is refused beside the store until earlier openings are applied", () =>
    Effect.gen(function*() {
      const program = KeyValueStore.layerWithMachines({ orders: second })
      assert.strictEqual(yield* dueFor(program, encode("orders", commands.encode({ add: 1 }))), "TooEarly")
    }))
})
