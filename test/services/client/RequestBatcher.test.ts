import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { AsyncLocalStorage } from "node:async_hooks"
import type { Connection } from "../../../src/services/client/Connection.ts"
import { make } from "../../../src/services/RaftClient.ts"
import { silent } from "../../layers/scriptedServers.ts"

it.effect("a batch is not sent in the AsyncLocalStorage of a caller", () =>
  Effect.gen(function*() {
    const storage = new AsyncLocalStorage<string>()
    const seen = [] as Array<unknown>
    const connection: Connection = {
      ...silent,
      read: (queries) => {
        seen.push(storage.getStore())
        return Effect.succeed(queries.map((query) => Exit.succeed(query)))
      }
    }
    const client = yield* make({ endpoints: ["a"], sessions: false }, () => Effect.succeed(connection))
    const read = () => storage.run("caller", () => Effect.runPromise(client.read(Uint8Array.of(1))))
    yield* Effect.replicateEffect(Effect.promise(read), 3)
    assert.deepStrictEqual(seen, [undefined, undefined, undefined])
  }))
