/** Tests a directory whose machine has a `Table`. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import { Letters, withLetters } from "../../fixtures/table.ts"
import { clientOf, start } from "../soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../storageDirectory.ts"

it.live("a server opens the fixture table-1 with its rows in their order, and finds them by their keys", () =>
  Effect.gen(function*() {
    const directory = yield* temporaryDirectory
    restore(directory, imageOf(Path.join(import.meta.dirname, "../../fixtures/table-1")))
    const server = yield* Effect.acquireRelease(start(directory, withLetters), ({ stop }) => stop)
    const letters = Letters.on(yield* clientOf(() => server), "letters")
    assert.strictEqual(yield* letters.read(), "ZATVDEFGHIJKLMNOPQRSU")
    yield* letters.propose("zb")
    assert.strictEqual(yield* letters.read(), "UATVDEFGHIJKLMNOPQRSB")
  }).pipe(Effect.scoped, quietly))
