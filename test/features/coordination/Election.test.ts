/**
 * Elections among several programs on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, cuttable, started } from "./programs.ts"

const { whileTimePasses } = TestCluster

describe("an election", () => {
  it.effect(
    "lets the next program lead when the leader ends, fails or is cut off, and the first one again later",
    () =>
      Effect.gen(function*() {
        const { cluster, program } = yield* started
        const leaders: Array<string> = []
        const seen: Array<string> = []
        const observing = Stream.runForEach(
          Election.observe("jobs"),
          (leader) =>
            Effect.sync(() => seen.push(Option.match(leader, { onNone: () => "nobody", onSome: ({ label }) => label })))
        )
        yield* Effect.forkChild(as(program())(observing))
        yield* TestClock.adjust("1 second")
        const lead = (label: string, store = program(), work: Effect.Effect<string, string> = Effect.never) =>
          Effect.forkChild(
            as(store)(
              Election.whileElected("jobs", () => Effect.andThen(Effect.sync(() => leaders.push(label)), work), {
                label
              })
            )
          )
        const { network, store } = cuttable(cluster.client)
        yield* lead("a", store)
        yield* TestClock.adjust("1 second")
        const ended = yield* lead("b", program(), Effect.delay(Effect.succeed("done"), "5 seconds"))
        yield* TestClock.adjust("1 second")
        const failed = yield* lead("c", program(), Effect.delay(Effect.fail("broken"), "5 seconds"))
        yield* TestClock.adjust("1 minute")
        assert.deepStrictEqual(leaders, ["a"])
        network.isCut = true
        yield* TestClock.adjust("16 seconds")
        network.isCut = false
        yield* TestClock.adjust("30 seconds")
        assert.deepStrictEqual(leaders, ["a", "b", "c", "a"])
        assert.deepStrictEqual(seen, ["nobody", ...leaders])
        assert.strictEqual(yield* Fiber.join(ended), "done")
        assert.strictEqual(yield* Effect.flip(Fiber.join(failed)), "broken")
        const leader = yield* whileTimePasses(as(program())(Election.leader("jobs")))
        assert.strictEqual(Option.getOrThrow(leader).label, "a")
      }),
    { tags: "slow" }
  )
  it.effect("says when a program has lost the leadership, and when it leads again", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      const lines: Array<string> = []
      const logger = Logger.make<unknown, void>(({ logLevel, message }) => void lines.push(`${logLevel}: ${message}`))
      const work = (term: Election.Held) =>
        Effect.andThen(Effect.sync(() => lines.push(`work ${terms.push(term)}`)), Effect.never)
      const terms: Array<Election.Held> = []
      const leading = Effect.provide(Election.whileElected("jobs", work), Logger.layer([logger]))
      yield* Effect.forkChild(as(program())(leading))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(lines, ["work 1"])
      const store = KeyValueClient.make(cluster.client)
      yield* whileTimePasses(store.delete(terms[0]?.key ?? ""))
      yield* TestClock.adjust("5 seconds")
      const [, lost, ...later] = lines
      assert.match(lost ?? "", /^Warn: this program has lost the election "jobs", .* because its key was deleted/)
      assert.deepStrictEqual(later, ["Info: this program leads \"jobs\" again", "work 2"])
    }))
})
