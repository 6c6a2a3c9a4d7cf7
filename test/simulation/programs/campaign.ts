/**
 * Runs seeds with programs, and prints the first failure with the fewest faults.
 */
import { type Overrides, type Plan, plan as planOf } from "../../../src/testing/programs/plan.ts"
import { format as formatRun, type Report } from "../../../src/testing/programs/run.ts"
import type { Feature } from "../../../src/testing/programs/Stage.ts"
import { shrunk } from "../../../src/testing/simulation/Shrinking.ts"
import { features } from "./features/all.ts"
import { backlogsWith } from "./features/backlogs.ts"
import { queuesWith } from "./features/queues.ts"
import { steps } from "./features/steps.ts"
import { type Options as RunOptions, run } from "./runFeature.ts"

const byName = new Map([...features, steps].map((feature) => [feature.name, feature]))

/** Adds the simulations of queues with releases, and returns their options. */
export const withReleasedQueues = async (): Promise<Options> => {
  const { load } = await import("./features/queues/releasedVersions.ts")
  const released = await load()
  const add = (feature: Feature): string => {
    const name = `${feature.name} with releases`
    byName.set(name, { ...feature, name, flag: "--queues" })
    return name
  }
  const short = add(queuesWith(released))
  const long = add(backlogsWith(released))
  return { features: [short, short, short, long, steps.name] }
}

const featureOf = ({ feature }: Plan): Feature => {
  const found = byName.get(feature)
  if (found === undefined) throw new Error(`there is no feature ${feature}`)
  return found
}

export interface Options extends Overrides, Pick<RunOptions, "keepsMembers"> {
  /** The names of the features. Default: all. */
  readonly features?: ReadonlyArray<string>
}

const names = features.map(({ name }) => name)

const planned = (seed: number, { features = names, ...overrides }: Options): Plan => {
  const { scale, without = [] } = featureOf(planOf(seed, features, overrides))
  const plan = planOf(seed, features, { scale, ...overrides })
  return { ...plan, faults: plan.faults.filter(({ fault }) => !without.includes(fault._tag)) }
}

/** Runs one seed. */
export const runSeed = (seed: number, options: Options = {}, isTraced = false): Report => {
  const plan = planned(seed, options)
  return run(plan, featureOf(plan), { trace: isTraced, keepsMembers: options.keepsMembers })
}

/** Repeats a failing run with the fewest faults, and with its trace. */
const shrink = (failing: Report, { keepsMembers }: Options): Report => {
  const again = (plan: Plan, keep: ReadonlyArray<number>, trace = false) =>
    run({ ...plan, faults: plan.faults.filter(({ number }) => keep.includes(number)) }, featureOf(plan), {
      trace,
      keepsMembers
    })
  const numbersOf = ({ plan }: Report) => plan.faults.map(({ number }) => number)
  const best = shrunk(failing, numbersOf(failing), (fewer) => {
    const report = again(failing.plan, fewer)
    return report.violation?.property === failing.violation?.property ? report : undefined
  })
  return again(best.plan, numbersOf(best), true)
}

const replayOf = ({ plan }: Report): string =>
  `npm run simulate -- ${featureOf(plan).flag ?? "--programs"} --seed ${plan.seed} --keep ${
    plan.faults.map(({ number }) => number).join(",") || "0"
  }`

/** Formats a run for people. */
export const format = (report: Report, lines?: number): string => formatRun(report, replayOf(report), lines)

export interface Hunted {
  readonly runs: number
  readonly simulatedMs: number
  readonly failure: Report | undefined
}

/** Runs one seed after another until a run fails. */
export const hunt = (
  seeds: Iterable<number>,
  options: Options & { readonly shrink?: boolean; readonly onRun?: (runs: number) => boolean } = {}
): Hunted => {
  const { onRun = () => true, shrink: isShrunk = true, ...others } = options
  let runs = 0
  let simulatedMs = 0
  for (const seed of seeds) {
    const report = runSeed(seed, others)
    runs++
    simulatedMs += report.simulatedMs
    if (report.violation !== undefined) {
      return { runs, simulatedMs, failure: isShrunk ? shrink(report, others) : report }
    }
    if (!onRun(runs)) break
  }
  return { runs, simulatedMs, failure: undefined }
}

export interface Flags {
  readonly seed: number | undefined
  readonly seeds: number
  readonly minutes: number
  readonly first: number
  readonly keep: ReadonlyArray<number> | undefined
  readonly lines: number | undefined
  readonly json: boolean
}

function* seedsFrom(first: number, count: number) {
  for (let i = 0; i < count; i++) yield first + i
}

/** Carries out `npm run simulate` with `--programs` or `--queues`. Returns the exit code. */
export const main = (flags: Flags, print: (text: string) => void, options: Options = {}): number => {
  const { first, keep, lines, minutes, seed, seeds } = flags
  const startMs = performance.now()
  const elapsedMs = () => performance.now() - startMs
  const replayed = seed === undefined
    ? undefined
    : runSeed(seed, keep === undefined ? options : { ...options, keep }, true)
  const { failure, runs, simulatedMs } = replayed === undefined
    ? hunt(seedsFrom(first, seeds), { ...options, onRun: () => elapsedMs() < minutes * 60_000 })
    : { failure: replayed.violation === undefined ? undefined : replayed, runs: 1, simulatedMs: replayed.simulatedMs }
  const shown = replayed ?? failure
  if (shown !== undefined) print(format(shown, lines))
  const hours = (simulatedMs / 3_600_000).toFixed(1)
  const seconds = Math.round(elapsedMs() / 1000)
  if (seed === undefined) {
    const outcome = failure === undefined ? "every property held" : "the last one failed"
    print(`${runs} seeds from ${first}, ${hours} hours simulated in ${seconds} s: ${outcome}`)
  }
  if (flags.json) {
    const found = failure === undefined
      ? null
      : { seed: failure.plan.seed, ...failure.violation, replay: replayOf(failure) }
    print(JSON.stringify({ simulate: "programs", first: seed ?? first, runs, simulatedMs, failure: found }))
  }
  return failure === undefined ? 0 : 1
}
