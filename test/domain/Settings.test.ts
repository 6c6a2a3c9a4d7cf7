/** Settings refuse values that cannot work, and name both values that conflict. */
import { assert, describe, it } from "@effect/vitest"
import * as NodeState from "../../src/domain/NodeState.ts"
import * as Settings from "../../src/domain/Settings.ts"
import * as Given from "./Given.ts"

const problemsOf = (overrides: Partial<Settings.Settings>): ReadonlyArray<string> => {
  const made = Settings.make(overrides)
  return "problems" in made ? made.problems : []
}

describe("Settings", () => {
  it("the defaults work", () => {
    assert.deepEqual(Settings.make(), { settings: Settings.defaults })
  })

  it("refuses a number of voters or a time of silence with which no replacement works", () => {
    assert.deepEqual(problemsOf({ keepVoters: 3, replaceAfterMs: 1500 }), [])
    assert.match(problemsOf({ keepVoters: 2 }).join(), /keepVoters \(2\) must be at least 3/)
    assert.match(problemsOf({ keepVoters: 5, membersMax: 5 }).join(), /keepVoters \(5\) must be below membersMax/)
    assert.match(problemsOf({ keepVoters: 3, replaceAfterMs: 1499 }).join(), /at least 5 times electionTimeoutMsMax/)
    assert.match(problemsOf({ replaceAfterMs: 60_000 }).join(), /has no effect with keepVoters \(0\)/)
  })

  it("a program that lists all settings of the first release still compiles, and gets defaults for later ones", () => {
    const settings: Settings.Settings = {
      electionTimeoutMsMin: 150,
      electionTimeoutMsMax: 300,
      heartbeatIntervalMs: 50,
      preVote: true,
      checkQuorum: true,
      leaderStickiness: true,
      appendEntriesMax: 1024,
      appendBytesMax: 1 << 20,
      inflightMessagesMax: 64,
      inflightBytesMax: 16 << 20,
      uncommittedBytesMax: 64 << 20,
      snapshotEntries: 100_000,
      snapshotBytes: 64 << 20,
      snapshotGrowthPercent: 50,
      logTailEntriesMax: 5000,
      snapshotChunkBytes: 256 << 10,
      snapshotBytesPerSecondMax: 64 << 20,
      leaseReads: false,
      clockDriftPercentMax: 10,
      promotionLagEntriesMax: Number.MAX_SAFE_INTEGER,
      leaderPriority: 0,
      membersMax: 64,
      sessionsMax: 10_000,
      sessionTimeoutMs: 3_600_000
    }
    const { log: { prev }, snapshot } = Given.node()
    const disk = { hardState: { term: 0, votedFor: undefined }, snapshot, prev, entries: [], logTimeMs: 0 }
    const node = NodeState.make({ id: "n1", settings, ...snapshot, ...disk, random: 1, nowMs: 0 })
    assert.deepEqual(node.settings, { ...Settings.defaults, ...settings })
  })

  const relations: ReadonlyArray<readonly [Partial<Settings.Settings>, ReadonlyArray<string>]> = [
    [{ heartbeatIntervalMs: 76 }, ["heartbeatIntervalMs (76)", "electionTimeoutMsMin (150)"]],
    [{ electionTimeoutMsMax: 299 }, ["electionTimeoutMsMax (299)", "electionTimeoutMsMin (150)"]],
    [{ inflightBytesMax: 1000 }, ["appendBytesMax (1048576)", "inflightBytesMax (1000)"]],
    [{ uncommittedBytesMax: 1000 }, ["appendBytesMax (1048576)", "uncommittedBytesMax (1000)"]],
    [{ snapshotChunkBytes: Settings.messageBytesMax / 2 + 1 }, ["snapshotChunkBytes (8388609)", "(16777216)"]],
    [{ leaseReads: true, leaderStickiness: false }, ["leaseReads", "leaderStickiness"]],
    [{ clockDriftPercentMax: 100 }, ["clockDriftPercentMax (100)", "below 100"]]
  ]
  for (const [overrides, named] of relations) {
    it(`${named.join(" against ")} is refused with both values named`, () => {
      const problems = problemsOf(overrides)
      assert.lengthOf(problems, 1)
      for (const value of named) assert.include(problems[0], value)
    })
  }

  it("each constraint between two settings accepts its boundary value", () => {
    assert.deepEqual(problemsOf({ heartbeatIntervalMs: 75, electionTimeoutMsMax: 300 }), [])
    assert.deepEqual(problemsOf({ appendBytesMax: 500, inflightBytesMax: 500, uncommittedBytesMax: 500 }), [])
    assert.deepEqual(problemsOf({ snapshotChunkBytes: Settings.messageBytesMax / 2 }), [])
  })

  it("a setting that must be a positive integer is refused by name otherwise", () => {
    for (const value of [0, -1, 1.5, Number.NaN, Infinity]) {
      assert.include(
        problemsOf({ inflightMessagesMax: value })[0],
        `inflightMessagesMax must be a whole number above 0, but is ${value}`
      )
    }
  })

  it("a setting that may be 0 is refused by name if it is negative or fractional", () => {
    for (const name of ["snapshotGrowthPercent", "logTailEntriesMax", "clockDriftPercentMax"] as const) {
      assert.deepEqual(problemsOf({ [name]: 0 }), [])
      for (const value of [-1, 0.5, Number.NaN]) {
        assert.deepEqual(problemsOf({ [name]: value }), [`${name} must be a whole number from 0, but is ${value}`])
      }
    }
    for (const name of ["snapshotEntries", "snapshotBytes", "snapshotBytesPerSecondMax"] as const) {
      assert.deepEqual(problemsOf({ [name]: 1 }), [])
      assert.deepEqual(problemsOf({ [name]: 0 }), [`${name} must be a whole number above 0, but is 0`])
    }
  })

  it("rule R3: leases are off by default, and can be switched on", () => {
    assert.isFalse(Settings.defaults.leaseReads)
    assert.deepEqual(problemsOf({ leaseReads: true }), [])
    assert.deepEqual(problemsOf({ leaseReads: true, clockDriftPercentMax: 99 }), [])
    assert.deepEqual(problemsOf({ leaderStickiness: false }), [])
  })

  it("a log tail above the default log limit raises that limit, even if a program passes all defaults", () => {
    for (const logTailEntriesMax of [800_000, Number.MAX_SAFE_INTEGER]) {
      for (const others of [{}, Settings.defaults]) {
        const made = Settings.make({ ...others, logTailEntriesMax })
        assert.isAbove("settings" in made ? made.settings.logEntriesMax : 0, 1_600_000, String(logTailEntriesMax))
      }
      assert.notProperty(Settings.make({ ...Settings.defaults, logTailEntriesMax }), "problems")
    }
    assert.include(problemsOf({ logEntriesMax: 100, logTailEntriesMax: 51 })[0], "logTailEntriesMax (51)")
  })

  it("every problem is reported, not only the first", () => {
    assert.lengthOf(problemsOf({ heartbeatIntervalMs: 200, electionTimeoutMsMax: 200, appendEntriesMax: 0 }), 3)
  })
})
