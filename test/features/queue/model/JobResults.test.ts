/** The flags of replies, which programs of several versions read. */
import { assert, it } from "@effect/vitest"
import type { Action, FlowJob } from "../../../../src/features/queue/model/JobCommands.ts"
import { decodeResult, encodeResult, type JobResult } from "../../../../src/features/queue/model/JobResults.ts"

const job = (id: string): FlowJob => ({ queue: "q", id, element: new Uint8Array(), ticket: new Uint8Array() })

const jobs = [job("a"), job("b")]

const part: Action = { _tag: "Flow", step: { _tag: "Part", id: "a", token: "t", jobs, isLast: true } }

const work: Action = { _tag: "Work", worker: "w", ends: [], capacity: 1, ahead: 0, attempts: 1, canReceive: true }

const cases: ReadonlyArray<readonly [JobResult, Action, ReadonlyArray<boolean>]> = [
  [{ _tag: "JobsAdded", areNew: [true, false] }, { _tag: "Add", jobs }, [true, false]],
  [{ _tag: "Worked", isRegistered: true }, work, [true]],
  [{ _tag: "PartAdded" }, part, [true]],
  [{ _tag: "FlowGone" }, part, [false, false]],
  [{ _tag: "Busy", taken: [] }, part, [false, true, false, false]],
  [{ _tag: "IdsTaken", taken: jobs.slice(1) }, part, [false, false, false, true]],
  [{ _tag: "None" }, part, []]
]

for (const [result, action, flags] of cases) {
  it(`${result._tag} has the flags [${flags}]`, () => {
    assert.deepStrictEqual(encodeResult(action, result), flags)
    assert.deepStrictEqual(decodeResult(action, flags), result)
  })
}
