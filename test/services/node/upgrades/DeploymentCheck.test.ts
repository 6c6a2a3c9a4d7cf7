import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { Transport } from "../../../../src/services/Transport.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { warnings } from "../../../layers/warnings.ts"

const { whileTimePasses } = TestCluster

const first = { initial: { sum: 0 }, apply: (state: { sum: number }, add: number) => state.sum += add }
const next = { ...first, version: 2 }
const careless = PlainMachine.upgrade(first, next)
const careful = PlainMachine.upgrade(first, next, { isKnown: (add) => add > 0 })

const program = (machine: typeof first) => ({ machines: { sum: PlainMachine.make(machine) } })

const add = ({ client }: TestCluster.TestCluster, machine: typeof first, count = 1) =>
  whileTimePasses(PlainMachine.on(client, "sum", machine).propose(count))

const used = (options: Partial<TestCluster.Options> = {}) =>
  Effect.tap(TestCluster.make({ size: 2, seed: 1, ...program(first), ...options }), (cluster) => add(cluster, first))

/** Returns the refusal. A test cluster reports it as a defect, and again when it closes. */
const deployCarelessly = (cluster: ReturnType<typeof used>) =>
  Effect.flatMap(cluster, ({ restartWith }) => whileTimePasses(restartWith("n1", program(careless))))
    .pipe(Effect.scoped, Effect.catchDefect(Effect.succeed), Effect.map(String))

describe("an upgrade without isKnown", () => {
  it.effect("is refused beside an earlier program, and with isKnown only its new commands are", () =>
    Effect.gen(function*() {
      const refusal = yield* deployCarelessly(used())
      assert.match(refusal, /SettingsError: an earlier program runs on n2.*"sum".*"isKnown: \(\) => true"/)
      const cluster = yield* used()
      yield* cluster.restartWith("n1", program(careful))
      assert.strictEqual(yield* add(cluster, careful), 2)
      assert.deepInclude<object>(yield* Effect.flip(add(cluster, careful, -1)), { reason: "TooNew" })
    }))

  it.effect("only warns if the others are down, and goes on when an earlier program returns", () =>
    Effect.gen(function*() {
      const cluster = yield* used()
      const { lines, logged } = warnings()
      yield* cluster.crash("n2")
      yield* logged(cluster.restartWith("n1", program(careless)))
      yield* cluster.restartWith("n2", program(first))
      assert.strictEqual(yield* add(cluster, first), 2)
      yield* logged(cluster.restartWith("n2", program(careless)))
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* add(cluster, careless), 3)
      yield* cluster.crash("n2")
      yield* logged(cluster.restartWith("n1", program(careless)))
      assert.lengthOf(lines.filter((line) => line.includes("isKnown")), 1)
    }))

  it.effect("starts if the machine is new to the others", () =>
    Effect.gen(function*() {
      const cluster = yield* used()
      yield* cluster.restartWith("n1", { machines: { ...program(first).machines, other: PlainMachine.make(careless) } })
      assert.strictEqual(yield* add(cluster, first), 2)
    }))

  it.effect.each([[500, true], [60_000, false]] as const)(
    "waits briefly for a connection: %j",
    ([connectMs, isRefused]) =>
      Effect.gen(function*() {
        let isOpen = true
        const delayed = Effect.map(Transport, (inner): Transport["Service"] => ({
          ...inner,
          supportedMachines: () => new Map(isOpen ? inner.supportedMachines?.() : []),
          contacts: Effect.map(
            inner.contacts,
            (all) => all.map((one) => isOpen ? one : { ...one, problem: "Unreachable" })
          )
        }))
        const cluster = used({
          transport: (_, own) => Layer.provide(Layer.effect(Transport, delayed), own)
        })
        const refusal = yield* deployCarelessly(Effect.tap(cluster, () => {
          isOpen = false
          return Effect.forkChild(Effect.delay(Effect.sync(() => isOpen = true), connectMs))
        }))
        assert.strictEqual(refusal.includes("isKnown"), isRefused)
      })
  )
})

describe("a program without version 1 of a machine that has had no command", () => {
  const unused = Effect.tap(TestCluster.make({ size: 3, seed: 1, ...program(first) }), () => TestClock.adjust(2000))

  it.effect("is refused while other servers may take a command of that version", () =>
    Effect.gen(function*() {
      const cluster = yield* unused
      const { message } = yield* whileTimePasses(Effect.flip(cluster.restartWith("n1", program(next))))
      assert.match(message, /version 1 of the state machine "sum" runs on n2 n3.*Keep version 1/)
      yield* cluster.restartWith("n1", program(careful))
      assert.strictEqual(yield* add(cluster, first), 1)
    }))

  it.effect("starts after all servers have stopped", () =>
    Effect.gen(function*() {
      const cluster = yield* unused
      for (const id of cluster.ids) yield* cluster.crash(id)
      for (const id of cluster.ids) yield* whileTimePasses(cluster.restartWith(id, program(next)))
      assert.strictEqual(yield* add(cluster, next), 1)
    }))

  it.effect("keeps running if it has started first, because the leader refuses that version's commands", () =>
    Effect.gen(function*() {
      const cluster = yield* unused
      for (const id of cluster.ids) yield* cluster.crash(id)
      for (const id of ["n2", "n3"]) yield* whileTimePasses(cluster.restartWith(id, program(next)))
      yield* whileTimePasses(cluster.restartWith("n1", program(first)))
      yield* whileTimePasses(cluster.client.transferLeadership("n1"))
      assert.deepInclude<object>(yield* Effect.flip(add(cluster, first)), { outcome: "not-applied" })
      for (const id of cluster.ids) yield* whileTimePasses(cluster.restartWith(id, program(careful)))
      assert.strictEqual(yield* add(cluster, careful), 1)
    }))

  it.effect("starts while a member lacks the machine", () =>
    Effect.gen(function*() {
      const cluster = yield* unused
      const adding = (other: typeof first) => ({ machines: { sum: first, other } })
      yield* cluster.restartWith("n1", adding(first))
      for (const id of ["n2", "n1", "n3"]) yield* whileTimePasses(cluster.restartWith(id, adding(next)))
      assert.strictEqual(yield* whileTimePasses(PlainMachine.on(cluster.client, "other", next).propose(1)), 1)
    }))
})
