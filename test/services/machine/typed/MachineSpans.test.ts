import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as RaftNode from "../../../../src/services/RaftNode.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { attributesOf, recording } from "../../../fixtures/spans.ts"

const Total = StateMachine.reducer({
  command: Schema.TaggedStruct("Add", { amount: Schema.Int }),
  state: Schema.Int,
  initial: 0,
  apply: (total, { amount }) => total + amount
})

describe("a typed state machine", () => {
  it.effect("has a span for each command and query, with the server's spans inside", () => {
    const { below, find, inSpan, tracer } = recording()
    return Effect.gen(function*() {
      const { client } = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: Total.layer })
      const { propose, read, readStale } = Total.on(client)
      const all = Effect.all([propose({ _tag: "Add", amount: 2 }), read(), readStale()])
      assert.include(yield* TestCluster.whileTimePasses(inSpan("caller")(all)), 2)
      assert.includeMembers(
        [...below("caller")],
        ["machine/propose > titan.write > titan.propose", "machine/read > titan.read", "machine/readStale > titan.read"]
      )
      const span = find("machine/propose")
      assert.strictEqual(span.kind, "client")
      assert.deepStrictEqual(attributesOf(span), {
        "rpc.system.name": "titan",
        "rpc.method": "machine/propose",
        "titan.tag": "Add"
      })
    }).pipe(Effect.provideService(RaftNode.Tracing, true), Effect.withTracer(tracer))
  })

  it.effect("names the machine and the error, and makes no span without a tracer", () =>
    Effect.gen(function*() {
      const { find, inSpan } = recording()
      const refuse = () => Effect.flatMap(Effect.currentSpan, ({ name }) => Effect.fail({ _tag: "Refused", name }))
      const read = Effect.flip(Total.on({ propose: refuse, read: refuse }, "totals").read())
      assert.include(yield* inSpan("caller")(read), { name: "totals/read" })
      assert.include(attributesOf(find("totals/read")), { "error.type": "Refused" })
      assert.include(yield* Effect.withSpan(read, "caller"), { name: "caller" })
    }))
})
