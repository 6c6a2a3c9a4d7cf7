/**
 * Runs the canaries of `TITAN_CANARIES` in the simulation or the model, and reports on each. A run
 * that finds a bug is repeated without it.
 */
import { byName } from "../model/bounds.ts"
import type * as Search from "../model/Search.ts"
import type * as Simulations from "../simulation/hunt.ts"
import { report } from "../verify/reports.ts"
import { type Canary, huntOf, ofBatch } from "./canaries.ts"
import { search } from "./search.ts"
import * as StoredSeeds from "./storedSeeds.ts"
import { enable, importWithBug, wasLoaded } from "./substitute.ts"
import type { Finding, Report } from "./verdict.ts"

/** The most seeds of runs that are slow, or that reach their subject often. Others get 500. */
const fewerSeedsMax: Readonly<Record<string, number>> = { databases: 60, joint: 100, programs: 150 }

const controls = new Map<string, Finding | undefined>()

/** Many canaries share a seed or a depth. */
const controlOnce = (name: string, run: () => Finding | undefined): Finding | undefined => {
  if (!controls.has(name)) {
    const found = run()
    controls.set(name, found && { property: found.property, detail: `${name}: ${found.detail}` })
  }
  return controls.get(name)
}

const inSimulation = async (canary: Canary, clients = "single keys"): Promise<Omit<Report, "isLoaded">> => {
  const broken = await importWithBug<typeof Simulations>(huntOf(clients), canary)
  const seeds = { seedsMax: fewerSeedsMax[clients.split("/")[0] ?? ""] ?? 500, stored: StoredSeeds.all()[canary.id] }
  const found = search(canary, seeds, broken.simulationOf(clients))
  const { seed } = found
  if (seed === undefined) return found
  const { simulationOf }: typeof Simulations = await import(`../../${huntOf(clients)}`)
  const run = simulationOf(clients)
  return { ...found, control: controlOnce(`${clients}, seed ${seed}`, () => run(seed)) }
}

const inModel = async (canary: Canary, bound: string): Promise<Omit<Report, "isLoaded">> => {
  const bounds = byName(bound)
  if (bounds === undefined) throw new Error(`unknown bound ${bound}`)
  const broken = await importWithBug<typeof Search>("test/model/Search.ts", canary)
  const { depth, states, violation } = broken.explore(bounds)
  if (violation === undefined) return { runs: states, findings: [] }
  const { explore } = await import("../model/Search.ts")
  return {
    runs: states,
    findings: [{ property: violation.property, detail: `after ${depth} actions: ${violation.detail}` }],
    control: controlOnce(`${bound}, depth ${depth}`, () => explore({ ...bounds, depth }).violation)
  }
}

enable()
for (const canary of ofBatch()) {
  if (canary.caughtBy === "tests") throw new Error(`${canary.id} needs Vitest`)
  const found =
    await (canary.caughtBy === "model" ? inModel(canary, canary.bound) : inSimulation(canary, canary.clients))
  report({ ...found, isLoaded: wasLoaded(canary) } satisfies Report)
}
process.exit(0)
