import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { commandBytesMax } from "../../src/domain/EntryLimit.ts"
import type { NodeAccess } from "../../src/services/machine/interface/EarlyWork.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

it.effect("an entry that a machine appends is refused one byte above the size limit, and the entries around it are applied", () =>
  Effect.gen(function*() {
    const nodes: Array<NodeAccess> = []
    const applied: Array<number> = []
    const stateMachine = Layer.succeed(StateMachine.StateMachine, {
      apply: (commands) =>
        Effect.sync(() => commands.map(({ command }) => Uint8Array.of(applied.push(command.length)))),
      query: Effect.succeed,
      snapshot: Effect.succeed(Stream.empty),
      restore: Stream.runDrain,
      nodeHooks: { attach: (node) => void nodes.push(node) }
    })
    const cluster = yield* TestCluster.make({ size: 1, seed: 1, stateMachine })
    yield* whileTimePasses(cluster.client.propose(new Uint8Array(1)))
    const append = (bytes: number) => (nodes[0] ?? assert.fail()).append(new Uint8Array(bytes))
    const [, error] = yield* whileTimePasses(
      Effect.all([append(2), Effect.flip(append(commandBytesMax + 1)), append(commandBytesMax)], { concurrency: 3 })
    )
    assert.deepInclude(error, {
      _tag: "TooLarge",
      outcome: "not-applied",
      sizeBytes: 16_776_145,
      limitBytes: 16_776_144
    })
    assert.deepStrictEqual(applied, [1, 2, 16_776_144])
  }))
