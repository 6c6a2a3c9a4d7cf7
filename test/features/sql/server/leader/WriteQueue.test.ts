import { assert, it } from "@effect/vitest"
import type { Run } from "../../../../../src/features/sql/model/Messages.ts"
import * as WriteQueue from "../../../../../src/features/sql/server/leader/WriteQueue.ts"

const turn = { term: 1, serial: 1 }

/** The request has all statements of its transaction. */
const skip = 0

const request = (run: Partial<Run> = { skip }): WriteQueue.Request => ({
  run: { work: Uint8Array.of(1), ...run },
  append: () => {},
  answer: () => {},
  isAwaited: () => true,
  failures: 0
})

it("a batch ends after a request for the lock, and has no long or incomplete one", () => {
  const runs = [
    { skip },
    { skip, holdMs: 0 },
    { skip, holdMs: 1 },
    { skip },
    { skip, isLong: true },
    { skip },
    { turn }
  ]
  const all = [...WriteQueue.toArray(runs.map(request).reduce(WriteQueue.add, WriteQueue.empty))]
  const sizes = Array.from({ length: 5 }, () => all.splice(0, WriteQueue.firstBatch(all).length).length)
  assert.deepEqual(sizes, [3, 1, 1, 1, 1])
})
