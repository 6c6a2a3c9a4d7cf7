/**
 * Tests that the plan of a chaos run is a function of its seed and stays within what a cluster can
 * survive.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Options from "./Options.ts"
import { type Kind, kinds, plan, traits } from "./Plan.ts"
import { plantedBugs } from "./plantedBugs.ts"

const options = { faultyMs: 600_000, servers: 9 }
const seeds = Array.from({ length: 40 }, (_, i) => i + 1)

describe("a plan", () => {
  it("is the same for the same seed, and differs for another seed", () => {
    assert.deepStrictEqual(plan({ ...options, seed: 7 }), plan({ ...options, seed: 7 }))
    assert.notDeepEqual(plan({ ...options, seed: 7 }).faults, plan({ ...options, seed: 8 }).faults)
  })

  it("has nearly every kind of fault in ten minutes, and every kind in some run", () => {
    const drawable = kinds.filter((kind) => traits[kind].weight > 0)
    const runs = seeds.map((seed) => new Set(plan({ ...options, seed }).faults.map(({ kind }) => kind)))
    for (const [i, run] of runs.entries()) assert.isAtLeast(run.size, drawable.length - 3, `seed ${seeds[i]}`)
    for (const kind of drawable) assert.isTrue(runs.some((run) => run.has(kind)), kind)
  })

  it("has several full disks in ten minutes, and each kind many times over a few runs", () => {
    const runs = seeds.slice(0, 5).map((seed) => plan({ ...options, seed }).faults)
    const timesOf = (kind: Kind) => runs.map((faults) => faults.filter((fault) => fault.kind === kind).length)
    assert.isAtLeast(Math.min(...timesOf("full disk")), 3)
    for (const kind of kinds.filter((one) => traits[one].weight > 0)) {
      assert.isAtLeast(timesOf(kind).reduce((sum, count) => sum + count), 15, kind)
    }
  })

  it("has small log segments in most runs, and segments of the default size in some", () => {
    const sizes = seeds.map((seed) => plan({ ...options, seed }).segmentBytes)
    assert.deepStrictEqual(new Set(sizes), new Set([64 << 10, 256 << 10, 16 << 20]))
    assert.isAbove(sizes.filter((size) => size < 16 << 20).length, seeds.length / 2)
  })

  it("has at most three faults at a time, and none beside a fault that must be alone", () => {
    for (const seed of seeds) {
      const { faults } = plan({ ...options, seed })
      for (const fault of faults) {
        const others = faults.filter((other) =>
          other !== fault && other.atMs <= fault.atMs && other.atMs + other.lastsMs > fault.atMs
        )
        assert.isAtMost(others.length, 2, `seed ${seed}, fault ${fault.number}`)
        if (traits[fault.kind].isAlone === true) {
          assert.deepStrictEqual(others, [], `seed ${seed}, fault ${fault.number}`)
        }
        assert.isFalse(others.some(({ kind }) => traits[kind].isAlone), `seed ${seed}, fault ${fault.number}`)
      }
      assert.deepStrictEqual(faults.map(({ atMs }) => atMs), faults.map(({ atMs }) => atMs).toSorted((a, b) => a - b))
    }
  })

  it("has long procedures in a short run only if they are given", () => {
    const longOf = (more: Partial<Parameters<typeof plan>[0]>) =>
      seeds.flatMap((seed) => plan({ ...options, seed, faultyMs: 20_000, ...more }).faults)
        .filter(({ kind }) => traits[kind].isLong)
    assert.isEmpty(longOf({}))
    assert.isNotEmpty(longOf({ faultyMs: 60_000 }))
    assert.isNotEmpty(longOf({ weights: { "move a server": 1 } }))
  })

  it("draws only from the given kinds", () => {
    const { faults } = plan({ ...options, seed: 1, weights: { "kill": 1, "pause": 2 } })
    assert.deepStrictEqual(new Set(faults.map(({ kind }) => kind)), new Set(["kill", "pause"]))
  })

  it("connects peers by RPC in some runs, by frames in some, and by both in some", () => {
    const runs = new Set(seeds.map((seed) => [...new Set(plan({ ...options, seed }).peerProtocols)].toSorted().join()))
    assert.deepStrictEqual(runs, new Set(["frames", "rpc", "frames,rpc"]))
  })
})

describe("the planted bugs", () => {
  it("are canaries, whose own test keeps them up to date", () => {
    assert.deepStrictEqual(plantedBugs.map(({ canary }) => canary.id), ["L1c", "R2f", "V1d", "D1c"])
  })
})

describe("the command line", () => {
  const problem = (...args: ReadonlyArray<string>): string => {
    try {
      Options.parse(args)
    } catch (error) {
      return error instanceof Error ? error.message : String(error)
    }
    return ""
  }

  it("reports each wrong argument", () => {
    assert.match(problem("--minutes", "zero"), /--minutes must be a number from 0.05 to 1440, but is "zero"/)
    assert.match(problem("--nodes", "2"), /--nodes must be a whole number from 3 to 7, but is "2"/)
    assert.match(problem("--seed", "-1"), /--seed/)
    assert.match(problem("--minutes", "1", "--seconds", "9"), /give one of them/)
    assert.match(problem("--runs", "2", "--seed", "9"), /--first-seed in place of --seed/)
    assert.match(problem("--profile", "mild"), /--profile must be one of all, .*, but is mild/)
    assert.match(problem("--dist", "nowhere"), /--dist: .*nowhere.main.js does not exist/)
    assert.match(problem("--sead", "1"), /--sead/)
  })
})
