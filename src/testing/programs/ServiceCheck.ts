/**
 * Runs a user's service with one seed after another, as several simulated processes, called
 * *programs*. If a run fails, removes the faults that the failure doesn't need.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as OwnLayers from "../../services/adapters/OwnLayers.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import type { TestHooks, Timetable } from "../../services/time/TestHooks.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { type TestedLayers, testedLayers } from "../cluster/ClusterOptions.ts"
import * as ServerProgram from "../cluster/Program.ts"
import { seededClient, seededHooks, warningOnce } from "../cluster/SeededHooks.ts"
import * as ServerOptions from "../cluster/ServerOptions.ts"
import { optionsText } from "../simulation/ReplayText.ts"
import { withAimed } from "./AimedPlan.ts"
import {
  aimedKinds,
  type Common,
  isAimed,
  type Kind,
  type Plan,
  plan as planOf,
  type Scale,
  scaleDefault
} from "./plan.ts"
import { format, prepare, type Report } from "./run.ts"
import { startBeforeJob } from "./Schedules.ts"
import { Servers } from "./Servers.ts"
import { type Limits, type Service, ServiceSession } from "./Service.ts"
import { numbersOf, shrink } from "./ServiceShrinking.ts"
import type { Feature } from "./Stage.ts"
import { EndlessWait, WaitingSimulator } from "./WaitingSimulator.ts"

const kinds = [
  "Kill",
  "KillBeforeWrite",
  "KillAfterWrite",
  "CutAfterWrite",
  "Stop",
  "Pause",
  "Cut",
  "Late",
  "WallClock",
  "CrashLeader",
  "IsolateLeader",
  "PauseLeader",
  "Outage",
  "Transfer",
  ...aimedKinds
] as const satisfies ReadonlyArray<Kind>

/**
 * Options for `checkService`: how many runs to make, and what they have in common.
 *
 * @category options
 * @since 0.2.0
 */
export interface ServiceOptions extends TestedLayers {
  /** The number of seeds, 10 by default. The first is `firstSeed`, 1 by default. */
  readonly seeds?: number
  readonly firstSeed?: number
  /**
   * The number of simulated processes that run the service. By default, the seed chooses 2 or 3.
   */
  readonly programs?: number
  /** The number of servers. By default, the seed chooses 1 or 3. */
  readonly size?: number
  /**
   * The simulated time with requests and faults, in milliseconds. Default 10,000. A fault that
   * lasts until a lease has expired lengthens the run by its duration.
   */
  readonly faultyMs?: number
  /**
   * The simulated time between the last request and the check of the rules, in milliseconds.
   * Default 60,000. Keep it above the `ttl` of the service's workers and elected leaders, so that a
   * killed one is replaced before the check. `settleMs` and `faultyMs` are each limited to an hour,
   * because the simulation can't skip idle time.
   */
  readonly settleMs?: number
  /**
   * The kinds of faults that a seed chooses from. Default: all. The following kinds don't begin at
   * a fixed time, but wait for an action of the service:
   *
   * - `PauseHolder`, `CutHolder`: the holder of a lock, job or lease is paused or cut off for
   *   longer than its `ttl`, which lengthens the run. These faults don't wait for the expiry of a
   *   `ttl` above an hour, or of a key's lease above five minutes.
   * - `PauseAfterRead`, `PauseAfterWrite`: a program is paused after a read or a write, so that
   *   other programs can act before its next call.
   * - `LoseAnswer`, `LateWrite`: a write takes effect before or after its call fails.
   * - `LagFollower`: a follower is seconds behind.
   * - `KillScheduled`: a program dies while it runs a rarely scheduled job, such as a nightly one.
   *   For this fault, the seed is simulated a second time, starting shortly before the job is due.
   *   To test the job's next run too, schedule the job every minute.
   */
  readonly kinds?: ReadonlyArray<typeof kinds[number]>
  /** Injects only the faults with these numbers. The report of a failed run lists the numbers. */
  readonly keep?: ReadonlyArray<number>
}

/**
 * The numbers of runs, and of the requests that have succeeded and failed in them.
 *
 * @category models
 * @since 0.2.0
 */
export interface ServiceChecked {
  readonly runs: number
  readonly succeeded: number
  readonly failed: number
}

const lengthMsMax = 3_600_000

const lowest = { seeds: 1, firstSeed: 0, programs: 1, size: 1, faultyMs: 1, settleMs: 0 }

const problemOf = <W, S>(service: Service<W, S>, options: ServiceOptions): string | undefined => {
  const missing = (["world", "layer", "request"] as const).find((name) => typeof service[name] !== "function")
  if (missing !== undefined) return `${missing} must be a function, because every run calls it anew`
  const rules = Object.values(service.rules ?? {})
  if (rules.length === 0 || rules.some((rule) => typeof rule !== "function")) {
    return "rules must be an object with functions by name, such as { \"none is lost\": (world) => world.lost === 0 }"
  }
  for (const [name, min] of Object.entries(lowest)) {
    const value: number = Reflect.get(options, name) ?? min
    if (!Number.isSafeInteger(value) || value < min) return `${name} must be a whole number from ${min} on`
  }
  if (Math.max(options.faultyMs ?? 0, options.settleMs ?? 0) > lengthMsMax) {
    return "faultyMs and settleMs are at most an hour, because the simulation skips no time; "
      + "give the service shorter delays here, and test the long ones with TestCluster.layer"
  }
  const { keep = [], kinds: given = [] } = options
  if (!Array.isArray(keep) || !keep.every(Number.isInteger)) return "keep must be a list of the numbers of faults"
  const isKnown = Array.isArray(given) && given.every((kind) => kinds.includes(kind))
  return isKnown ? undefined : `kinds must be a list with some of ${kinds.join(", ")}`
}

const misplaced = (given: object, others: object, place: string): string | undefined => {
  const name = Object.keys(others).find((one) => propertiesOf(given)[one] !== undefined)
  return name && `${name} belongs in ${place}`
}

const validate = <W, S>(service: Service<W, S>, options: ServiceOptions): void => {
  const parts = { world: true, layer: true, request: true, rules: true, ...ServerOptions.names } as const
  const numbers = { seeds: true, firstSeed: true, programs: true, size: true, faultyMs: true, settleMs: true } as const
  const ofRuns = { ...numbers, ...OwnLayers.names, kinds: true, keep: true } as const
  const message = misplaced(service, ofRuns, "the second argument, after the service")
    ?? misplaced(options, parts, "the service, beside layer and rules")
    ?? KnownOptions.problem(service, parts, "a simulated service")
    ?? KnownOptions.problem(options, ofRuns, "a simulation")
    ?? OwnLayers.problem(options)
    ?? problemOf(service, options)
  if (message !== undefined) throw new SettingsError({ message })
}

/**
 * The faults that strike when a program writes. `CutAfterWrite` disconnects the program for longer
 * than its client's deadline, so that the outcome of the write stays unknown.
 */
const atWrites: NonNullable<Scale["always"]> = [
  { kind: "KillBeforeWrite", everyMs: 5000, ms: 0 },
  { kind: "KillAfterWrite", everyMs: 2500, ms: 0 },
  { kind: "CutAfterWrite", everyMs: 10_000, ms: 5000 }
]

const scaleOf = ({ faultyMs = 10_000, kinds: wanted = kinds, programs, size }: ServiceOptions): Scale => ({
  ...scaleDefault,
  sizes: size === undefined ? scaleDefault.sizes : [size],
  programs: programs === undefined ? [2, 3] : [programs],
  faultyMs: [faultyMs],
  faults: faultyMs / 2500,
  always: atWrites.filter(({ kind }) => wanted.some((one) => one === kind)),
  lateMsMax: Math.ceil(faultyMs / 2)
})

const run = Effect.fnUntraced(
  function*<W, S>(
    service: Service<W, S>,
    plan: Plan,
    limits: Limits,
    layers: TestedLayers,
    warn: (text: string) => void
  ) {
    const { node, prepare: migrating, stateMachine } = yield* ServerProgram.make({
      ...service,
      size: plan.size,
      seed: plan.seed
    })
    const schedules = new Map<string, Timetable>()
    let pid = 0
    let ofDatabases = {}
    const feature: Feature = {
      name: plan.feature,
      outlivesWork: true,
      clientOptions: service.client,
      client: (make, draws, name) => {
        const hooks: TestHooks = {
          ...seededHooks(draws.fork(), ++pid),
          warn,
          holding: session.activity.holdingOf(name),
          scheduled: (job, times) => schedules.set(job, times)
        }
        const seeded = seededClient(make, hooks, draws.fork())
        // The first client belongs to the simulated operator, a program that no fault disturbs.
        // That client applies the SQL migrations, and the SQL statements of all programs wait for
        // them.
        return pid === 1
          ? Effect.map(Effect.flatMap(seeded, migrating), (client) => ofDatabases = client)
          : Effect.map(seeded, (client) => ({ ...ofDatabases, ...client }))
      },
      start: () => session
    }
    const { isBroken, program, report, simulator, stage } = prepare(plan, feature, {
      isTraced: true,
      simulator: (given) => new WaitingSimulator(given),
      servers: (given) => new Servers({ ...given, ...layers, node, stateMachine })
    })
    const session: ServiceSession<W, S> = new ServiceSession(service, stage, plan, limits)
    const exit = yield* Effect.promise(() => simulator.runWaiting(program, isBroken))
    const { failed, lastError, requests, story, succeeded } = session
    const ran = { ...report(exit), succeeded, failed, lastError, requests, schedules, story: story.lines() }
    for (const end of [session.close, stage.servers.stop]) yield* Effect.promise(() => simulator.runWaiting(end))
    const error = exit?._tag === "Failure" ? Cause.squash(exit.cause) : undefined
    return error instanceof EndlessWait ? yield* Effect.die(error) : ran
  },
  Effect.scoped,
  Effect.uninterruptible
)

/** The most events that a report lists, counted from the end of the run. */
const eventsMax = 20

const differs = "This seed gave another run when it was repeated. Take time and random numbers from Effect, "
  + "and keep all state in the layer or in the world."

/**
 * Implements `Simulation.checkService`. If a seed breaks a rule, fails with the fields for a
 * `SimulationFailed` error.
 */
export const check = Effect.fnUntraced(function*<W, S>(service: Service<W, S>, options: ServiceOptions) {
  validate(service, options)
  const { firstSeed = 1, seeds = 10, settleMs = 60_000 } = options
  const wanted: ReadonlyArray<Kind> = options.kinds ?? kinds
  const atAnyTime = wanted.filter((_tag): _tag is Common => !_tag.endsWith("Write") && !isAimed({ _tag }))
  const warn = warningOnce()
  const runSeed = (seed: number, startMs?: number, keep = options.keep, requestsMax = Infinity) => {
    const plan = withAimed(
      planOf(seed, ["the service"], { scale: scaleOf(options), kinds: atAnyTime }),
      wanted.filter((kind) => kind !== "KillScheduled" || startMs !== undefined),
      Durations.normalized(service.client?.deadlineMs)
    )
    const faults = plan.faults.filter(({ number }) => keep?.includes(number) ?? true)
    return run(
      service,
      { ...plan, faults, epochMs: startMs ?? plan.epochMs },
      { settleMs, requestsMax },
      testedLayers(options),
      warn
    )
  }
  const fail = (report: Report, warning = "") => {
    const { seed } = report.plan
    const keep = numbersOf(report)
    const again = optionsText({ ...options, firstSeed: seed, seeds: 1, keep })
    const message = format(report, `Simulation.checkService(service, ${again})${warning}`, eventsMax)
    return Effect.fail({ seed, keep, property: report.violation?.property ?? "", message })
  }
  let succeeded = 0
  let failed = 0
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const first = yield* runSeed(seed)
    const startMs = first.violation === undefined ? startBeforeJob(first.schedules, first.plan) : undefined
    const report = startMs === undefined ? first : yield* runSeed(seed, startMs)
    if (report.violation !== undefined) {
      const { isRepeatable, smallest } = yield* shrink(
        report,
        (keep, requestsMax) => runSeed(seed, startMs, keep, requestsMax)
      )
      return yield* fail(smallest, isRepeatable ? "" : `\n${differs}`)
    }
    succeeded += report.succeeded
    failed += report.failed
    // Fail if no request has succeeded, because most rules hold for a service that does nothing.
    if (succeeded === 0 && seed === firstSeed + seeds - 1) {
      const detail = `no request has succeeded, so the rules prove nothing. The last error: ${report.lastError}`
      return yield* fail({ ...report, violation: { property: "some request succeeds", detail } })
    }
    // Let Node run between the seeds, so that a test that times out can be interrupted.
    yield* Effect.yieldNow
  }
  return { runs: seeds, succeeded, failed } satisfies ServiceChecked
})
