import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readLogs, replay } from "../../../fixtures/queueLogs.ts"

it.effect("the stored logs of queues still give the same replies and keys at every earlier feature level", () =>
  Effect.gen(function*() {
    const logs = readLogs()
    assert.isNotEmpty(logs)
    for (const { entries, outcomes, title } of logs) {
      for (const [level, expected] of outcomes) {
        assert.deepStrictEqual(yield* replay(entries, level), expected, `${title}, replayed up to level ${level}`)
      }
    }
  }))
