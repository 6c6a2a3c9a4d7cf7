/** A recovered server keeps the state machines beside its store. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { added, Total } from "../../../fixtures/machines.ts"
import { clientOf, recover, start } from "../../soleServer.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

describe("a recovered server with state machines beside the store", () => {
  for (const hasSnapshot of [false, true]) {
    it.live(`has their states, ${hasSnapshot ? "from a snapshot and its log" : "from its log"}`, () =>
      Effect.scoped(Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const machines = Store.layerWithMachines({ orders: Total })
        const before = yield* start(directory, machines)
        const client = yield* clientOf(() => before)
        yield* KeyValueClient.make(client).put("a", "value")
        yield* Total.on(client, "orders").propose(added[0])
        if (hasSnapshot) yield* before.node.takeSnapshot
        yield* Total.on(client, "orders").propose(added[1])
        yield* before.stop
        yield* recover(directory)
        const after = yield* Effect.acquireRelease(start(directory, machines), ({ stop }) => stop)
        const orders = Total.on(yield* clientOf(() => after), "orders")
        assert.deepStrictEqual([yield* orders.read(), yield* orders.propose(1)], [142, 143])
      })).pipe(quietly))
  }
})
