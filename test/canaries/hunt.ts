/**
 * Runs one check, with the bug of `TITAN_CANARY` if that is set, and prints the findings as one
 * line of JSON.
 *
 * ```sh
 * node --import ./test/canaries/substitute.ts test/canaries/hunt.ts tests test/domain/ElectionVotes.test.ts
 * ```
 */
import { join } from "node:path"
import type { TestModule } from "vitest/node"
import { type Finding, search } from "./search.ts"
import { chosen, root, wasLoaded } from "./substitute.ts"

export type { Finding }

export interface Report {
  /** Number of seeds or states up to the last finding, or of all tests. */
  readonly runs: number
  readonly findings: ReadonlyArray<Finding>
  /** True if the bug was loaded; meaningless in a run without one. */
  readonly isLoaded: boolean
}

type Found = Pick<Report, "runs" | "findings">

/** A test that fails with a plain value, as after `Effect.flip`, has no message. */
const detailOf = (errors: ReadonlyArray<{ readonly name?: string; readonly message?: string }>): string =>
  errors.map(({ message = "", name }) => `${name ?? "Error"}: ${message.split("\n")[0]}`).join("; ")

const findingsOf = (module: TestModule): ReadonlyArray<Finding> => [
  // A file that cannot be loaded has run no tests.
  ...module.errors().map((error) => ({ property: module.moduleId, detail: `cannot be loaded: ${detailOf([error])}` })),
  ...[...module.children.allTests("failed")].map((test) => ({
    property: test.fullName,
    detail: detailOf(test.result().errors ?? [])
  }))
]

const tests = async (files: ReadonlyArray<string>): Promise<Found> => {
  const { startVitest } = await import("vitest/node")
  // Runs the tests in this process, which knows whether the bug was loaded.
  const vitest = await startVitest([...files], {
    config: join(root, "test/canaries/vitest.config.ts"),
    watch: false,
    reporters: [{}]
  })
  const modules = vitest.state.getTestModules()
  const unhandled = vitest.state.getUnhandledErrors()
  return {
    runs: modules.reduce((sum, module) => sum + [...module.children.allTests()].length, 0),
    findings: [
      ...modules.flatMap(findingsOf),
      ...unhandled.map((error) => ({ property: "nothing is thrown outside of tests", detail: String(error) }))
    ]
  }
}

/** The most seeds with programs. Each takes longer than one of the core. */
const programSeedsMax = 150

/** The most seeds of runs that are slow, or that reach their subject often. */
const fewerSeedsMax: Readonly<Record<string, number>> = { databases: 60, joint: 100 }

const programs = async (feature: string, fault: string | undefined): Promise<Found> => {
  const { hunt } = await import("../simulation/programs/campaign.ts")
  const { kinds } = await import("../../src/testing/programs/plan.ts")
  const seeds = Array.from({ length: programSeedsMax }, (_, i) => i + 1)
  const options = { features: [feature], kinds: kinds.filter((kind) => fault === undefined || kind === fault) }
  return search(programSeedsMax, chosen?.property, (firstSeed) => {
    const { failure, runs } = hunt(seeds.slice(firstSeed - 1), { ...options, shrink: false })
    return failure?.violation === undefined
      ? { runs }
      : { runs, found: { ...failure.violation, seed: failure.plan.seed } }
  })
}

const simulation = async (count: string | undefined, clients: string | undefined): Promise<Found> => {
  const [kind, feature, fault] = clients?.split("/") ?? []
  if (kind === "programs" && feature !== undefined) return await programs(feature, fault)
  const { hunt } = await import("../simulation/hunt.ts")
  const seeds = Math.min(Number(count), fewerSeedsMax[kind ?? ""] ?? Infinity)
  return search(seeds, chosen?.property, (firstSeed) => hunt({ firstSeed, seeds: seeds - firstSeed + 1, clients }))
}

const model = async (bound: string | undefined): Promise<Found> => {
  const { byName } = await import("../model/bounds.ts")
  const { explore } = await import("../model/Search.ts")
  const bounds = byName(bound ?? "")
  if (bounds === undefined) throw new Error(`unknown bound ${bound}`)
  const { states, violation } = explore(bounds)
  if (violation === undefined) return { runs: states, findings: [] }
  const { detail, property, trace } = violation
  return { runs: states, findings: [{ property, detail: `after ${trace.length - 1} actions: ${detail}` }] }
}

const run = async (check: string | undefined, names: ReadonlyArray<string>): Promise<Found> => {
  switch (check) {
    case "tests":
      return await tests(names)
    case "simulation":
      return await simulation(names[0], names[1])
    case "model":
      return await model(names[0])
    default:
      throw new Error(`unknown check ${check}`)
  }
}

const [check, ...names] = process.argv.slice(2)
const report: Report = { ...await run(check, names), isLoaded: wasLoaded() }
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0))
