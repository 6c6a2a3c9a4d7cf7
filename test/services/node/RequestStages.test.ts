import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import type { Asked } from "../../../src/services/RaftNode.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import { leaderOf, on, others, settled } from "../cluster.ts"

const texts = StateMachine.codec(Schema.String)
const lengths = StateMachine.codec(Schema.Int)

const asked = (text: string): Asked => ({ command: texts.encode(text), sequenced: undefined })

/** Returns the result of each command, or the tag of its error. */
const outcomes = (answers: ReadonlyArray<Exit.Exit<Uint8Array, { readonly _tag: string }>>) =>
  Effect.forEach(answers, (answer) =>
    answer.pipe(
      Effect.flatMap((reply) => Reply.read(reply, lengths)),
      Effect.catch(({ _tag }) => Effect.succeed(_tag))
    ))

const start = Effect.forkChild({ startImmediately: true })

describe("a batch", () => {
  it.effect("applies the other commands if some are refused, and answers in order", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ commandBytesMax: 1024, waitingRequestsMax: 3 })
      const leader = yield* leaderOf(cluster)
      const unreadable = { command: Uint8Array.of(9), sequenced: undefined }
      const batch = [asked("a"), asked("x".repeat(2000)), asked("b"), unreadable, asked("c"), asked("d")]
      const answers = yield* cluster.node(leader).proposeAll(batch)
      assert.lengthOf(Object.values(answers), batch.length)
      assert.deepStrictEqual(yield* outcomes(answers), [
        1,
        "TooLarge",
        2,
        "Malformed",
        3,
        "Overloaded"
      ])
      assert.deepStrictEqual(yield* on(cluster, leader).read(), ["a", "b", "c"])
    }))

  it.effect("answers the other queries if some are refused", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ waitingRequestsMax: 2 })
      const query = StateMachine.codec(Schema.Void).encode()
      const answers = yield* cluster.node(yield* leaderOf(cluster)).readAll([query, query, query])
      assert.deepStrictEqual(answers.map(Exit.isSuccess), [true, true, false])
    }))

  it.effect("gets no results of other commands when it is cut by a new leader", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ requestTimeoutMs: 4000 })
      const old = yield* leaderOf(cluster)
      yield* cluster.isolate(old)
      const answers = yield* start(cluster.node(old).proposeAll(["a", "b", "c", "d", "e"].map(asked)))
      yield* TestClock.adjust("2 seconds")
      // The new leader's own entries and this command replace only the first commands.
      const next = on(cluster, yield* leaderOf(cluster))
      yield* next.propose("new")
      yield* cluster.heal
      yield* TestClock.adjust("3 seconds")
      assert.match((yield* outcomes(yield* Fiber.join(answers))).join(), /^(NotLeader,)+(OutcomeUnknown,?)+$/)
      assert.deepStrictEqual(yield* next.read(), ["new"])
    }))
})

describe("a single call", () => {
  it.effect("frees only its own room when it is interrupted, and has its own deadline", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ requestTimeoutMs: 1000, waitingRequestsMax: 2 })
      const leader = yield* leaderOf(cluster)
      for (const id of others(cluster, leader)) yield* cluster.crash(id)
      const failing = Effect.map(Effect.flip(on(cluster, leader).propose("x")), ({ _tag }) => _tag)
      const first = yield* start(failing)
      yield* Fiber.interrupt(yield* start(failing))
      yield* TestClock.adjust(50)
      const later = yield* start(failing)
      assert.strictEqual(yield* failing, "Overloaded")
      yield* TestClock.adjust(975)
      assert.deepStrictEqual([first.pollUnsafe(), later.pollUnsafe()], [Exit.succeed("OutcomeUnknown"), undefined])
      yield* TestClock.adjust(50)
      assert.deepStrictEqual(later.pollUnsafe(), Exit.succeed("OutcomeUnknown"))
    }))

  it.effect("is refused if its layouts differ from those of the node in its process", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ size: 1 })
      const schemas = { command: Schema.String, result: Schema.String, query: Schema.Void, answer: Schema.String }
      const other = StateMachine.protocol(schemas).on(cluster.node("n1"))
      assert.include(String(yield* Effect.exit(other.propose("a"))), "the client cannot read the result")
      assert.include(String(yield* Effect.exit(other.read())), "the client cannot read the answer")
      assert.deepStrictEqual(yield* on(cluster, "n1").read(), [])
    }))
})
