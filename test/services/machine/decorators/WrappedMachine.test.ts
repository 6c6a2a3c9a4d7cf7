/** Tests decorated machines on clusters whose servers restart with another program. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { gunzipSync, gzipSync } from "node:zlib"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { describe as layoutOf } from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import * as SchemaNotes from "../../../../src/services/machine/encoding/SchemaNotes.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

type Machine = Layer.Layer<StateMachine.StateMachine>
type Convert = (bytes: Uint8Array) => Uint8Array

const commandOf = (field: string) => Schema.Struct({ [field]: Schema.Int })

const account = (field: string, initial = 0) =>
  StateMachine.reducer({
    command: commandOf(field),
    state: Schema.Int,
    initial,
    apply: (total, command) => total + (command[field] ?? 0)
  })

const first = account("amount")
const renamed = account("cents")
const asText = StateMachine.reducer({
  command: commandOf("amount"),
  state: Schema.String,
  initial: "",
  apply: identity
})

const timed = StateMachine.make({
  command: commandOf("amount"),
  result: Schema.Int,
  query: Schema.Void,
  answer: Schema.Int,
  state: Schema.Int,
  initial: 0,
  usesTime: true,
  apply: (total, { amount = 0 }, { timeMs }) => ({
    state: total + amount,
    result: 0,
    timers: { interest: amount === 1 ? null : { atMs: timeMs + 500, command: { amount: 1 } } }
  }),
  respond: (total) => total
})

const wrapping = (wrap: (machine: StateMachine.Service) => StateMachine.Service) => (layer: Machine): Machine =>
  Layer.provide(Layer.effect(StateMachine.StateMachine, Effect.map(StateMachine.StateMachine, wrap)), layer)

const converting = (convert: Convert) =>
  wrapping((machine) => ({
    ...machine,
    apply: (commands) => machine.apply(commands.map((one) => ({ ...one, command: convert(one.command) })))
  }))

const unpacking = converting((bytes) => new Uint8Array(gunzipSync(bytes)))

const migrating = converting((bytes) =>
  StateMachine.codec(commandOf("cents")).encode({
    cents: StateMachine.codec(commandOf("amount")).decode(bytes)["amount"] ?? 0
  })
)

const fourMembers = wrapping(({ apply, query, restore, snapshot }) => ({
  apply: (commands) => apply(commands),
  query,
  restore,
  snapshot
}))

const byHand = wrapping((machine) => ({
  apply: (commands) => machine.apply(commands),
  query: (query) => Effect.withSpan(machine.query(query), "query"),
  restore: (content) => machine.restore(content),
  snapshot: Effect.suspend(() => machine.snapshot)
}))

/** Hides the schemas, so that the node stores what released versions stored for a wrapper. */
const released = StateMachine.embedded

const traced = (layer: Machine): Machine => StateMachine.around(layer, { apply: (next) => Effect.withSpan(next, "a") })

const decorators: ReadonlyArray<readonly [string, (layer: Machine) => Machine, Convert]> = [
  ["around", traced, identity],
  ["a spread", converting(identity), identity],
  ["four members", fourMembers, identity],
  ["delegation by hand", byHand, identity],
  ["packed commands", unpacking, gzipSync],
  ["nested decorators", (layer) => traced(unpacking(traced(layer))), gzipSync]
]

for (const name of [undefined, "account"]) {
  const placed = (layer: Machine) => name === undefined ? layer : KeyValueStore.layerWithMachines({ [name]: layer })

  /** Starts a cluster and deposits 100. `restart` returns the total or the refusal. */
  const deposited = Effect.fnUntraced(function*(begun: Machine, pack: Convert = identity, size = 1) {
    let machine = begun
    const cluster = yield* TestCluster.make({ size, stateMachine: Layer.suspend(() => placed(machine)), seed: 1 })
    const { client } = cluster
    const deposit = (field: string) => {
      const bytes = pack(StateMachine.codec(commandOf(field)).encode({ [field]: 100 }))
      return whileTimePasses(client.propose(name === undefined ? bytes : StateMachine.requestTo(name, bytes)))
    }
    const total = whileTimePasses(first.on(client, name).read())
    const restart = Effect.fnUntraced(function*(next: Machine) {
      machine = next
      yield* cluster.crash("n1")
      const exit = yield* Effect.exit(whileTimePasses(cluster.restart("n1")))
      return String(exit._tag === "Failure" ? Cause.squash(exit.cause) : yield* total)
    })
    yield* deposit("amount")
    const snapshot = Effect.suspend(() => whileTimePasses(cluster.node("n1").takeSnapshot))
    return { cluster, deposit, restart, snapshot, total }
  })

  describe(`a decorated machine ${name === undefined ? "alone" : "beside the store"}`, () => {
    for (const [kind, decorate, pack] of decorators) {
      it.effect(`keeps the checks of commands, state and initial: ${kind}`, () =>
        Effect.gen(function*() {
          const { deposit, restart, snapshot } = yield* deposited(decorate(first.layer), pack)
          assert.match(yield* restart(decorate(renamed.layer)), /command\.cents is new and required/)
          assert.strictEqual(yield* restart(decorate(account("amount", 7).layer)), "100")
          yield* snapshot
          assert.match(yield* restart(decorate(asText.layer)), /schema of the state does not fit/)
          assert.strictEqual(yield* restart(decorate(renamed.layer)), "100")
          yield* deposit("cents")
          assert.strictEqual(yield* restart(decorate(renamed.layer)), "200")
        }))

      it.effect(`fires its timers: ${kind}`, () =>
        Effect.gen(function*() {
          const { total } = yield* deposited(decorate(timed.layer), pack)
          yield* TestClock.adjust("1 second")
          assert.strictEqual(yield* total, 101)
        }))
    }

    it.effect("opens a log without schemas, and then protects it", () =>
      Effect.gen(function*() {
        const { restart } = yield* deposited(released(unpacking(first.layer)), gzipSync)
        assert.strictEqual(yield* restart(unpacking(first.layer)), "100")
        yield* TestClock.adjust("1 second")
        assert.match(yield* restart(unpacking(renamed.layer)), /command\.cents is new and required/)
        assert.strictEqual(yield* restart(unpacking(first.layer)), "100")
      }))

    it.effect("refuses a log without schemas that it cannot read", () =>
      Effect.gen(function*() {
        const { restart } = yield* deposited(released(first.layer))
        assert.match(yield* restart(byHand(renamed.layer)), /cannot be read: its schema refuses it/)
        assert.strictEqual(yield* restart(migrating(renamed.layer)), "100")
      }))

    it.effect("stops at each start before a packed command without a schema that it cannot read", () =>
      Effect.gen(function*() {
        const { cluster, restart } = yield* deposited(released(unpacking(first.layer)), gzipSync)
        for (let i = 0; i < 2; i++) {
          const refusal = yield* Effect.catchCause(
            restart(unpacking(renamed.layer)),
            (cause) => Effect.succeed(Cause.pretty(cause))
          )
          assert.match((yield* cluster.takeViolation)?.message ?? refusal, /cannot be read/)
        }
        assert.strictEqual(yield* restart(unpacking(first.layer)), "100")
      }))

    it.effect("may change the type of a field only if it converts old commands", () =>
      Effect.gen(function*() {
        const command = Schema.Struct({ amount: Schema.String })
        const { layer } = StateMachine.reducer({
          command,
          state: Schema.Int,
          initial: 0,
          apply: (total, { amount }) => total + Number(amount)
        })
        const toText = converting((bytes) =>
          StateMachine.codec(command).encode({
            amount: String(StateMachine.codec(commandOf("amount")).decode(bytes)["amount"])
          })
        )
        const { restart } = yield* deposited(unpacking(first.layer), gzipSync)
        assert.match(yield* restart(unpacking(layer)), /would be read as a different command/)
        assert.strictEqual(yield* restart(unpacking(toText(layer))), "100")
      }))

    it.effect("may convert old commands, unless the check would make it drop them", () =>
      Effect.gen(function*() {
        const { restart } = yield* deposited(first.layer)
        let last = 0
        const once = wrapping((machine) => ({
          ...machine,
          apply: (commands) => {
            const unseen = commands.filter(({ index }) => index > last)
            last = unseen.at(-1)?.index ?? last
            return machine.apply(unseen)
          }
        }))
        assert.match(yield* restart(once(migrating(renamed.layer))), /the wrapper of apply keeps a state/)
        assert.strictEqual(yield* restart(migrating(renamed.layer)), "100")
      }))

    it.effect("stops before a packed command of a leader with another schema", () =>
      Effect.gen(function*() {
        const { cluster, deposit, restart, snapshot } = yield* deposited(unpacking(first.layer), gzipSync, 3)
        yield* whileTimePasses(cluster.client.transferLeadership("n2"))
        yield* TestClock.adjust("1 second")
        yield* snapshot
        yield* restart(unpacking(renamed.layer))
        yield* deposit("amount")
        yield* TestClock.adjust("1 second")
        assert.match(String((yield* cluster.takeViolation)?.message), /stopped before applying it/)
      }))
  })
}

it.effect("ignores notes that a release has not updated for a wrapped machine", () =>
  Effect.gen(function*() {
    const stale = SchemaNotes.notes.encode({
      writers: [{ from: 1, form: layoutOf(Schema.String), isAlone: false }],
      state: layoutOf(Schema.String),
      isUnsure: false
    })
    const noting = Effect.tap(Storage, ({ machineNotes }) => machineNotes?.write(stale) ?? Effect.die("no notes"))
    const cluster = yield* TestCluster.make({
      size: 1,
      seed: 1,
      stateMachine: converting(identity)(first.layer),
      storage: (_, standard) => Layer.provide(Layer.effect(Storage, noting), standard)
    })
    yield* whileTimePasses(first.on(cluster.client).propose({ amount: 100 }))
    yield* cluster.crash("n1")
    yield* whileTimePasses(cluster.restart("n1"))
    assert.strictEqual(yield* whileTimePasses(first.on(cluster.client).read()), 100)
  }))
