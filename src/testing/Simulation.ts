/**
 * Seeded simulation: runs a whole cluster many times, each time with faults that the seed chooses.
 * Every safety property is checked while faults last; afterwards the cluster must recover. A
 * failing run is repeated with fewer faults, as long as it fails in the same way, and then printed.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as OwnLayers from "../services/adapters/OwnLayers.ts"
import { purity } from "../services/machine/audit/StateAudit.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import * as Trace from "./picture/Trace.ts"
import type { Service } from "./programs/Service.ts"
import * as ServiceCheck from "./programs/ServiceCheck.ts"
import { noBugs } from "./rules/Bugs.ts"
import type { TestedMachine } from "./rules/TestedMachine.ts"
import { CommandCounts } from "./simulation/CommandCounts.ts"
import type { Previous } from "./simulation/DeploymentWorkload.ts"
import * as DeploymentWorkload from "./simulation/DeploymentWorkload.ts"
import * as DerivedRequests from "./simulation/DerivedRequests.ts"
import * as Faults from "./simulation/Faults.ts"
import { Hazards } from "./simulation/Hazards.ts"
import * as Operator from "./simulation/Operator.ts"
import { savePicture } from "./simulation/Pictures.ts"
import { workloadOf, type WorkloadOptions } from "./simulation/ReducerWorkload.ts"
import { optionsText } from "./simulation/ReplayText.ts"
import * as Run from "./simulation/Run.ts"
import * as Setup from "./simulation/Setup.ts"
import { shrunk } from "./simulation/Shrinking.ts"
import * as Swarm from "./simulation/Swarm.ts"
import type { Workload } from "./simulation/Workload.ts"
import { properties } from "./versions/VersionRules.ts"

export type { Service } from "./programs/Service.ts"
export type { ServiceChecked, ServiceOptions } from "./programs/ServiceCheck.ts"
export type { Previous } from "./simulation/DeploymentWorkload.ts"

/**
 * A run that broke a property, reduced to the fewest faults that still reproduce the failure.
 *
 * @category models
 * @since 0.1.0
 */
export interface Failure {
  readonly seed: number
  /** The property that does not hold. */
  readonly property: string
  readonly detail: string
  /**
   * The faults and operator actions that are needed to reproduce the failure, each identified by
   * its number in the seed's plan.
   */
  readonly keep: ReadonlyArray<number>
  readonly report: Run.Report
}

/**
 * The combined results of many runs.
 *
 * @category models
 * @since 0.1.0
 */
export interface Hunted {
  readonly runs: number
  /** Sums over all runs. */
  readonly totals: Run.Counts
  /** The number of planned faults of each kind. */
  readonly faults: { readonly [K in Faults.Kind]?: number }
  /** The number of planned operator actions of each kind. */
  readonly acts: { readonly [K in Operator.ActKind]?: number }
  /** The slowest recovery as a fraction of the time allowed. A recovery above 1 is a violation. */
  readonly slowestRecovery: number
  readonly failure: Failure | undefined
}

/**
 * Options for `hunt`: which seeds to run, and what all runs have in common.
 *
 * @category options
 * @since 0.1.0
 */
export interface HuntOptions {
  readonly seeds: Iterable<number>
  readonly overrides?: Swarm.Overrides
  /** Called after each run. Returning false ends the hunt. */
  readonly onRun?: (hunted: Hunted) => boolean
  /** Repeats a failing run with fewer faults to find those that matter. Default true. */
  readonly shrink?: boolean
}

const overrideNames: KnownOptions.Names<Omit<Swarm.Overrides, "extend">> = {
  size: true,
  settings: true,
  faultyMs: true,
  commands: true,
  requestTimeoutMs: true,
  kinds: true,
  keep: true,
  operator: true,
  sessions: true,
  ...OwnLayers.names
}

const none: Hunted = {
  runs: 0,
  totals: {
    simulatedMs: 0,
    steps: 0,
    messages: 0,
    leaders: 0,
    committed: 0,
    faults: 0,
    acts: 0,
    changed: 0,
    transferred: 0,
    sessions: 0,
    retried: 0,
    expired: 0,
    packs: 0,
    done: 0,
    notApplied: 0,
    unknown: 0,
    recoveredMs: 0
  },
  faults: {},
  acts: {},
  slowestRecovery: 0,
  failure: undefined
}

type Numbers = Readonly<Record<string, number>>

/** Returns the sums of two sets of counters, name by name. */
const sum = <T extends Partial<Numbers>>(a: T, b: T): T => {
  const total: Record<string, number> = {}
  for (const part of [a, b]) {
    for (const [name, count] of Object.entries(part)) total[name] = (total[name] ?? 0) + (count ?? 0)
  }
  return { ...a, ...total }
}

const join = (a: Hunted, b: Hunted): Hunted => ({
  runs: a.runs + b.runs,
  totals: sum(a.totals, b.totals),
  faults: sum(a.faults, b.faults),
  acts: sum(a.acts, b.acts),
  slowestRecovery: Math.max(a.slowestRecovery, b.slowestRecovery),
  failure: a.failure ?? b.failure
})

const huntOne = (workload: Workload, seed: number, options: Omit<HuntOptions, "seeds">): Hunted => {
  const plan = Swarm.plan(seed, options.overrides)
  const report = Run.run(plan, workload)
  const failing = options.shrink === false ? report : shrink(report, workload)
  return {
    runs: 1,
    totals: report.counts,
    faults: plan.faults.reduce<Hunted["faults"]>((counts, { fault }) => sum(counts, { [fault._tag]: 1 }), {}),
    acts: (plan.operator?.acts ?? []).reduce<Hunted["acts"]>((counts, { kind }) => sum(counts, { [kind]: 1 }), {}),
    slowestRecovery: report.recovery,
    failure: report.violation === undefined ? undefined : explainViolation(failing, workload)
  }
}

/**
 * Runs one seed after another until a run fails.
 *
 * **When to use**
 *
 * Use it for a workload of your own, or to look at each run. For a state machine made with
 * `StateMachine.make`, `check` is enough.
 *
 * **Example** (The key-value store on two seeds)
 *
 * ```ts
 * import { MachinesWorkload, Simulation } from "titan-raft/testing"
 *
 * const { failure, runs } = Simulation.hunt(MachinesWorkload.workloadOf({}), {
 *   seeds: [1, 2],
 *   overrides: { size: 3, faultyMs: 1000 }
 * })
 *
 * runs // => 2
 * failure // => undefined
 * ```
 *
 * @category running
 * @since 0.1.0
 */
export const hunt = (workload: Workload, options: HuntOptions): Hunted => {
  KnownOptions.check(options, { seeds: true, overrides: true, onRun: true, shrink: true }, "a hunt")
  const { extend: _, ...overrides } = options.overrides ?? {}
  KnownOptions.check(overrides, overrideNames, "a simulation")
  let hunted = none
  for (const seed of options.seeds) {
    hunted = join(hunted, huntOne(workload, seed, options))
    const goesOn = options.onRun?.(hunted) ?? true
    if (!goesOn || hunted.failure !== undefined) break
  }
  return hunted
}

/** Runs the failing plan again, with a trace. */
const explainViolation = ({ plan, violation }: Run.Report, workload: Workload): Failure => {
  const report = Run.run(plan, workload, { trace: true, record: true })
  const isSame = report.violation !== undefined && report.violation.property === violation?.property
  const { detail, property } = isSame
    ? report.violation
    : {
      property: "the same seed gives the same run",
      detail: `the first run failed with "${violation?.detail}", its repetition with "${report.violation?.detail}"`
    }
  return { seed: plan.seed, property, detail, keep: Swarm.numbersOf(plan), report }
}

/**
 * Reduces a failing run to fewer faults and operator actions that still break the same property.
 *
 * Leaves out half of them at a time, then quarters, down to single ones (delta debugging; Zeller
 * 1999). `hunt` and `check` do this by themselves.
 */
const shrink = (failing: Run.Report, workload: Workload): Run.Report => {
  if (failing.violation === undefined) return failing
  return shrunk(failing, Swarm.numbersOf(failing.plan), (fewer) => {
    const report = Run.run(Swarm.keeping(failing.plan, fewer), workload)
    return report.violation?.property === failing.violation?.property ? report : undefined
  })
}

const actLine = ({ atMs, number }: Pick<Operator.PlannedAct, "atMs" | "number">, text: string): string =>
  `${String(number).padStart(6)} ${atMs.toFixed(0).padStart(7)} ms  ${text}`

const actLines = ({ maintenance, operator, size }: Swarm.Plan): ReadonlyArray<string> =>
  operator === undefined ? [] : [
    `an operator with ${operator.spares} spare nodes after n${size}; actions that matter (${operator.acts.length}):`,
    ...operator.acts.map((act) => actLine(act, Operator.describe(act))),
    ...maintenance?.tasks.map((task) => actLine(task, task.kind)) ?? []
  ]

const eventLines = (trace: ReadonlyArray<string>, lines: number): ReadonlyArray<string> => {
  const title = trace.length > lines ? `the last ${lines} of ${trace.length} events:` : "all events:"
  return lines === 0 ? [] : ["", title, Trace.header, ...trace.slice(-lines)]
}

/**
 * Formats a failure for people: the broken property, the faults that matter, the last events, and
 * how to run it again.
 *
 * **Details**
 *
 * `replay` is the command or call that runs the seed again. `lines` is the number of events to
 * show, 60 by default.
 *
 * **Example** (Printing the failure that a hunt found)
 *
 * ```ts
 * import { Simulation } from "titan-raft/testing"
 *
 * const print = (failure: Simulation.Failure) =>
 *   console.log(Simulation.format(failure, { replay: `node hunt.ts ${failure.seed} ${failure.keep.join(",")}` }))
 * ```
 *
 * @category converting
 * @since 0.1.0
 */
export const format = (
  { detail, property, report, seed }: Failure,
  options: { readonly replay: string; readonly lines?: number }
): string => {
  const { plan, trace } = report
  KnownOptions.check(options, { replay: true, lines: true }, "the report of a failure")
  // If the mistake is in one of the user's functions, show no events by default. The messages
  // between servers would not explain it.
  const isInFunction = [purity, noBugs, Setup.succeeds, ...Object.values(properties)].includes(property)
  const lines = options.lines ?? (isInFunction ? 0 : 60)
  return [
    `seed ${seed} breaks: ${property}`,
    isInFunction ? detail.replace(`${property}: `, "") : detail,
    "",
    `${plan.size} nodes; settings ${JSON.stringify(plan.settings)}; ${plan.clients.count} clients`,
    `faults that matter (${plan.faults.length}):`,
    ...plan.faults.map(({ fault, fromMs, number, toMs }) =>
      `${String(number).padStart(6)} ${fromMs.toFixed(0).padStart(7)} to ${toMs.toFixed(0).padStart(7)} ms  ${
        Faults.describe(fault)
      }`
    ),
    ...actLines(plan),
    ...plan.drill === undefined ? [] : [`fault ${plan.drill.number}, at the end: slow or hung disks, and then crashes`],
    ...eventLines(trace, lines),
    "",
    `again: ${options.replay}`
  ].join("\n")
}

/**
 * Writes a picture of the failing run: an HTML file that shows what each server did, and when.
 *
 * **Details**
 *
 * Never fails. Returns a line for the report with the name of the file, or with the error.
 * `replay` is the command or call that runs the seed again. Without `file`, the picture gets a name
 * of its own in `node_modules/.cache/titan-raft`, or in the system's temporary directory outside of
 * a package.
 *
 * **Example** (A picture of the failure that a hunt found)
 *
 * ```ts
 * import { Simulation } from "titan-raft/testing"
 *
 * const draw = (failure: Simulation.Failure) =>
 *   console.log(Simulation.writePicture(failure, { replay: `node hunt.ts ${failure.seed}`, file: "failure.html" }))
 * ```
 *
 * @category converting
 * @since 0.2.0
 */
export const writePicture = (
  { detail, property, report, seed }: Failure,
  options: { readonly replay: string; readonly file?: string }
): string => {
  KnownOptions.check(options, { replay: true, file: true }, "the picture of a failure")
  const { replay } = options
  const about = report.violation === undefined
    ? { title: `seed ${seed}: every property holds`, violation: undefined, replay }
    : { title: `seed ${seed} breaks: ${property}`, violation: { property, detail }, replay }
  return savePicture(report, about, options.file)
}

/**
 * A seed broke a property. `message` is the whole report and ends with the call that runs only this
 * seed.
 *
 * @category errors
 * @since 0.1.0
 */
export class SimulationFailed extends Schema.TaggedError<SimulationFailed>()("SimulationFailed", {
  seed: Schema.Int,
  property: Schema.String,
  /** Pass it as the option `keep` to run the seed with only the faults that matter. */
  keep: Schema.Array(Schema.Int),
  message: Schema.String
}) {}

/**
 * Options for `check`: how many clusters to run, and what all runs have in common.
 *
 * @category options
 * @since 0.1.0
 */
export interface CheckOptions<P = Previous> extends Swarm.Overrides {
  /**
   * The machine that is deployed now, and the requests of its clients. Each seed then has a second
   * run: a rolling deployment, a rollback and another deployment, with clients of both programs.
   */
  readonly previous?: P
  /**
   * The procedures that older clients may call without their idempotency key, because no caller
   * repeats those calls. The check warns of any other such procedure.
   */
  readonly allowMissingKeys?: ReadonlyArray<string>
  /**
   * The number of seeds, 10 by default; each takes some tenths of a second. The first is
   * `firstSeed`, 1 by default.
   */
  readonly seeds?: number
  readonly firstSeed?: number
  /**
   * The path of an HTML file for a picture of the failing run, or of the last run if none fails.
   * Without this option, only a failure writes a picture, to a file that the error names.
   */
  readonly picture?: string
}

const commandsPerRun = 100

/**
 * Runs clusters of your state machine under faults, one seed after another. The machine may also be
 * a plain object, in the form that `titan-raft/promise` takes.
 *
 * **Details**
 *
 * Fails at the first seed whose run breaks a property. The error message names the property and
 * shows the last events and the call that runs only this seed.
 *
 * The expected answers come from your own `apply`. To find a wrong `apply`, state your rules in the
 * workload's `invariant`. For a `Machine`, `command` and `query` default to random values of its
 * schemas. For other machines, the workload must have both. If most commands need a certain state,
 * such as an open account, prepare it with the workload's `setup`.
 *
 * The check prints how often each command has succeeded, and warns of those that never have.
 *
 * Further warnings name the mistakes that don't stop a server, such as events without a schema.
 *
 * **Example** (A counter under faults of network and disk)
 *
 * ```ts
 * import { it } from "@effect/vitest"
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 * import { Simulation } from "titan-raft/testing"
 *
 * const Counter = StateMachine.make({
 *   command: Schema.Struct({ add: Schema.Int }),
 *   result: Schema.Finite,
 *   query: Schema.Void,
 *   answer: Schema.Finite,
 *   state: Schema.Finite,
 *   initial: 0,
 *   apply: (total, { add }) => ({ state: total + add, result: total + add }),
 *   respond: (total) => total
 * })
 *
 * it.effect("the counter never miscounts", () =>
 *   Simulation.check(Counter, {
 *     command: (draws) => ({ add: draws.between(1, 9) }),
 *     query: () => undefined,
 *     invariant: (total, { before, command }) => total - before === command.add
 *   }, { seeds: 3, size: 3, faultyMs: 1000 }))
 * ```
 *
 * @category running
 * @since 0.1.0
 */
export const check = <
  S,
  const C,
  R,
  const Q,
  A,
  S0 = unknown,
  const C0 = unknown,
  R0 = unknown,
  const Q0 = unknown,
  A0 = unknown
>(
  machine: TestedMachine<S, C, R, Q, A>,
  // The type parameters are `const` because of this option: otherwise the tag of `{ _tag: "Add" }`
  // would be inferred as `string`.
  given: Partial<WorkloadOptions<C, R, Q, A, S>>,
  options: CheckOptions<Partial<Previous<S0, C0, R0, Q0, A0>> & { readonly machine: object }> = {}
): Effect.Effect<Hunted, SimulationFailed> =>
  Effect.gen(function*() {
    const { allowMissingKeys = [], firstSeed = 1, picture, previous, seeds = 10, ...overrides } = options
    const names = { allowMissingKeys: true, firstSeed: true, picture: true, previous: true, seeds: true } as const
    KnownOptions.check<Omit<typeof options, "extend">>(options, { ...overrideNames, ...names }, "a simulation")
    const file = picture === undefined ? {} : { file: picture }
    const replayOf = (changed: CheckOptions) =>
      `Simulation.check(machine, workload, ${optionsText({ ...overrides, ...changed }, previous && ["previous"])})`
    const workload = DerivedRequests.complete(machine, given) as WorkloadOptions<C, R, Q, A, S>
    const counts = new CommandCounts(machine)
    const hazards = new Hazards(machine)
    const checkKeys = (): ReadonlyArray<string> => hazards.checkKeys(workload.command, given?.command === undefined)
    const made = workloadOf(hazards.watched, { ...workload, onRun: counts.add })
    const deployed = previous === undefined
      ? undefined
      : DerivedRequests.complete(previous?.machine, previous) as Previous
    const deployment = deployed === undefined
      ? undefined
      : DeploymentWorkload.workloadOf(deployed, { ...workload, machine } as DeploymentWorkload.Changed)
    // The run that tests a rolling deployment has no simulated operator, who could remove the last
    // server with the previous program and so make the rollback impossible. The run also leaves out
    // `SessionClient`, a simulated client that expects a log entry for each answer. `RaftClient`
    // still uses its own sessions.
    const deploying = { ...overrides, operator: false, sessions: false }
    const usual = { commands: commandsPerRun, ...overrides }
    let hunted = none
    for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
      hunted = join(hunted, huntOne(made, seed, { overrides: usual }))
      if (deployment !== undefined && hunted.failure === undefined) {
        hunted = join(hunted, huntOne(deployment, seed, { overrides: deploying }))
      }
      const { failure } = hunted
      if (failure !== undefined) {
        const replay = replayOf({ firstSeed: seed, seeds: 1, keep: failure.keep })
        // A `primaryKey` that always throws looks like a cluster that doesn't answer.
        const hints = checkKeys().map((problem) => `Possible cause: ${problem}`)
        const message = [format(failure, { replay }), ...hints, writePicture(failure, { replay, ...file })].join("\n")
        return yield* new SimulationFailed({ seed, property: failure.property, keep: failure.keep, message })
      }
      // Yield between runs, so that a test that times out can be interrupted.
      yield* Effect.yieldNow
    }
    if (seeds > 0) counts.report()
    checkKeys()
    hazards.checkOlderClients(workload.command, deployed, allowMissingKeys)
    hazards.warn()
    if (picture !== undefined && seeds > 0) {
      const seed = firstSeed + seeds - 1
      const report = Run.run(Swarm.plan(seed, deployment ? deploying : usual), deployment ?? made, { record: true })
      const title = `seed ${seed}: every property holds`
      savePicture(report, { title, violation: undefined, replay: replayOf({ firstSeed: seed, seeds: 1 }) }, picture)
    }
    return hunted
  })

/**
 * Runs your service as several programs under faults, one seed after another, and checks your rules
 * after each run.
 *
 * **Details**
 *
 * The simulation kills programs, sometimes just before or after their writes. It also stops, pauses
 * and disconnects programs and servers. Some faults aim at a program that holds a lock or a job, or
 * has just read or written. The check fails at the first seed that breaks a rule. The error message
 * names the rule, tells who did what, and gives the call that runs only this seed.
 *
 * **Gotchas**
 *
 * Simulated time stands still while a program waits for a promise or for real input or output. So
 * a promise must not wait for the cluster. A seed reproduces its run only if the service uses
 * Effect's `Clock` and `Random` for the time and for random numbers.
 *
 * **Example** (No acknowledged job is lost)
 *
 * ```ts
 * import { it } from "@effect/vitest"
 * import { Effect, Layer, Schema } from "effect"
 * import { JobQueue } from "titan-raft"
 * import { Simulation } from "titan-raft/testing"
 *
 * const orders = JobQueue.make({ name: "orders", payload: Schema.Int })
 *
 * it.effect("every accepted order is shipped", () =>
 *   Simulation.checkService({
 *     world: () => ({ accepted: new Set<number>(), shipped: new Set<number>() }),
 *     layer: ({ shipped }) =>
 *       Layer.effectDiscard(Effect.gen(function*() {
 *         const queue = yield* orders
 *         yield* Effect.forkScoped(queue.work((id) => Effect.sync(() => void shipped.add(id))))
 *       })),
 *     request: Effect.fn(function*({ accepted }, { id }) {
 *       yield* (yield* orders).add(id)
 *       accepted.add(id)
 *     }),
 *     rules: { "no order is lost": ({ accepted, shipped }) => [...accepted].every((id) => shipped.has(id)) }
 *   }, { seeds: 1, faultyMs: 3000 }))
 * ```
 *
 * @category running
 * @since 0.2.0
 */
export const checkService = <W, S>(
  service: Service<W, S>,
  options: ServiceCheck.ServiceOptions = {}
): Effect.Effect<ServiceCheck.ServiceChecked, SimulationFailed> =>
  Effect.mapError(ServiceCheck.check(service, options), (failure) => new SimulationFailed(failure))
