import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { ApplyStop } from "../../../../src/services/node/apply/ApplyStop.ts"
import { ApplyMonitor } from "../../../../src/services/node/stalls/ApplyMonitor.ts"

it.effect("a visitor learns whether the state is past its index", () =>
  Effect.gen(function*() {
    const stop = new ApplyStop(new ApplyMonitor(() => 0, () => 0), () => {})
    const seen: Array<boolean> = []
    for (const applied of [7, 8]) {
      stop.set(7, (isExact) => Effect.sync(() => void seen.push(isExact)))
      yield* stop.visit(applied)
    }
    assert.deepStrictEqual(seen, [true, false])
    assert.strictEqual(stop.index, Infinity)
  }))
