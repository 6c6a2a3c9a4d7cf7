/** Tests directories whose machines have timers and ordered states. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as PlainMachine from "../../../src/services/named-machines/PlainMachine.ts"
import { dueMs, layerOf, Waiting, waitingList, written } from "../../fixtures/ordered.ts"
import { clientOf, start } from "../soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../storageDirectory.ts"

for (const name of [undefined, "waiting"]) {
  const fixture = name === undefined ? "ordered-alone-1" : "ordered-named-1"
  // The first snapshot of a new cluster precedes its first feature level, so it sorts the keys.
  const first = name === undefined ? ["y", "z"] : ["z", "y"]
  const opened = Effect.fnUntraced(function*(directory: string, machine = Waiting) {
    const server = yield* Effect.acquireRelease(start(directory, layerOf(name, machine)), ({ stop }) => stop)
    return yield* clientOf(() => server)
  })

  describe(name === undefined ? "a machine that runs alone" : "a machine beside the store", () => {
    it.live(`has the order and the timer of ${fixture}`, () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        restore(directory, imageOf(Path.join(import.meta.dirname, "../../fixtures", fixture)))
        const later = Object.assign(Object.create(yield* Clock.Clock), { currentTimeMillisUnsafe: () => dueMs })
        const client = yield* Effect.provideService(opened(directory), Clock.Clock, later)
        yield* Waiting.on(client, name).propose("b")
        assert.deepStrictEqual(yield* Waiting.on(client, name).read(), [...first, "m", "a", "late", "b"])
        if (name !== undefined) assert.deepStrictEqual(yield* PlainMachine.on(client, "writers").read(null), ["z", "m"])
      }).pipe(Effect.scoped, quietly))

    it.live("keeps the order of a record in a new snapshot", () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* written(directory, name)
        assert.deepStrictEqual(yield* Waiting.on(yield* opened(directory), name).read(), [...first, "m", "a"])
      }).pipe(Effect.scoped, quietly))

    it.live("keeps the order of the state that its log began with", () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        for (const machine of [Waiting, waitingList("y", "z"), waitingList("other")]) {
          yield* Effect.scoped(Effect.gen(function*() {
            const list = Waiting.on(yield* opened(directory, machine), name)
            yield* list.propose("a")
            assert.deepStrictEqual(yield* list.read(), [...first, "a"])
          }))
        }
      }).pipe(Effect.scoped, quietly))
  })
}
