/**
 * Runs programs that use locks, jobs and other features on simulated clusters.
 *
 * @module-tag long/seeds
 */
import { assert, describe, it } from "@effect/vitest"
import { describeWith } from "../tools/describeWith.ts"
import * as Programs from "./programs/campaign.ts"

const seedsFrom = (first: number, count: number) => Array.from({ length: count }, (_, i) => first + i)

const assertHeld = ({ failure }: Programs.Hunted) => {
  if (failure !== undefined) assert.fail(Programs.format(failure))
}

describe("programs on a simulated cluster", () => {
  it("break no property", { timeout: 120_000 }, () => {
    assertHeld(Programs.hunt(seedsFrom(1, 4), { shrink: false }))
  })

  for (const [tags, seeds] of [["slow", seedsFrom(1, 2)], ["long/seeds", seedsFrom(3, 6)]] as const) {
    it(
      `work off backlogs of flows, in full quotas and after outages of minutes: seeds ${seeds.join(", ")}`,
      { tags, timeout: 120_000 },
      () => assertHeld(Programs.hunt(seeds, { features: ["backlogs"], shrink: false }))
    )
  }

  for (const [tags, seeds] of [["slow", seedsFrom(1, 4)], ["long/seeds", seedsFrom(5, 154)]] as const) {
    it(
      `repeat no finished step and lose no message: ${seeds.length} seeds`,
      { tags, timeout: 240_000 },
      () => assertHeld(Programs.hunt(seeds, { features: ["steps"], shrink: false }))
    )
  }

  for (const [tags, seeds] of [["slow", seedsFrom(1, 3)], ["long/seeds", seedsFrom(4, 40)]] as const) {
    it(
      `apply each key once, and handle each event: ${seeds.length} seeds`,
      { tags, timeout: 120_000 },
      () => assertHeld(Programs.hunt(seeds, { features: ["deliveries"], shrink: false }))
    )
  }

  for (const [tags, seeds] of [["slow", [19, 30]], ["long/seeds", seedsFrom(31, 60)]] as const) {
    it(`go on while servers join, leave and return empty after restores and recoveries: ${seeds.length} seeds`, {
      tags,
      timeout: 240_000
    }, () => {
      // A kind that is listed several times is drawn more often.
      const replacements = Array.from({ length: 3 }, () => ["Restore", "Recover"] as const).flat()
      const others = ["CrashLeader", "IsolateLeader", "PauseLeader", "Outage", "Transfer", "FullStore"] as const
      const reports = seeds.map((seed) => Programs.runSeed(seed, { kinds: [...replacements, ...others] }, true))
      for (const report of reports) if (report.violation !== undefined) assert.fail(Programs.format(report))
      const trace = reports.flatMap(({ trace }) => trace).join("\n")
      assert.match(trace, /committed: Remove (n\d).*\1 starts with an empty disk.*\1 is cut off in its catch-up/s)
    })
  }

  it("handle each event after four dead programs and a new leader", { tags: "long/seeds" }, () => {
    assertHeld(Programs.hunt([246_491_067], { features: ["deliveries"], shrink: false }))
  })

  it("go on when a single server founds a cluster without a backup", { tags: "long/seeds" }, () => {
    const report = Programs.runSeed(122_742_195, {}, true)
    if (report.violation !== undefined) assert.fail(Programs.format(report))
    const isDrawn = report.trace.some((line) => line.includes("has founded the cluster with an empty log"))
    assert.isTrue(isDrawn, "the seed no longer draws this scenario; find a seed whose trace has the line")
  })

  it("may hold a lock whose grant arrives after its cluster was replaced", { tags: "slow" }, () => {
    assertHeld(Programs.hunt([76], { features: ["locks"], keepsMembers: true, shrink: false }))
  })

  it("do exactly the same for the same seed", () => {
    const one = Programs.runSeed(3, {}, true)
    const other = Programs.runSeed(3, {}, true)
    assert.isAbove(one.trace.length, 20)
    assert.deepStrictEqual(one, other)
  })
})

describeWith(["the git history"], "programs of releases and of this version", () => {
  it("share a queue", { tags: "long/seeds", timeout: 120_000 }, async () => {
    const options = await Programs.withReleasedQueues()
    assertHeld(Programs.hunt(seedsFrom(1, 40), { ...options, shrink: false }))
    // The places of jobs have a number that counts in the whole process.
    const traceOf = (seed: number) => Programs.runSeed(seed, options, true).trace.join("\n").replaceAll(/-\d{6}\b/g, "")
    for (const seed of [1, 2, 3]) assert.strictEqual(traceOf(seed), traceOf(seed))
  })
})
