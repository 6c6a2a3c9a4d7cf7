/** Tests the forms of the option `stateMachine`. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Server from "../../../src/server/Server.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { single, Total } from "../../server/singleServer.ts"

const add = (client: RaftClient["Service"]) => Effect.andThen(Total.on(client).propose(2), Total.on(client).read())

it.live("servers and test clusters take a machine without .layer", () =>
  Effect.gen(function*() {
    const server = Server.layer({ ...yield* single, stateMachine: Total })
    assert.strictEqual(yield* Effect.provide(RaftClient.use(add), server), 2)
    const { client } = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: Total })
    assert.strictEqual(yield* add(client), 2)
  }))

it.live.each([null, { initial: 0 }])("they refuse %j, and say what to pass", (given) =>
  Effect.gen(function*() {
    const stateMachine = given as unknown as typeof Total
    const options = { ...yield* single, stateMachine }
    const exits = [
      yield* Effect.exit(Layer.build(Server.layer(options))),
      yield* Effect.exit(Layer.build(Server.layerConfig(options))),
      yield* Effect.exit(TestCluster.make({ size: 1, seed: 1, stateMachine }))
    ]
    for (const exit of exits) assert.include(String(exit), "stateMachine: expected the result of StateMachine.make")
  }))
