/** Tests that the rules of users find a wrong `apply`, in simulations and in test clusters. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"
import { workloadOf } from "../../../src/testing/simulation/ReducerWorkload.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { readPicture } from "../picture/readPicture.ts"

const stockOf = (least: number) =>
  StateMachine.reducer({
    command: Schema.Int,
    state: Schema.Struct({ count: Schema.Int }),
    initial: { count: 2 },
    apply: ({ count }, taken) => ({ count: Math.max(least, count - taken) })
  })

const Right = stockOf(0)
const Wrong = stockOf(-1)
const requests = { command: (draws: Draws) => draws.between(1, 1), query: () => undefined }
const invariant = {
  "the stock never grows": (state: { count: number }, { before }: { before: { count: number } }) =>
    state.count <= before.count,
  "stock: never negative": ({ count }: { count: number }) => count >= 0
}
const short = { seeds: 1, size: 3, faultyMs: 1000, commands: 0 }

const pictureFile = Effect.map(
  Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-invariant-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  ),
  (folder) => join(folder, "run.html")
)

/** Takes three of two items in a test cluster, and returns its violation. */
const violationOf = (rules: TestCluster.Invariant<{ readonly count: number }, number, unknown>) =>
  Effect.gen(function*() {
    const stateMachine = KeyValueStore.layerWithMachines({ stock: TestCluster.withInvariant(Wrong, rules) })
    const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
    yield* TestCluster.whileTimePasses(Wrong.on(cluster.client, "stock").propose(3))
    return String((yield* cluster.takeViolation)?.message)
  })

describe("an invariant", () => {
  it.effect("passes a right apply in a simulation", () =>
    Effect.gen(function*() {
      const { totals } = yield* Simulation.check(Right, { ...requests, invariant }, short)
      assert.isAbove(totals.done, 3)
    }))

  it.effect("finds a wrong apply, and the picture opens at the command with its state", () =>
    Effect.gen(function*() {
      const picture = yield* pictureFile
      const failed = yield* Effect.flip(Simulation.check(Wrong, { ...requests, invariant }, { ...short, picture }))
      assert.strictEqual(failed.property, "stock: never negative")
      const evidence = "command: 1\nresult: {\"count\":-1}\nstate before: {\"count\":0}\nstate after: {\"count\":-1}"
      assert.include(failed.message, evidence)
      const { events, violation } = readPicture(picture)
      assert.strictEqual(violation?.property, "stock: never negative")
      assert.include(violation?.detail, evidence)
      const event = events[violation?.event ?? -1]
      assert.deepStrictEqual([event?.marks, event?.changes["machine.count"]], [["Apply", "Violation"], -1])
    }))

  it.effect("is checked in a test cluster, also beside the store", () =>
    Effect.gen(function*() {
      assert.match(yield* violationOf(invariant), /^stock: never negative: n1: the rule does not hold after entry \d+/)
      assert.match(yield* violationOf((_, { command }) => command < 3), /^the invariant of the state machine: n1/)
    }))

  it.effect("is broken if it throws, or returns neither true nor false", () =>
    Effect.gen(function*() {
      assert.include(yield* violationOf(() => assert.fail("too few")), "the rule throws (AssertionError: too few)")
      assert.include(yield* violationOf(() => undefined as never), "the rule returns nothing instead of true or false")
    }))

  it.effect("checks a plain object, also one that throws or has no query", () =>
    Effect.gen(function*() {
      const plainOf = (least: number) => ({
        initial: { count: 2 },
        apply(state: { count: number }, taken: number) {
          state.count -= taken
          if (state.count < least) throw new Error("sold out")
          return state.count
        }
      })
      const answering = { ...plainOf(0), query: ({ count }: { count: number }) => count }
      const { totals } = yield* Simulation.check(answering, { ...requests, invariant }, short)
      assert.isAbove(totals.done, 3)
      const picture = yield* pictureFile
      const failed = yield* Effect.flip(
        Simulation.check(
          plainOf(-1),
          { ...requests, invariant: (state, { result }) => state.count >= 0 && result >= 0 },
          { ...short, picture }
        )
      )
      assert.include(failed.message, "result: -1\nstate before: {\"count\":0}\nstate after: {\"count\":-1}")
    }), { tags: "slow" })

  it.effect(
    "names the error of an apply or a query that always throws, and passes a query that sometimes does",
    () =>
      Effect.gen(function*() {
        const options = { ...short, size: 1, picture: yield* pictureFile }
        const initial = {}
        const broken = (): number => assert.fail("a typo")
        for (
          const machine of [{ initial, apply: broken, query: () => 1 }, { initial, apply: () => 1, query: broken }]
        ) {
          const { message } = yield* Effect.flip(Simulation.check(machine, requests, options))
          assert.include(message.split("\n")[1], "AssertionError: a typo")
        }
        const choosy = { initial, apply: () => 1, query: (_: object, key: number) => key === 1 ? 1 : broken() }
        yield* Simulation.check(choosy, { ...requests, query: (draws) => draws.between(1, 2) }, options)
      }),
    { tags: "long/seeds" }
  )

  it("needs a state machine and both kinds of requests, and says so", () => {
    assert.throws(() => workloadOf(Right.layer as never, requests), "not its layer")
    assert.throws(() => TestCluster.withInvariant({ initial: {} } as never, () => true), "apply must be a function")
    assert.throws(() => workloadOf(Right, { command: requests.command } as never), "needs the function query")
  })

  it("is never ignored because of its name or its form", () => {
    const misspelt = { ...requests, invariants: invariant }
    assert.throws(() => workloadOf(Right, misspelt), "a workload has no option \"invariants\"")
    const renamed = { ...requests, rule: invariant }
    const titled = { ...requests, title: "seats" }
    assert.throws(() => workloadOf(Right, renamed), "no option \"rule\"")
    assert.doesNotThrow(() => workloadOf(Right, titled))
    for (const given of [{}, null, true, { rule: true }]) {
      assert.throws(() => workloadOf(Right, { ...requests, invariant: given as never }), "invariant must be a function")
    }
  })
})
