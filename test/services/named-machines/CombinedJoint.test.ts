/** Tests machines whose commands contain a command of the store, and queries that leave. */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { encodeOpening } from "../../../src/services/machine/encoding/NamedRequests.ts"
import { CurrentRead } from "../../../src/services/machine/interface/Requests.ts"
import { combine } from "../../../src/services/named-machines/Combined.ts"
import { requestTo, StateMachine } from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

type Machine = StateMachine["Service"]

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
const textOf = (encoded: Uint8Array): string => new TextDecoder().decode(encoded)

const idle: Machine = {
  apply: (commands) => Effect.succeed(commands.map(({ command }) => command)),
  query: Effect.succeed,
  snapshot: Effect.succeed(Stream.empty),
  restore: Stream.runDrain
}

/** Passes on the text after a plus sign, and answers with the store's reply. */
const storeCommandOf = (command: Uint8Array) => textOf(command).startsWith("+") ? command.subarray(1) : undefined
const joining: Machine = {
  ...idle,
  storeCommandOf,
  apply: (commands, store) =>
    Effect.forEach(commands, (one) => {
      const command = storeCommandOf(one.command)
      return command === undefined || store === undefined ? Effect.succeed(one.command) : store({ ...one, command })
    })
}

describe("a command with a part for the store", () => {
  it.effect("reaches the store in the order of the log, in every mix with other commands", () =>
    Effect.gen(function*() {
      const kinds = [bytes("s"), requestTo("a", bytes("+s")), requestTo("b", bytes("+s")), requestTo("a", bytes("own"))]
      for (let mix = 0; mix < 4 ** 4; mix++) {
        const got: Array<number> = []
        const store: Machine = {
          ...idle,
          apply: (commands) => Effect.sync(() => commands.map(({ index }) => bytes(`${got.push(index)}`)))
        }
        const picked = [0, 1, 2, 3].map((digit) => (mix >> (2 * digit)) & 3)
        const commands = [
          ...["a", "b"].map((name) => encodeOpening({ name, level: 0 })),
          ...picked.map((i) => kinds[i])
        ]
          .map((command, index) => ({ index: index + 1, term: 1, command: command ?? assert.fail() }))
        const replies = yield* combine(store, { a: joining, b: joining }).apply(commands)
        const expected = picked.flatMap((kind, i) => kind === 3 ? [] : [i + 3])
        assert.deepEqual(got, expected)
        assert.deepEqual(
          replies.slice(2).map(textOf),
          picked.map((kind, i) => kind === 3 ? "own" : `${expected.indexOf(i + 3) + 1}`)
        )
      }
    }))

  it("needs the feature level and the room that its part needs", () => {
    const isNew = (command: Uint8Array): boolean => textOf(command) === "new"
    const levels = { supported: 3, neededFor: (command: Uint8Array) => isNew(command) ? 3 : 0 }
    const all = combine({ ...idle, levels, isFullFor: isNew }, { a: joining })
    const commands = ["+new", "+old", "new"].map((text) => requestTo("a", bytes(text)))
    assert.deepEqual(commands.map((command) => all.levels?.neededFor(command)), [3, 0, 0])
    assert.deepEqual(commands.map((command) => all.isFullFor?.(command)), [true, false, false])
  })
})

describe("queries that leave the state", () => {
  it.effect("hold up neither commands nor each other", () =>
    Effect.gen(function*() {
      const end = yield* Deferred.make<void>()
      let running = 0
      const query: Machine["query"] = Effect.fnUntraced(function*(asked) {
        yield* (yield* CurrentRead)?.leave ?? assert.fail()
        running++
        return yield* Effect.as(Deferred.await(end), asked)
      })
      const stateMachine = Layer.succeed(StateMachine, { ...idle, query })
      const cluster = yield* TestCluster.make({ size: 1, seed: 1, stateMachine })
      yield* TestClock.adjust(1000)
      const node = cluster.node("n1")
      const texts = ["a", "b", "c", "d", "e"]
      const reads = yield* Effect.forkChild(Effect.forEach(texts, (text) => node.read(bytes(text)), { concurrency: 5 }))
      yield* TestClock.adjust(10)
      assert.strictEqual(textOf(yield* TestCluster.whileTimePasses(node.propose(bytes("command")))), "command")
      assert.deepEqual([running, reads.pollUnsafe()], [5, undefined])
      yield* Deferred.succeed(end, undefined)
      assert.deepEqual((yield* Fiber.join(reads)).map(textOf), texts)
    }))
})
