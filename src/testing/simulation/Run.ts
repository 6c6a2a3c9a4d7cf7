/**
 * One simulated run: real nodes with in-memory storage and network, and the clients and faults that
 * a seed has planned (`Swarm.ts`). When the faults have ended, the cluster must recover within a
 * time limit.
 *
 * @since 0.1.0
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { members } from "../../domain/Configuration.ts"
import { countingFromOne } from "../../domain/Numbering.ts"
import * as Settings from "../../domain/Settings.ts"
import { describeDifference } from "../../services/status/StateComparison.ts"
import { testedLayers } from "../cluster/ClusterOptions.ts"
import { Draws } from "../Draws.ts"
import type { Outcome } from "../history/Outcome.ts"
import { CurrentRecorder, type Limits, type RecordedRun, Recorder } from "../picture/Recorder.ts"
import * as Trace from "../picture/Trace.ts"
import { Violation } from "../rules/Figure3.ts"
import type { Observed } from "../rules/Observed.ts"
import * as TestCluster from "../TestCluster.ts"
import * as CalmRequests from "./CalmRequests.ts"
import * as Clients from "./Clients.ts"
import { Deployment } from "./Deployment.ts"
import * as FailureDrill from "./FailureDrill.ts"
import { Injector } from "./Faults.ts"
import { recordFaults } from "./FaultTexts.ts"
import * as KeyValueWorkload from "./KeyValueWorkload.ts"
import { becomeWhole, patienceMs, recover, type Recovered, type Running } from "./LivenessCheck.ts"
import type { Maintainer } from "./Maintenance.ts"
import { Operator } from "./Operator.ts"
import * as PackingClient from "./PackingClient.ts"
import * as PriorityCheck from "./PriorityCheck.ts"
import { Deadlock, Livelock, Simulator } from "./Simulator.ts"
import type { Plan } from "./Swarm.ts"
import * as SwitchCheck from "./SwitchCheck.ts"
import { TimeJumps } from "./TimeJumps.ts"
import type { Workload } from "./Workload.ts"

export { recoveryMsMax } from "./LivenessCheck.ts"

/**
 * Statistics of a run.
 *
 * @category models
 * @since 0.1.0
 */
export type Counts = {
  readonly simulatedMs: number
  readonly steps: number
  readonly messages: number
  /** Terms that had a leader. */
  readonly leaders: number
  readonly committed: number
  readonly faults: number
  /**
   * `acts` counts the operator's planned actions. `changed` and `transferred` count the membership
   * changes and leadership transfers that the operator saw succeed.
   */
  readonly acts: number
  readonly changed: number
  readonly transferred: number
  /**
   * `sessions` counts the client sessions that were opened, `retried` the times that a session's
   * command was sent again, and `expired` the commands that failed because their session expired.
   */
  readonly sessions: number
  readonly retried: number
  readonly expired: number
  /** Committed entries that hold several simultaneous commands of a client. */
  readonly packs: number
  readonly done: number
  readonly notApplied: number
  readonly unknown: number
  /** The time from the end of the faults until all nodes agreed. */
  readonly recoveredMs: number
}

/**
 * The result of a run.
 *
 * @category models
 * @since 0.1.0
 */
export interface Report {
  readonly plan: Plan
  readonly counts: Counts
  readonly violation: { readonly property: string; readonly detail: string } | undefined
  /** The time until all nodes agreed, as a fraction of the time allowed. */
  readonly recovery: number
  /** One line per event; empty without the option `trace`. */
  readonly trace: ReadonlyArray<string>
  /** The history of the clients, as JSON lines. */
  readonly history: string
  /** The data for the HTML picture of the run; `undefined` without the option `record`. */
  readonly recorded?: RecordedRun
}

/**
 * Waits for the last request of every client. The faults have ended, so each request must be
 * answered or given up in time. Otherwise this fails with a violation of "Liveness".
 */
const answered = ({ plan }: Running, asking: Effect.Effect<void>): Effect.Effect<void, Violation> => {
  const duration = plan.clients.patienceMs + patienceMs(plan)
  const detail = `a client waits for an answer for ${duration} ms without faults`
  return Effect.timeoutOrElse(asking, { duration, orElse: () => Effect.fail(new Violation("Liveness", detail)) })
}

/**
 * Returns the time after which a run counts as endless, in milliseconds. It is far more than all
 * waits of a run together may take.
 */
const computeEndMs = ({ plan, session }: Pick<Running, "plan" | "session">): number => {
  const calmCommands = (session.setup?.length ?? 0) + (plan.commands ?? 0)
  return plan.faultyMs + plan.clients.patienceMs + (endTimeouts + calmCommands) * electionMs(plan)
}

const endTimeouts = 1000

const electionMs = ({ settings }: Plan): number =>
  settings.electionTimeoutMsMax ?? Settings.defaults.electionTimeoutMsMax

/**
 * Checks that all members have applied every entry, and that subscribers have caught up. It is a
 * plain generator, because wrapping it in an effect would change the order in which fibers run, and
 * existing seeds would no longer repeat their runs.
 */
function* checkEnd(running: Running, caughtUp: Effect.Effect<void> | undefined): Effect.fn.Return<void, Violation> {
  const { cluster } = running
  if (caughtUp !== undefined) yield* caughtUp
  const { leader } = yield* becomeWhole(running)
  for (const id of members(leader.configuration)) {
    const { lastApplied } = yield* cluster.node(id).status
    cluster.guard(() => cluster.figure3.sawEnd(id, lastApplied))
    // Take a snapshot, because the cluster checks the table of sessions in every snapshot.
    yield* Effect.ignore(cluster.node(id).takeSnapshot)
  }
}

/** Runs the clients. In two of three runs, a workload that allows packs gets a client for them. */
const runClients = (
  { cluster, plan, session }: Running,
  options: Clients.Options,
  draws: Draws,
  request: (client: Clients.Client) => Effect.Effect<Outcome<unknown>>
): Effect.Effect<void> => {
  const usual = Clients.run(cluster, options, draws, request)
  // These draws are separate, so that the other clients don't depend on them.
  const ofPacks = new Draws(~plan.seed).fork()
  if (session.allowsPacks !== true || options.count === 0 || ofPacks.happens(1 / 3)) return usual
  const packing = PackingClient.run(cluster, options, ofPacks, request)
  return Effect.all([usual, packing], { concurrency: "unbounded", discard: true })
}

/** Runs the clients and faults, then the recovery. Returns how long the recovery took. */
const scenario = Effect.fnUntraced(function*(
  running: Running & {
    readonly injector: Injector
    readonly deployment: Deployment | undefined
    readonly maintainer: Maintainer | undefined
  },
  draws: Draws,
  note: (text: string) => void
) {
  const { cluster, deployment, injector, maintainer, operator, plan, session, sessions, simulator } = running
  const { clients, faults, faultyMs } = plan
  yield* Effect.forEach(cluster.ids, injector.watch, { discard: true })
  const caughtUp = session.subscribe && (yield* session.subscribe(cluster.client))
  yield* CalmRequests.setUp(running, draws)
  const jumps = new TimeJumps(running, note)
  const startMs = session.setup?.length ? simulator.nowMs : 0
  let answeredCommands = 0
  const count = ({ _tag }: Outcome<unknown>) => Effect.sync(() => answeredCommands += Number(_tag === "Done"))
  // The last requests may still be waiting for answers when the recovery begins.
  const asking = yield* Effect.forkChild(runClients(
    running,
    {
      ...clients,
      untilMs: startMs + faultyMs,
      nowMs: () => simulator.nowMs,
      untilAnsweredMs: computeEndMs(running),
      sessionCounts: sessions,
      needsNoEntry: session.needsNoEntry
    },
    draws.fork(),
    (client) => {
      jumps.onRequest()
      const isRead = !client.isBurst && client.draws.happens(clients.readRatio)
      const request = session.request(client, isRead)
      return isRead || plan.commands === undefined ? request : Effect.tap(request, count)
    }
  ))
  const happening = Effect.forEach(faults, injector.inject, { concurrency: "unbounded", discard: true })
  // The operator may still be waiting for the answer to its last action.
  const operating = yield* Effect.forkChild(operator?.perform ?? Effect.void)
  const parts = operator && { cluster, injector, operator, tell: note }
  const tasks = parts && maintainer?.perform(parts, plan.maintenance?.tasks ?? [])
  const maintaining = tasks && (yield* Effect.forkChild(tasks))
  const perform = session.rollsBack ? "performWithRollback" : "perform"
  const deploying = deployment === undefined
    ? []
    : [deployment[perform]({ cluster, injector, tell: note }, faultyMs, draws.fork())]
  yield* Effect.all([happening, ...deploying, Effect.sleep(faultyMs)], { concurrency: "unbounded", discard: true })
  operator?.end()
  yield* injector.calm
  note("the faults have ended")
  if (maintaining !== undefined) yield* Fiber.join(maintaining)
  if (session.rollsBack) yield* SwitchCheck.check(running, draws.fork())
  const recovered = yield* recover(running, Fiber.join(operating), draws.fork())
  yield* answered(running, Fiber.join(asking))
  if (parts !== undefined && maintainer !== undefined) yield* maintainer.check(parts)
  yield* CalmRequests.sendMore(running, draws, answeredCommands)
  yield* jumps.finish()
  yield* checkEnd(running, caughtUp)
  if (plan.drill !== undefined) {
    yield* FailureDrill.run(running, injector, plan.drill)
    yield* becomeWhole(running)
    yield* checkEnd(running, caughtUp)
    yield* PriorityCheck.run(running, plan.drill)
  }
  return recovered
}, Effect.scoped)

type Options = {
  /** Keeps one line per event. Default false. */
  readonly trace?: boolean
  /** Keeps everything that the HTML picture of the run needs. Default false. */
  readonly record?: boolean
}

const alarmIn = ({ event }: Observed): Violation | undefined => {
  if (event._tag !== "Compared") return undefined
  const { diverged, index, machines: [machine] } = event
  if (machine === undefined) return undefined
  const servers = diverged.length === 0 ? "no majority agrees" : `the majority outvotes ${diverged.join(", ")}`
  const detail = `the hashes of ${describeDifference({ machine, index })} differ, and ${servers}`
  return new Violation("all servers have the same state", detail)
}

/**
 * Picks the violation to report. `broken` comes from the test's checks, and `alarm` from the
 * servers' own comparison of their state hashes. `broken` wins, because it has more detail. A
 * liveness failure also mentions the alarm, because a server that has diverged stops serving.
 */
const withAlarm = (broken: Violation | undefined, alarm: Violation | undefined): Violation | undefined => {
  if (broken?.property === "Liveness" && alarm !== undefined) broken.message += `. Before that, ${alarm.message}`
  return broken ?? alarm
}

/** Records the events of a run. */
class Notes {
  readonly trace: Array<string> = []
  /** Terms in which a leader has told another server to stand for election (a transfer). */
  readonly handedOver = new Set<number>()
  steps = 0
  /** The first difference that the servers have found when they compared their state hashes. */
  alarm: Violation | undefined
  readonly #simulator: Simulator
  readonly #isTraced: boolean

  constructor(simulator: Simulator, isTraced: boolean) {
    this.#simulator = simulator
    this.#isTraced = isTraced
  }

  readonly note = (text: string): void => {
    if (this.#isTraced) this.trace.push(Trace.noteText(this.#simulator.nowMs, text))
  }

  readonly observe = (observed: Observed): void => {
    this.steps++
    this.alarm ??= alarmIn(observed)
    for (const command of observed.commands) {
      if (command._tag === "Send" && command.message._tag === "TimeoutNow") this.handedOver.add(command.message.term)
    }
    if (!this.#isTraced) return
    this.trace.push(Trace.stepText(this.#simulator.nowMs, observed))
    const changed = Trace.configurationText(observed)
    if (changed !== undefined) this.note(changed)
  }
}

/**
 * Limits on what is recorded for the HTML picture of a run. Once a limit is reached, later events
 * replace earlier ones.
 */
const recorded: Limits = { happenings: 500_000, states: 100_000, snapshotBytes: 512 << 20 }

/** Starts the cluster of a run, and creates its operator. */
const makeRunning = Effect.fnUntraced(function*(
  { plan, session, simulator }: Pick<Running, "plan" | "session" | "simulator">,
  seed: number,
  notes: Notes,
  recorder: Recorder | undefined
) {
  const { earlierStateMachine: earlier, stateMachine } = session
  const deployment = earlier === undefined ? undefined : new Deployment(earlier, stateMachine)
  const program = deployment?.stateMachine ?? stateMachine
  const maintainer = plan.maintenance?.start(program)
  const cluster = yield* TestCluster.make({
    size: plan.size,
    spares: plan.operator?.spares ?? 0,
    stateMachine: program,
    seed,
    settings: { compareIntervalMs: 2 * electionMs(plan), ...plan.settings },
    numbering: plan.numbering ?? countingFromOne,
    requestTimeoutMs: plan.requestTimeoutMs,
    waitingRequestsMax: plan.waitingRequestsMax,
    network: { ...plan.calm.network, after: (delayMs, arrive) => void simulator.after(delayMs, arrive) },
    ...testedLayers(plan),
    ...maintainer?.options,
    observe: (observed) => {
      notes.observe(observed)
      maintainer?.observe(observed)
    }
  })
  const { handedOver, note } = notes
  const checked = deployment !== undefined && session.rollsBack ? deployment.checkingStarts(cluster) : cluster
  const disturbed: TestCluster.TestCluster = maintainer === undefined
    ? checked
    : { ...checked, restart: (id) => maintainer.restart(checked, id) }
  const injector = new Injector(disturbed, plan.calm, note, recorder && recordFaults(recorder))
  const parts = { cluster, injector, tell: note }
  const upgrade = deployment?.upgrade.bind(deployment, parts)
  const operator = plan.operator === undefined ? undefined : new Operator({ ...parts, upgrade }, plan.operator)
  const sessions = { opened: 0, retried: 0, expired: 0 }
  return { plan, simulator, cluster, injector, deployment, maintainer, session, sessions, operator, handedOver }
})

/**
 * Runs `plan` to its end.
 *
 * The call is synchronous, and simulated time costs no real time. The same plan and workload give
 * the same report.
 */
export const run = (plan: Plan, workload: Workload, options: Options = {}): Report => {
  const draws = new Draws(Math.imul(plan.seed, 0x85ebca6b) ^ 0x5bd1e995)
  const simulator = new Simulator({ seed: draws.below(2 ** 32), yieldEveryOps: plan.yieldEveryOps })
  const notes = new Notes(simulator, options.trace === true)
  const recorder = options.record === true ? new Recorder(() => simulator.nowMs, recorded) : undefined
  let lastNs = 0
  const nowNs = () => lastNs = Math.max(lastNs + 1, Math.round(simulator.nowMs * 1e6))
  let running: Running | undefined
  const session = (plan.maintenance?.usesSingleKeys ? KeyValueWorkload.workload : workload).start({
    draws: draws.fork(),
    nowNs,
    completeUpTo: (index) => running?.cluster.figure3.packs.completeUpTo(index) ?? index
  })

  const program = Effect.gen(function*() {
    // The scope is never closed. Its fibers stop anyway when the simulator stops running them.
    const scope = yield* Scope.make()
    const context = Context.make(Scope.Scope, scope).pipe(Context.add(CurrentRecorder, { recorder }))
    const making = makeRunning({ plan, session, simulator }, draws.below(2 ** 32), notes, recorder)
    const made = yield* Effect.provideContext(making, context)
    running = made
    return yield* scenario(made, draws, notes.note)
  })

  const endMs = computeEndMs({ plan, session })
  const violated = () =>
    running?.cluster.violation()
      ?? (simulator.nowMs > endMs ? new Violation("Liveness", `the run has not ended after ${endMs} ms`) : undefined)
  const outcome = withoutStacks(options.trace !== true, () => ended(simulator, program, violated))
  const broken = session.mistake?.() ?? (outcome instanceof Violation ? outcome : undefined)
  const [finding] = broken === undefined ? session.findings() : []
  const violation = finding === undefined ? withAlarm(broken, notes.alarm) : undefined
  const report: Report = {
    plan,
    trace: [...notes.trace],
    history: session.history(),
    ...(recorder === undefined ? {} : { recorded: { recorder, calls: session.calls?.() ?? [] } }),
    recovery: outcome instanceof Violation ? 0 : outcome.tookMs / outcome.withinMs,
    violation: violation !== undefined
      ? { property: violation.property, detail: violation.message + hintFor(plan, violation) }
      : finding !== undefined
      ? { property: finding.split(":", 1)[0] ?? finding, detail: finding }
      : undefined,
    counts: {
      simulatedMs: simulator.nowMs,
      steps: notes.steps,
      recoveredMs: outcome instanceof Violation ? 0 : outcome.tookMs,
      ...countEvents(plan, running),
      ...session.counts()
    }
  }
  if (running !== undefined && hasOwnLayers(plan)) closeLayers(running)
  return report
}

const hasOwnLayers = ({ storage, transport }: Plan): boolean => (storage ?? transport) !== undefined

/**
 * Stops the nodes after the run, because a user's own storage or transport may hold open files. No
 * simulated time passes.
 */
const closeLayers = ({ cluster, simulator }: Running): void => {
  const crashes = cluster.ids.map((id) => cluster.crash(id))
  const stop = () => simulator.run(Effect.all(crashes, { concurrency: "unbounded" }), { until: () => true })
  // Ignore errors. After a livelock the simulator throws again, and the run's report already has
  // that error.
  Effect.runSync(Effect.ignore(Effect.try(stop)))
}

const hintFor = (plan: Plan, { property }: Violation): string =>
  property === "Liveness" && hasOwnLayers(plan)
    ? ". This simulation can't wait for promises or real timers; if your storage or transport does, use TestCluster"
    : ""

const countEvents = (plan: Plan, running: Running | undefined) => ({
  messages: running?.cluster.network.delivered() ?? 0,
  leaders: running?.cluster.figure3.leaders.size ?? 0,
  committed: running?.cluster.figure3.committed.filter(() => true).length ?? 0,
  faults: plan.faults.length,
  acts: plan.operator?.acts.length ?? 0,
  changed: running?.operator?.counts.changed ?? 0,
  transferred: running?.operator?.counts.transferred ?? 0,
  sessions: running?.sessions.opened ?? 0,
  retried: running?.sessions.retried ?? 0,
  expired: running?.sessions.expired ?? 0,
  packs: running?.cluster.figure3.packs.count ?? 0
})

/**
 * Runs `f` without capturing stack traces, if `isWanted`. Every refused request creates an error,
 * and most of its cost would be a trace that nobody reads.
 */
const withoutStacks = <A>(isWanted: boolean, f: () => A): A => {
  const limit = Error.stackTraceLimit
  if (isWanted) Error.stackTraceLimit = 0
  try {
    return f()
  } finally {
    Error.stackTraceLimit = limit
  }
}

/**
 * Returns the result of the program, or the first violation. The run stops at a violation, because
 * later events prove nothing.
 */
const ended = (
  simulator: Simulator,
  program: Effect.Effect<Recovered, Violation>,
  violated: () => Violation | undefined
): Recovered | Violation => {
  try {
    const exit = simulator.run(program, { until: () => violated() !== undefined })
    const violation = violated()
    if (violation !== undefined || exit === undefined) {
      return violation ?? new Violation("the run", "stopped without a result")
    }
    if (Exit.isSuccess(exit)) return exit.value
    const error = Cause.squash(exit.cause)
    return error instanceof Violation ? error : new Violation("no defects", Cause.pretty(exit.cause))
  } catch (error) {
    if (error instanceof Deadlock || error instanceof Livelock) return new Violation("Liveness", error.message)
    // The error comes from outside a fiber, for example from the arrival of a message.
    return new Violation("no defects", error instanceof Error ? error.stack ?? error.message : String(error))
  }
}
