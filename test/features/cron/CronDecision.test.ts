import { assert, describe, it } from "@effect/vitest"
import * as Decision from "../../../src/features/cron/CronDecision.ts"
import type { Job } from "../../../src/features/cron/CronRecords.ts"
import { Occurrences } from "../../../src/features/cron/CronSchedule.ts"

const hourly = { schedule: "0 * * * *", timeZone: "UTC" }
const hour = 3_600_000
const job: Job = { ...hourly, doneUntil: 0, runs: 4, begun: [] }
const policy: Decision.Policy = { missed: 1, overlap: "wait", restarts: 0 }

const decide = (
  nowMs: number,
  { running = [], unstarted = [], ...changes }: Partial<Decision.Policy & Job> & {
    readonly running?: ReadonlyArray<number>
    readonly unstarted?: ReadonlyArray<string>
  } = {}
) =>
  Decision.decide(
    { job: { ...job, ...changes }, running: new Set(running), unstarted: new Set(unstarted) },
    new Occurrences(hourly),
    { ...policy, ...changes },
    nowMs
  )

describe("the next run of a job", () => {
  it("is awaited until its time", () => {
    assert.deepStrictEqual(decide(hour - 5), { _tag: "Wait", ms: 5 })
    assert.deepStrictEqual(decide(hour), { _tag: "Start", run: { at: hour, number: 5, starts: 1 } })
  })

  it("is left out if it is more than a minute late and missed runs are not made up for", () => {
    const late = { missed: 0, doneUntil: hour - 1 }
    assert.strictEqual(decide(hour + 60_000, late)._tag, "Start")
    assert.deepStrictEqual(decide(hour + 60_001, late), { _tag: "Wait", ms: hour - 60_001 })
  })

  it("is the oldest of the missed runs that are made up for", () => {
    const first = (missed: number) => {
      const decision = decide(10.5 * hour, { missed })
      return decision._tag === "Start" ? decision.run.at / hour : undefined
    }
    assert.deepStrictEqual([1, 2, 100].map(first), [10, 9, 1])
  })

  it("is one that was interrupted, if it may start again or its work did not begin", () => {
    const begun = [{ at: hour, number: 4, starts: 1, id: "7-1" }]
    const given = { begun, doneUntil: hour }
    assert.strictEqual(decide(hour, given)._tag, "Wait")
    assert.deepStrictEqual(decide(hour, { ...given, restarts: 1 }), {
      _tag: "Start",
      run: { at: hour, number: 4, starts: 2 }
    })
    assert.deepStrictEqual(decide(hour, { ...given, unstarted: ["7-1"] }), {
      _tag: "Start",
      run: { at: hour, number: 4, starts: 1 }
    })
    assert.strictEqual(decide(hour, { ...given, unstarted: ["7-1"], running: [hour] })._tag, "Wait")
  })

  it("does not come again when the clock is set back", () => {
    assert.deepStrictEqual(decide(hour, { doneUntil: 3 * hour }), { _tag: "Wait", ms: 3 * hour })
  })
})

describe("a job that gets another schedule", () => {
  const daily = (hours: string) => ({ schedule: `0 ${hours} * * *`, timeZone: "UTC" })
  const at3 = { ...job, ...daily("3"), doneUntil: 2 * hour }

  it("still makes up for a missed run that both schedules have, and for no other time", () => {
    const changed = Decision.rescheduled(at3, daily("3,4"), 5 * hour)
    assert.deepStrictEqual(changed, { ...at3, ...daily("3,4"), doneUntil: 5 * hour, left: [3 * hour] })
    const decide = (job: Job, missed: number) =>
      Decision.decide(
        { job, running: new Set(), unstarted: new Set() },
        new Occurrences(job),
        { ...policy, missed },
        5 * hour
      )
    const run = { at: 3 * hour, number: 5, starts: 1 }
    assert.deepStrictEqual(decide(changed, 1), { _tag: "Start", run })
    assert.strictEqual(decide(changed, 0)._tag, "Wait")
    const situation = { job: changed, running: new Set<number>(), unstarted: new Set<string>() }
    const started = Decision.started(situation, policy, { ...run, id: "1" })
    assert.deepStrictEqual([started.doneUntil, started.left], [5 * hour, []])
    assert.strictEqual(decide(started, 1)._tag, "Wait")
  })

  it("keeps the latest 100 runs that both have, although each has many others", () => {
    const every = (minutes: number) => ({ schedule: `*/${minutes} * * * *`, timeZone: "UTC" })
    const { left } = Decision.rescheduled({ ...job, ...every(4) }, every(15), 300 * hour)
    assert.deepStrictEqual(left, Array.from({ length: 100 }, (_, i) => (201 + i) * hour))
  })

  it("keeps such a run through a second change", () => {
    const twice = Decision.rescheduled(Decision.rescheduled(at3, daily("3,4"), 5 * hour), daily("1-3"), 6 * hour)
    assert.deepStrictEqual(twice.left, [3 * hour])
    assert.deepStrictEqual(Decision.rescheduled(twice, daily("4"), 7 * hour).left, [])
  })
})

describe("a run that is given back before its work begins", () => {
  it("is the next one, also after a later run", () => {
    const situation = { job, running: new Set<number>(), unstarted: new Set<string>() }
    const run = { at: hour, number: 5, starts: 1, id: "1" }
    const started = Decision.started(situation, policy, run)
    const back = Decision.givenBack(started, run)
    assert.deepStrictEqual([back.runs, back.begun, back.left], [4, [], [hour]])
    assert.deepStrictEqual(decide(hour, back), { _tag: "Start", run: { at: hour, number: 5, starts: 1 } })
  })
})

describe("a run that is requested", () => {
  it("follows a run that is due, and replaces none", () => {
    const requested = Decision.requested(job, hour + 5)
    const missed = { missed: 2 }
    assert.deepInclude(decide(hour + 6, { ...requested, ...missed }), { run: { at: hour, number: 5, starts: 1 } })
    const next = { ...requested, ...missed, doneUntil: hour }
    assert.deepInclude(decide(hour + 6, next), { run: { at: hour + 5, number: 5, starts: 1 } })
  })
})
