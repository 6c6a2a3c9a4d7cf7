/**
 * `npm run simulate -- --seeds 1000`: seeded simulation of the key-value store on the real driver.
 *
 * - `--seed N` replays one seed with its trace; `--keep 3,9` keeps only these of its faults and
 *   operator actions; `--history FILE` writes the history of the clients
 * - `--seeds N` runs N seeds, `--minutes M` as many as fit into M minutes; both start at `--first
 *   N` (default 1)
 * - `--programs` simulates programs that use locks and the other features of the store, instead of
 *   the core; it takes all options but `--history` and `--rate`
 * - `--queues` is like `--programs`, but simulates only job queues, with the clients and servers of
 *   earlier releases among those of this version; it needs the git history
 * - `--databases` simulates a SQL database beside the store, and compares it with a plain SQLite
 * - `--maintenance` gives every run the tasks of `maintenance/`, which otherwise a quarter has:
 *   empty disks, new addresses, upgrades of Titan, and servers that die with `keepVoters`
 * - `--rate` measures how much faster than real time five nodes are simulated, without faults
 * - `--picture FILE` writes the run of `--seed`, or the failing run, as an HTML file that shows
 *   what each server did; by default, a failing run gets a file in `node_modules/.cache/titan-raft`
 * - `--lines N` sets the number of events that a failure prints (default 60); `--json` prints the
 *   figures as one JSON document at the end
 */
import { writeFileSync } from "node:fs"
import { healthy } from "../../src/layers/peer/TransportMemory.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import { actKinds } from "../../src/testing/simulation/Operator.ts"
import * as Run from "../../src/testing/simulation/Run.ts"
import * as Swarm from "../../src/testing/simulation/Swarm.ts"
import type { Workload } from "../../src/testing/simulation/Workload.ts"
import { noCoverage } from "./coordination.ts"
import { type Flags, readFlags, usage, UsageError } from "./flags.ts"
import * as Maintenance from "./maintenance/plan.ts"
import { noOutcomes } from "./maintenance/Toolbox.ts"
import * as Programs from "./programs/campaign.ts"
import { workload, workloadWith } from "./workload.ts"

const print = (text: string): void => void process.stdout.write(`${text}\n`)

/** The clients of the runs, and the changes of their plans. */
interface Subject {
  readonly workload: Workload
  readonly overrides: Swarm.Overrides
  readonly coverage: object
}

const replayOf = ({ keep, seed }: Simulation.Failure, { databases, maintenance }: Flags): string => {
  const mode = databases ? "--databases " : maintenance ? "--maintenance " : ""
  return `npm run simulate -- ${mode}--seed ${seed} --keep ${keep.join(",") || "0"}`
}

const printFailure = (failure: Simulation.Failure, flags: Flags): void => {
  const { lines } = flags
  print("")
  print(Simulation.format(failure, { replay: replayOf(failure, flags), ...(lines === undefined ? {} : { lines }) }))
}

const printPicture = (failure: Simulation.Failure, flags: Flags): void => {
  const file = flags.picture === undefined ? {} : { file: flags.picture }
  print(Simulation.writePicture(failure, { replay: replayOf(failure, flags), ...file }))
}

const write = (file: string, text: string): void => {
  try {
    writeFileSync(file, text)
  } catch (error) {
    throw new UsageError(`--history cannot be written: ${error instanceof Error ? error.message : String(error)}`)
  }
}

/** Replays one seed with its trace. */
const replay = (seed: number, flags: Flags, subject: Subject): number => {
  const plan = Swarm.plan(seed, { ...subject.overrides, ...(flags.keep === undefined ? {} : { keep: flags.keep }) })
  const report = Run.run(plan, subject.workload, { trace: true, record: true })
  if (flags.history !== undefined) write(flags.history, report.history)
  const { violation } = report
  const failure: Simulation.Failure = {
    seed,
    property: violation?.property ?? "nothing",
    detail: violation?.detail ?? "every property holds",
    keep: flags.keep ?? Swarm.numbersOf(plan),
    report
  }
  printFailure(failure, flags)
  if (violation !== undefined || flags.picture !== undefined) printPicture(failure, flags)
  if (flags.json) {
    const { counts } = report
    print(JSON.stringify({ simulate: "replay", seed, keep: failure.keep, violation: violation ?? null, counts }))
  }
  return violation === undefined ? 0 : 1
}

/**
 * Measures the speed of five nodes with default settings on a healthy network, for ten simulated
 * minutes.
 */
const rate = (flags: Flags): number => {
  const drawn = Swarm.plan(1)
  const calm = { ...drawn.calm, syncDelayMs: 0, clockRates: new Map(), network: { ...healthy, delayMsMax: 2 } }
  const base: Swarm.Plan = {
    ...drawn,
    size: 5,
    settings: {},
    yieldEveryOps: 0,
    calm,
    faults: [],
    operator: undefined
  }
  const rows = [0, 1, 4].map((count) => {
    const clients = { ...drawn.clients, count, pauseMsMax: 200, burstRatio: 0 }
    Run.run({ ...base, clients, faultyMs: 20_000 }, workload)
    const startMs = performance.now()
    const { counts } = Run.run({ ...base, clients, faultyMs: 600_000 }, workload)
    const wallMs = performance.now() - startMs
    const row = {
      clients: count,
      requests: counts.done,
      timesRealTime: counts.simulatedMs / wallMs,
      stepsPerSecond: counts.steps / wallMs * 1000
    }
    print(
      `5 nodes, ${count} clients (${row.requests} requests): ${round(row.timesRealTime)} times real time, ` +
        `${round(row.stepsPerSecond)} checked steps a second`
    )
    return row
  })
  if (flags.json) print(JSON.stringify({ simulate: "rate", rows }))
  return 0
}

function* seedsFrom(first: number, count: number) {
  for (let i = 0; i < count; i++) yield first + i
}

const round = (value: number): string => Math.round(value).toLocaleString("en")

/** Runs many seeds and reports the progress. */
const campaign = (flags: Flags, { coverage, overrides, workload: clients }: Subject): number => {
  const startMs = performance.now()
  let toldMs = startMs
  const elapsedMs = () => performance.now() - startMs
  const tell = ({ runs, totals }: Simulation.Hunted): void => {
    const rate = totals.simulatedMs / elapsedMs()
    process.stderr.write(
      `${runs} seeds, ${round(totals.simulatedMs / 1000)} s simulated in ${round(elapsedMs() / 1000)} s (${
        round(rate)
      }x), ` +
        `${round(totals.steps)} steps, ${round(totals.leaders)} leaders, ${
          round(totals.committed)
        } entries committed, ${round(totals.changed)} changes, ${round(totals.transferred)} transfers, ${
          round(totals.sessions)
        } sessions, ${round(totals.retried)} retries, ${round(totals.expired)} expired, ${round(totals.packs)} packs\n`
    )
  }
  const hunted = Simulation.hunt(clients, {
    overrides,
    seeds: seedsFrom(flags.first, flags.seeds),
    onRun: (soFar) => {
      if (performance.now() - toldMs > 2000) {
        toldMs = performance.now()
        tell(soFar)
      }
      return elapsedMs() < flags.minutes * 60_000
    }
  })
  tell(hunted)
  const { acts, failure, faults, runs, slowestRecovery, totals } = hunted
  const missing = [
    ...Swarm.kinds.filter((kind) => faults[kind] === undefined),
    ...actKinds.filter((kind) => acts[kind] === undefined)
  ]
  // A campaign in which some kind of event never happens proves nothing about it.
  const problems = runs < 100 || failure !== undefined ? [] : [
    ...missing.map((kind) => `no run had a ${kind}`),
    ...([
      "leaders",
      "committed",
      "done",
      "unknown",
      "notApplied",
      "changed",
      "transferred",
      "retried",
      "expired",
      "packs"
    ] as const)
      .filter((name) => totals[name] === 0)
      .map((name) => `no run counted any ${name}`),
    ...Object.entries(coverage)
      .filter(([name, count]) => count === 0 && (flags.maintenance || !(name in noOutcomes())))
      .map(([name]) => `no run had any ${name}`)
  ]
  if (failure !== undefined) {
    printFailure(failure, flags)
    printPicture(failure, flags)
  }
  for (const problem of problems) print(problem)
  if (failure === undefined && problems.length === 0) {
    print(
      `${runs} seeds from ${flags.first}: every property held; the slowest recovery took ${
        Math.round(slowestRecovery * 100)
      } % of its bound`
    )
  }
  if (flags.json) {
    const found = failure === undefined
      ? null
      : { seed: failure.seed, property: failure.property, detail: failure.detail, replay: replayOf(failure, flags) }
    const wallMs = Math.round(elapsedMs())
    print(JSON.stringify({
      simulate: "campaign",
      first: flags.first,
      runs,
      wallMs,
      timesRealTime: totals.simulatedMs / elapsedMs(),
      totals,
      coverage,
      faults,
      acts,
      slowestRecovery,
      failure: found,
      problems
    }))
  }
  return failure === undefined && problems.length === 0 ? 0 : 1
}

const simulate = async (flags: Flags): Promise<number> => {
  const run = (subject: Subject): number =>
    flags.seed === undefined ? campaign(flags, subject) : replay(flags.seed, flags, subject)
  if (flags.maintenance) {
    const coverage = noOutcomes()
    return run({ workload, overrides: Maintenance.always(coverage), coverage })
  }
  const coverage = { ...noCoverage(), ...noOutcomes() }
  const usual = { workload: workloadWith(coverage), overrides: Maintenance.sometimes(coverage), coverage }
  if (!flags.databases) return run(usual)
  const { overrides, withDatabases } = await import("./databases.ts")
  return withDatabases((clients, reached) => run({ workload: clients, overrides, coverage: reached }))
}

try {
  const flags = readFlags(process.argv.slice(2))
  process.exitCode = flags.programs || flags.queues
    ? Programs.main(flags, print, flags.queues ? await Programs.withReleasedQueues() : {})
    : flags.rate
    ? rate(flags)
    : await simulate(flags)
} catch (error) {
  const isUsage = error instanceof UsageError || (error instanceof TypeError && "code" in error)
  if (!isUsage) throw error
  process.stderr.write(`${error.message}\n${usage}\n`)
  process.exitCode = 2
}
