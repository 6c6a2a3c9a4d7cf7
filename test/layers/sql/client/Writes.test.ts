import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Writes from "../../../../src/layers/sql/client/Writes.ts"

/** Returns the failure of a recursive write that other writes always overtake. */
const overtaken = Effect.fnUntraced(function*(rehearsalMs: number) {
  let revision = 0
  const write = Writes.make({
    circumstances: Effect.map(Clock.currentTimeMillis, (timeMs) => ({ timeMs, seed: new Uint8Array() })),
    ask: () =>
      Effect.as(
        TestClock.adjust(rehearsalMs),
        {
          _tag: "Rehearsed",
          results: [],
          proof: { schema: 1, sqlite: 0, revision: ++revision },
          isBrief: false,
          isWrite: true
        } as const
      ),
    propose: () => Effect.succeed({ _tag: "Conflict" } as const),
    subscribe: () => Stream.empty
  })
  const error = yield* Effect.flip(write([{ sql: "with recursive …", values: [] }]))
  return [error._tag === "DatabaseError" && error.reason, revision]
})

describe("a recursive write in a busy database", () => {
  it.effect("gives up early if its rehearsals hold up the servers", () =>
    Effect.gen(function*() {
      assert.deepEqual(yield* overtaken(60_000), ["Limit", 3])
      assert.deepEqual(yield* overtaken(1), ["Conflict", 100])
    }))
})
