/**
 * Runs programs that use locks, jobs and other features on simulated clusters.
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

  it("handle each event after four dead programs and a new leader", { tags: "long/seeds" }, () => {
    assertHeld(Programs.hunt([246_491_067], { features: ["deliveries"], shrink: false }))
  })

  it("may hold a lock whose grant arrives after its cluster was replaced", { tags: "slow" }, () => {
    assertHeld(Programs.hunt([76], { features: ["locks"], shrink: false }))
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
    const traceOf = (seed: number) =>
      Programs.runSeed(seed, options, true).trace.join("\n").replaceAll(/-\d{6}\//g, "/")
    for (const seed of [1, 2, 3]) assert.strictEqual(traceOf(seed), traceOf(seed))
  })
})
