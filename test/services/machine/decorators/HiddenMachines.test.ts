import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { refusing } from "../../../../src/services/machine/decorators/HiddenMachines.ts"
import { adopted } from "../../../../src/services/machine/decorators/WrappedMachine.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const Total = StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })

const wrapped = (wrap: (machine: StateMachine.Service) => StateMachine.Service) =>
  Layer.provide(Layer.effect(StateMachine.StateMachine, Effect.map(StateMachine.StateMachine, wrap)), Total.layer)

const waitingFirst = (machine: StateMachine.Service): StateMachine.Service => ({
  apply: (commands) => Effect.flatMap(Effect.yieldNow, () => machine.apply(commands)),
  query: (query) => Effect.flatMap(Effect.yieldNow, () => machine.query(query)),
  snapshot: Effect.andThen(Effect.yieldNow, machine.snapshot),
  restore: (content) => Effect.flatMap(Effect.yieldNow, () => machine.restore(content))
})

const hiding = wrapped(waitingFirst)
const spreading = wrapped((machine) => ({ ...machine, ...waitingFirst(machine) }))

const start = (layer: Layer.Layer<StateMachine.StateMachine>) => Layer.build(refusing(layer, adopted))

it.effect.each(
  [
    ["runs alone", hiding],
    ["runs beside the store", KeyValueStore.layerWithMachines({ total: hiding })],
    ["is inside of around", StateMachine.around(hiding, {})],
    [
      "has only its format copied",
      wrapped((machine) => Object.assign(waitingFirst(machine), { format: machine.format }))
    ]
  ] as const
)(
  "a server refuses to start if a wrapper hides a machine that %s",
  ([, layer]) =>
    Effect.map(Effect.flip(start(layer)), ({ message }) => assert.include(message, "begin the wrapper with ...machine"))
)

it.effect("a server starts with a wrapper that spreads or embeds its machine", () =>
  Effect.forEach(
    [spreading, KeyValueStore.layerWithMachines({ spreading }), StateMachine.embedded(Total.layer)],
    start
  ))

it.effect("a node stops before a machine that its wrapper hides applies a command", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: hiding })
    yield* Effect.flip(TestCluster.whileTimePasses(Total.on(cluster.client).propose(1)))
    assert.include((yield* cluster.takeViolation)?.message, "a wrapper hides a state machine")
  }))

it.effect("the snapshot and the log of a hidden machine open once its wrapper spreads it", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: StateMachine.embedded(Total.layer) })
    const { propose, read } = Total.on(cluster.client)
    yield* TestCluster.whileTimePasses(Effect.all([propose(1), cluster.node("n1").takeSnapshot, propose(2)]))
    yield* TestCluster.whileTimePasses(cluster.restartWith("n1", { stateMachine: spreading }))
    assert.strictEqual(yield* TestCluster.whileTimePasses(read()), 3)
  }))
