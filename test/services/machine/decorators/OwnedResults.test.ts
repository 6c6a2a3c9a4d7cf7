/** Tests a node whose state machine returns the same memory each time, and changes it. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf, settled } from "../../cluster.ts"

/** Answers a command with the number of commands so far, and a query with itself. */
const reusing = Layer.sync(StateMachine, () => {
  const memory = new Uint8Array(1)
  let count = 0
  const answer = (value = 0): Uint8Array => {
    memory[0] = value
    return memory
  }
  return StateMachine.of({
    apply: (commands) =>
      Effect.sync(() => {
        count += commands.length
        return commands.map(() => answer(count))
      }),
    query: ([value]) => Effect.sync(() => answer(value)),
    snapshot: Effect.sync(() => Stream.succeed(Uint8Array.of(count))),
    restore: Stream.runDrain
  })
})

const started = Effect.fnUntraced(function*(stateMachine: Layer.Layer<StateMachine> = reusing) {
  const cluster = yield* settled({ stateMachine })
  return cluster.node(yield* leaderOf(cluster))
})

describe("a node whose state machine uses its memory again", () => {
  for (
    const { address, name, stateMachine } of [
      { name: "", stateMachine: reusing, address: (command: Uint8Array) => command },
      {
        name: ", also beside the store",
        stateMachine: KeyValueStore.layerWithMachines({ mine: reusing }),
        address: (command: Uint8Array) => NamedRequests.encode("mine", command)
      }
    ]
  ) {
    it.effect(`keeps the answer to a command of a session${name}`, () =>
      Effect.gen(function*() {
        const node = yield* started(stateMachine)
        const session = yield* whileTimePasses(node.openSession)
        const send = (sequence: number) =>
          whileTimePasses(
            node.proposeInSession(address(new Uint8Array(1)), { session, sequence, firstUnanswered: 1 })
          )
        const answers = [yield* send(1), yield* send(2), yield* send(1)]
        assert.deepEqual(answers.map(([count]) => count), [1, 2, 1])
      }))
  }

  it.effect("lets the program of the server use the methods of Buffer", () =>
    Effect.gen(function*() {
      const answer = Buffer.from("text")
      const node = yield* started(Layer.succeed(StateMachine, {
        apply: (commands) => Effect.succeed(commands.map(() => answer)),
        query: () => Effect.succeed(answer),
        snapshot: Effect.succeed(Stream.empty),
        restore: Stream.runDrain
      }))
      const session = yield* node.openSession
      const sequenced = { session, sequence: 1, firstUnanswered: 1 }
      const answers = [
        yield* node.propose(new Uint8Array(1)),
        yield* node.proposeInSession(new Uint8Array(1), sequenced),
        yield* whileTimePasses(node.read(new Uint8Array(1)))
      ]
      assert.deepEqual(answers.map(String), ["text", "text", "text"])
    }))

  it.effect("gives each caller its own answer", () =>
    Effect.gen(function*() {
      const node = yield* started()
      const proposed = [yield* node.propose(new Uint8Array(1)), yield* node.propose(new Uint8Array(1))]
      assert.deepEqual(proposed.map(([count]) => count), [1, 2])
      const queries = [Uint8Array.of(7), Uint8Array.of(8)]
      const read = yield* whileTimePasses(Effect.forEach(queries, (query) => node.read(query), { concurrency: 2 }))
      assert.deepEqual(read.map(([value]) => value), [7, 8])
      const together = yield* whileTimePasses(node.readAll(queries, { sharesMemory: true }))
      assert.deepEqual(together, queries.map((query) => Exit.succeed(query)))
    }))
})
