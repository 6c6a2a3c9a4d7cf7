/** Checks a user's machine with idempotency keys, and a service with a consumer of its events. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Machine from "../../src/services/Machine.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { counting, handlers, Pay, procedures, Till, TillLive } from "../services/procedures/till.ts"

const short = { seeds: 1, size: 1, faultyMs: 1000, commands: 0, kinds: [], operator: false }

const pay = (order: string, cents: number) => ({ _tag: "Pay", order, cents } as const)

const repeating = {
  command: (draws: Draws) => pay(draws.pick(["a", "b", "c"]), draws.pick([1, 1, 2, -9, 13])),
  query: () => ({ _tag: "Total" } as const)
}

describe("Simulation.check of a machine with keys", { tags: "slow" }, () => {
  const runsWith = Effect.fnUntraced(function*(keepKeys: number, faultyMs: number) {
    const indexes = new Set<number>()
    const till = Machine.make("till", { ...procedures, commands: [Pay], keepKeys })
    yield* Simulation.check(
      till.implement(counting)({ Pay: handlers.Pay, Total: handlers.Total }),
      { ...repeating, subscribes: true, invariant: (_, { index }) => indexes.add(index).size > 0 },
      { ...short, faultyMs }
    )
    return indexes.size
  })

  it.effect("expects one run for each key, and another after its time", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* runsWith(86_400_000, 1000), 3)
      assert.isAbove(yield* runsWith(1000, 4000), 3)
    }))

  it.effect("accepts a machine that refuses every further command for its key", () => {
    let cents = 20
    return Simulation.check(TillLive, { ...repeating, command: () => pay("a", cents++) }, short)
  })

  it.effect("draws enough different keys by itself", () =>
    Effect.gen(function*() {
      const orders = new Set<string>()
      yield* Simulation.check(TillLive, {
        invariant: (_, { command }) => command._tag !== "Pay" || orders.add(command.order).size > 0
      }, short)
      assert.isAbove(orders.size, 6)
    }))

  it.effect("counts a key once in a deployment, and still finds a broken rule", () =>
    Effect.gen(function*() {
      const Second = Machine.make("till", { ...procedures, version: 2, previous: Till, convert: (old) => old })
      const upgraded = Machine.upgrade(TillLive, Second.implement(counting)(handlers), {})
      const options = { ...short, previous: { machine: TillLive, ...repeating } }
      const clients = { ...repeating, command: (draws: Draws) => pay(`${draws.below(5)}`, 1) }
      yield* Simulation.check(upgraded, { ...clients, invariant: (total) => total <= 11 }, options)
      let orders = 0
      const command = () => pay(`${orders++}`, 1)
      const broken = Simulation.check(upgraded, { ...clients, command, invariant: { none: () => false } }, options)
      assert.strictEqual((yield* Effect.flip(broken)).property, "none")
    }))
})

it.effect("an invariant sees no repetition of a key", () => {
  const indexes = new Set<number>()
  const stateMachine = TestCluster.withInvariant(TillLive, (_, { index }) => indexes.add(index).size === 1)
  return Effect.gen(function*() {
    const till = yield* Till.client
    for (let i = 0; i < 2; i++) assert.strictEqual(yield* till.Pay({ order: "a", cents: 1 }), 1)
    assert.isTrue(Result.isFailure(yield* Effect.result(till.Pay({ order: "a", cents: 2 }))))
    assert.strictEqual(indexes.size, 1)
  }).pipe(Effect.provide(Layer.provide(Till.layerClient({ alone: true }), TestCluster.layer({ stateMachine }))))
})

describe("Simulation.checkService with a consumer", { tags: "slow" }, () => {
  interface World {
    readonly paid: Array<string>
    readonly mails: Array<string>
  }

  const check = (rule: (world: World) => boolean, options: Simulation.ServiceOptions) =>
    Simulation.checkService(
      {
        machines: { till: TillLive },
        world: (): World => ({ paid: [], mails: [] }),
        layer: ({ mails }) =>
          Till.layerConsumer(
            "mail",
            { start: "oldest" },
            (order) => Effect.andThen(Effect.sync(() => mails.push(order)), Effect.sleep(300))
          ).pipe(Layer.provideMerge(Till.layerClient())),
        request: ({ paid }, { id }) =>
          Till.client.use((till) =>
            Effect.map(till.Pay({ order: `${id >> 1}`, cents: 1 }), () => paid.push(`${id >> 1}`))
          ),
        rules: { rule }
      },
      { settleMs: 15_000, ...options }
    )

  const isOnce = ({ mails }: World): boolean => mails.length > 0 && new Set(mails).size === mails.length

  it.effect("delivers every event, although programs and leaders die", () =>
    check(({ mails, paid }) => paid.every((order) => mails.includes(order)), { size: 3, seeds: 1 }))

  it.effect("runs it in one program at a time, and finds the repetition after a kill", () =>
    Effect.gen(function*() {
      yield* check(isOnce, { kinds: [], seeds: 1, size: 1 })
      const failure = yield* Effect.flip(check(isOnce, { kinds: ["KillAfterWrite"], seeds: 5, size: 1 }))
      assert.strictEqual(failure.property, "rule")
    }))
})
