import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

const counter = (command: Schema.Codec<{ readonly add: number; readonly bonus?: number }>) =>
  StateMachine.make({
    command,
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.Int,
    state: Schema.Int,
    initial: 0,
    apply: (total, { add, bonus = 0 }) => ({ state: total + add + bonus, result: undefined }),
    respond: (total) => total
  })

const Wide = counter(Schema.Struct({ add: Schema.Int, bonus: Schema.optionalKey(Schema.Int) }))
const Narrow = counter(Schema.Struct({ add: Schema.Int }))

describe.each([undefined, "counter"])("a server that returns without a field of the machine %s", (name) => {
  const hosting = (machine: typeof Wide) => name ? { machines: { [name]: machine } } : { stateMachine: machine }
  const afterMissing = (command: { readonly add: number; readonly bonus?: number }, isYoung = false) =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const { propose } = Wide.on(cluster.client, name)
      yield* propose({ add: 1 })
      yield* Effect.sleep("1 second")
      if (!isYoung) yield* cluster.node("n3").takeSnapshot
      const before = yield* Effect.delay(cluster.node("n3").status, 100)
      yield* cluster.crash("n3")
      yield* propose(command)
      yield* cluster.restartWith("n3", hosting(Narrow))
      yield* Effect.sleep("1 second")
      yield* propose({ add: 1 })
      const total = yield* Narrow.on(cluster.node("n3"), name).read(undefined, { consistency: "follower" })
      return { total, hasSnapshot: (yield* cluster.node("n3").status).snapshot.last.index > before.snapshot.last.index }
    }).pipe(Effect.provide(TestCluster.layer(hosting(Wide))), quietly)

  it.effect("takes a snapshot if a command has used the field meanwhile", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* afterMissing({ add: 1, bonus: 100 }), { total: 103, hasSnapshot: true })
    }))

  it.effect("does so before its own first snapshot too", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* afterMissing({ add: 1, bonus: 100 }, true), { total: 103, hasSnapshot: true })
    }))

  it.effect("names the cure if the others can't commit such a command without it", () => {
    const lines: Array<string> = []
    const logger = Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const { propose } = Wide.on(cluster.client, name)
      yield* propose({ add: 1 })
      yield* cluster.client.transferLeadership("n1")
      yield* Effect.sleep("1 second")
      yield* cluster.crash("n2")
      yield* cluster.crash("n3")
      yield* Effect.flip(Wide.on(cluster.node("n1"), name).propose({ add: 1, bonus: 100 }))
      yield* cluster.restartWith("n3", hosting(Narrow))
      yield* Effect.sleep("5 seconds")
      assert.strictEqual((yield* Wide.on(cluster.node("n1"), name).readStale()).answer, 1)
      assert.lengthOf(lines.filter((line) => line.includes("with its former program")), 1)
      yield* cluster.restartWith("n3", hosting(Wide))
      assert.strictEqual(yield* Wide.on(cluster.client, name).read(), 102)
    }).pipe(Effect.provide(Layer.provideMerge(TestCluster.layer(hosting(Wide)), logger)))
  })

  it.effect("takes other commands from the log", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* afterMissing({ add: 1 }), { total: 3, hasSnapshot: false })
    }))
})
