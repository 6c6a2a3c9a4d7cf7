/** The relations between the limits of queues that their comments state. */
import { assert, it } from "@effect/vitest"
import * as Limits from "../../../../src/features/queue/model/Limits.ts"
import { encodeLogLine } from "../../../../src/features/queue/model/QueueRecords.ts"

it("the limits of queues fit each other, and the digits of keys", () => {
  assert.isBelow(encodeLogLine("\0".repeat(Limits.logLineMax)).length, Limits.logBytesMax)
  assert.isBelow(Limits.latestLogBytesMax, Limits.logBytesMax)
  assert.isAtMost(Limits.flowPartMax, Limits.jobsMax)
  assert.isBelow(Limits.quickMs, Limits.unstartedMs)
  assert.isBelow(Limits.timeMax, 1e16)
  assert.isBelow(Limits.priorityMax, 1e4)
})
