import { assert, it } from "@effect/vitest"
import * as Holdings from "../../../../src/features/archive/uploading/Holdings.ts"

it.for([[9999, undefined], [10_000, "Due"]] as const)(
  "the reason for a base after %i small logs is %s",
  ([count, reason]) => {
    const bases = [{ name: "", sizeBytes: 1, index: 0, timeMs: 0 }]
    const small = { name: "", sizeBytes: 1, earliestMs: 0, latestMs: 0, merges: 0, lastCrc: 0 }
    const logs = Array.from({ length: count }, (_, i) => ({ ...small, first: i + 1, last: i + 1 }))
    const present = { available: [], commitIndex: count, timeMs: 3_600_000, keepMs: Infinity, deployedIndex: 0 }
    assert.strictEqual(Holdings.baseReason({ bases, logs }, present), reason)
  }
)
