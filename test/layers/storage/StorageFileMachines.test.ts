/** Tests directories of the store with other state machines, from earlier versions of Titan. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Path from "node:path"
import * as Store from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { added, Total } from "../../fixtures/machines.ts"
import { clientOf, start } from "../soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../storageDirectory.ts"

const fixtures = Path.join(import.meta.dirname, "../../fixtures")

describe("a directory with a state machine beside the store", () => {
  for (const name of ["machines-1", "machines-2"]) {
    it.live(`keeps both, as in ${name}, and is refused by a program without the machine`, () =>
      Effect.scoped(Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        restore(directory, imageOf(Path.join(fixtures, name)))
        const error = yield* Effect.flip(start(directory))
        assert.match(String(error), /has the state machine orders since entry \d+, and this program does not have it/)
        const machines = Store.layerWithMachines({ orders: Total })
        const server = yield* Effect.acquireRelease(start(directory, machines), ({ stop }) => stop)
        const client = yield* clientOf(() => server)
        const found = yield* KeyValueClient.make(client).get("plain")
        assert.strictEqual(Option.getOrThrow(found).text(), "value")
        assert.strictEqual(yield* Total.on(client, "orders").read(), added[0] + added[1] + 100)
      })).pipe(quietly))
  }

  it.live("does not open the machine that machines-2 has dropped", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(fixtures, "machines-2")))
      const machines = Store.layerWithMachines({ orders: Total, promos: Total })
      const server = yield* Effect.acquireRelease(start(directory, machines), ({ stop }) => stop)
      const error = yield* Effect.flip(Total.on(yield* clientOf(() => server), "promos").propose(1))
      assert.include(error.message, "promos was dropped")
    })).pipe(quietly))
})
