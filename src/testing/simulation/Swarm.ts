/**
 * Everything about a run that its seed decides: the size of the cluster, its settings, the load of
 * its clients, and the time and kind of each fault. Most runs lack most kinds of faults, so that
 * rare combinations of a few kinds happen too (swarm testing; Groce et al., ISSTA 2012).
 *
 * @since 0.1.0
 */
import type { NodeId } from "../../domain/NodeId.ts"
import type { Numbering } from "../../domain/Numbering.ts"
import * as Settings from "../../domain/Settings.ts"
import * as TransportMemory from "../../layers/peer/TransportMemory.ts"
import * as OwnLayers from "../../services/adapters/OwnLayers.ts"
import { type TestedLayers, testedLayers } from "../cluster/ClusterOptions.ts"
import { Draws } from "../Draws.ts"
import { drawDrill, type Drill } from "./DrillPlan.ts"
import type { Calm, Fault, Kind, Planned, Target } from "./Faults.ts"
import type { Maintenance } from "./Maintenance.ts"
import { actKinds, type OperatorPlan, type PlannedAct } from "./Operator.ts"

/**
 * The behavior of the clients in a run. The workload decides what they ask.
 *
 * @category models
 * @since 0.1.0
 */
export interface Clients {
  readonly count: number
  /** The longest pause between two requests of one client, in milliseconds. */
  readonly pauseMsMax: number
  /** The fraction of requests that are reads, from 0 to 1. */
  readonly readRatio: number
  /**
   * The fraction of clients that use `RaftClient`, which finds the leader. The others ask any node
   * directly, deposed leaders included.
   */
  readonly followingRatio: number
  /**
   * The fraction of requests that are a burst of `burst` writes to one node. No client waits for
   * their answers.
   */
  readonly burstRatio: number
  readonly burst: number
  /** The longest time that a client waits for an answer, in milliseconds. */
  readonly patienceMs: number
  /**
   * `sessionRatio` is the fraction of clients that write through a session and repeat unanswered
   * commands. `sessionShare` is the number of clients that share one session.
   */
  readonly sessionRatio: number
  readonly sessionShare: number
}

/**
 * Everything that is decided about a run before it begins.
 *
 * @category models
 * @since 0.1.0
 */
export interface Plan extends TestedLayers {
  readonly seed: number
  readonly size: number
  readonly settings: Partial<Settings.Settings>
  readonly requestTimeoutMs: number
  readonly waitingRequestsMax: number
  /** The average number of operations after which a fiber yields (`Simulator.Options`). */
  readonly yieldEveryOps: number
  readonly calm: Calm
  readonly clients: Clients
  /** The time during which faults happen, in milliseconds. Afterwards the cluster must recover. */
  readonly faultyMs: number
  /** The least number of commands. The run sends the missing ones after the recovery. */
  readonly commands?: number | undefined
  /** The faults, in the order in which they begin. */
  readonly faults: ReadonlyArray<Planned>
  /** The operator that changes the cluster, if there is one. */
  readonly operator: OperatorPlan | undefined
  /** The first term and index of the new cluster. Default: from 1. */
  readonly numbering?: Numbering
  /**
   * A final check of fault tolerance: some disks slow down or hang, and then as many servers crash
   * as `titan status` says may fail.
   */
  readonly drill?: Drill | undefined
  /** @internal */
  readonly maintenance?: Maintenance
}

/**
 * Values for a run that replace those drawn from the seed.
 *
 * @category models
 * @since 0.1.0
 */
export interface Overrides extends TestedLayers {
  readonly size?: number
  readonly settings?: Partial<Settings.Settings>
  /**
   * The time during which faults happen, in milliseconds. Default: 10, 20 or 40 of the longest
   * election timeouts.
   */
  readonly faultyMs?: number
  /**
   * The least number of commands in a run. If fewer were answered during the faults, the run sends
   * the rest once the cluster has recovered. Default: 100 in `Simulation.check`, and otherwise 0.
   */
  readonly commands?: number
  /** A node's time limit for a request, in milliseconds. Default: 200, 1,000 or 5,000. */
  readonly requestTimeoutMs?: number
  /** The kinds of faults that may happen. Default: all. */
  readonly kinds?: ReadonlyArray<Kind>
  /** Keeps only the faults and operator actions with these numbers. */
  readonly keep?: ReadonlyArray<number>
  /** Runs with an operator, or without one. Default: most runs have one. */
  readonly operator?: boolean
  /** Gives a session to all clients, or to none. Default: to some of them, in most runs. */
  readonly sessions?: boolean
  /**
   * Changes the plan that the seed has decided, before `keep` removes faults from it.
   *
   * @internal
   */
  readonly extend?: (plan: Plan) => Plan
}

/** All kinds of faults. */
export const kinds: ReadonlyArray<Kind> = [
  "Loss",
  "Duplication",
  "Delay",
  "Stragglers",
  "CutOneWay",
  "Cut",
  "Isolate",
  "Deaf",
  "Mute",
  "Partition",
  "Chain",
  "SlowLink",
  "Reconnect",
  "Crash",
  "Pause",
  "ClockRate",
  "ClockJump",
  "WallClock",
  "SlowDisk",
  "FailedSync",
  "FullDisk",
  "UnreadableSector",
  "DamagedSnapshot",
  "NoRoom",
  "SlowApply",
  "Busy"
]

/**
 * The pass in which `drawFaults` draws each of these kinds of faults. All other kinds are drawn
 * first, in pass 0, so that the listed kinds don't change what a seed decides about the rest.
 */
const rounds: Partial<Record<Kind, number>> = { NoRoom: 1, SlowApply: 1, Busy: 2 }

/** Faults that make a leader lose its followers. */
const deposers: ReadonlyArray<Kind> = ["Isolate", "Isolate", "Deaf", "Mute", "Partition", "Chain", "Crash", "Pause"]

const makeIds = (size: number): ReadonlyArray<NodeId> => Array.from({ length: size }, (_, i) => `n${i + 1}`)

/** Draws the size of the cluster: mostly 3 or 5, but sometimes another size from 1 to 7. */
const drawSize = (draws: Draws): number => draws.pick([3, 3, 3, 3, 5, 5, 5, 1, 2, 4, 6, 7])

/**
 * Draws the settings for snapshots. Most runs take snapshots so often, and send them in such small
 * pieces, that a snapshot is always being taken or sent.
 */
const drawSnapshots = (draws: Draws): Partial<Settings.Settings> => {
  const isRare = draws.happens(0.2)
  const snapshotEntries = draws.pick([1, 3, 10, 30])
  const logTailEntriesMax = draws.pick([0, 0, 1, 5, 20])
  const snapshotChunkBytes = draws.pick([32, 100, 1000])
  const snapshotBytesPerSecondMax = draws.pick([10_000, 1 << 20])
  const snapshotGrowthPercent = draws.pick([0, 0, 50])
  return isRare
    ? {}
    : { snapshotEntries, logTailEntriesMax, snapshotGrowthPercent, snapshotChunkBytes, snapshotBytesPerSecondMax }
}

/**
 * These two constants apply to runs with lease reads. The leases are configured to tolerate a clock
 * drift of `clockDriftPercentMax`. A `ClockRate` fault picks one of `clockRatesOfLeases`, which
 * stay within that drift.
 */
const clockDriftPercentMax = 20
const clockRatesOfLeases = [0.9, 0.95, 1.05, 1.1]

/** Draws the settings that `given` lacks. Some of the drawn settings depend on the given ones. */
const drawSettings = (draws: Draws, given: Partial<Settings.Settings>): Partial<Settings.Settings> => {
  const drawnMs = draws.pick([50, 100, 150, 150, 300])
  const electionTimeoutMsMin = given.electionTimeoutMsMin ?? drawnMs
  const isSmall = draws.happens(0.5)
  const appendBytesMax = draws.pick([64, 256, 4096])
  // Safety needs neither pre-vote nor check-quorum nor leader stickiness, and a healthy cluster
  // makes progress without them.
  const isBare = draws.happens(0.25)
  const preVote = draws.happens(0.4)
  const checkQuorum = draws.happens(0.4)
  const leaderStickiness = draws.happens(0.4)
  const isSticky = given.leaderStickiness ?? (!isBare || leaderStickiness)
  return {
    electionTimeoutMsMin,
    electionTimeoutMsMax: electionTimeoutMsMin * draws.between(2, 3),
    heartbeatIntervalMs: Math.floor(electionTimeoutMsMin / draws.between(2, 4)),
    ...(isSmall
      ? {
        appendEntriesMax: draws.pick([1, 2, 8]),
        appendBytesMax,
        inflightMessagesMax: draws.pick([1, 2, 8]),
        inflightBytesMax: 4096,
        uncommittedBytesMax: Math.max(appendBytesMax, draws.pick([256, 4096, 1 << 20]))
      }
      : {}),
    ...(isBare ? { preVote, checkQuorum, leaderStickiness } : {}),
    ...drawSnapshots(draws),
    ...(isSticky && draws.happens(0.3) ? { leaseReads: true, clockDriftPercentMax } : {}),
    ...given
  }
}

/**
 * Draws the delays that apply even without faults. They are long enough to matter, but well below
 * the election timeout, because Raft guarantees no progress with longer ones (paper §5.6).
 */
const drawCalm = (draws: Draws, size: number, electionTimeoutMsMin: number): Calm => {
  const delayMsMax = draws.below(Math.max(1, Math.floor(electionTimeoutMsMin / 12)) + 1)
  const drifts = draws.happens(0.3)
  return {
    network: { ...TransportMemory.healthy, delayMsMin: draws.below(delayMsMax + 1), delayMsMax },
    syncDelayMs: draws.happens(0.5) ? 0 : draws.below(Math.max(1, Math.floor(electionTimeoutMsMin / 12)) + 1),
    clockRates: new Map(makeIds(size).map((id) => [id, drifts ? 0.95 + draws.unit() / 10 : 1]))
  }
}

const drawTarget = (draws: Draws, ids: ReadonlyArray<NodeId>): Target => draws.happens(0.5) ? "leader" : draws.pick(ids)

/** Draws two different nodes, or the same one twice if there is only one. */
const drawPair = (draws: Draws, ids: ReadonlyArray<NodeId>): readonly [NodeId, NodeId] => {
  const [a = "n1", b = a] = draws.shuffled(ids)
  return [a, b]
}

const drawGroups = (draws: Draws, ids: ReadonlyArray<NodeId>): ReadonlyArray<ReadonlyArray<NodeId>> => {
  const order = draws.shuffled(ids)
  const at = draws.between(1, Math.max(1, ids.length - 1))
  return [order.slice(0, at), order.slice(at)]
}

interface FaultOptions {
  readonly faultyMs: number
  readonly electionMs: number
  readonly kinds: ReadonlyArray<Kind>
  /** The rates of clocks that run faster or slower than the test's. */
  readonly rates: ReadonlyArray<number>
}

const drawFault = (kind: Kind, draws: Draws, ids: ReadonlyArray<NodeId>, options: FaultOptions): Fault => {
  const { electionMs, rates } = options
  const node = drawTarget(draws, ids)
  const [a, b] = drawPair(draws, ids)
  switch (kind) {
    case "Loss":
    case "Duplication":
      return { _tag: kind, probability: draws.pick([0.02, 0.1, 0.3, 0.6]) }
    case "Delay":
      return { _tag: kind, delayMsMin: 0, delayMsMax: draws.between(1, electionMs) }
    case "Stragglers":
      return { _tag: kind, probability: draws.pick([0.02, 0.1, 0.3]), delayMsMax: draws.between(1, 20 * electionMs) }
    case "CutOneWay":
      return { _tag: kind, from: a, to: b }
    case "Cut":
    case "Reconnect":
      return { _tag: kind, a, b }
    case "Isolate":
    case "Deaf":
    case "Mute":
    case "Pause":
    case "FailedSync":
    case "FullDisk":
    case "NoRoom":
      return { _tag: kind, node }
    case "Partition":
      return { _tag: kind, groups: drawGroups(draws, ids) }
    case "Chain":
      return { _tag: kind, order: draws.shuffled(ids) }
    case "SlowLink":
      return { _tag: kind, from: a, to: b, byMs: draws.between(1, 2 * electionMs) }
    case "Crash":
    case "UnreadableSector":
    case "DamagedSnapshot":
      return { _tag: kind, node, keepUnits: draws.pick([0, 0, 1, 2, 3, 1000]) }
    case "ClockRate":
      return { _tag: kind, node: draws.pick(ids), rate: draws.pick(rates) }
    case "ClockJump":
      return { _tag: kind, node, byMs: draws.between(1, 4 * electionMs) }
    case "WallClock":
      return { _tag: kind, node, byMs: draws.between(-100_000, 100_000) }
    case "Busy":
      return { _tag: kind, node, pauseMsMax: draws.between(1, 3 * electionMs) }
    case "SlowDisk":
      return { _tag: kind, node, syncMs: draws.between(1, 4 * electionMs) }
    case "SlowApply":
      return { _tag: "SlowApply", node, applyMs: draws.between(1, 6 * electionMs) }
    default:
      return kind satisfies never
  }
}

/** Draws faults of the kinds that this run has, some often and some rarely. */
const drawFaults = (draws: Draws, ids: ReadonlyArray<NodeId>, options: FaultOptions): ReadonlyArray<Planned> => {
  const { electionMs, faultyMs } = options
  const share = draws.pick([0.1, 0.2, 0.4])
  // Give most runs a kind of fault that deposes leaders, because most bugs show around a change of
  // leaders.
  const deposing = draws.happens(0.85) ? draws.pick(deposers) : undefined
  const faults: Array<Omit<Planned, "number">> = []
  const drawAll = (kind: Kind): void => {
    const everyMs = electionMs * draws.pick([2, 4, 10, 25])
    // If `isRelay` is true, each fault of this kind begins when the one before it ends. So one node
    // comes back just as another one goes away.
    const isRelay = draws.happens(0.4)
    const longestMs = electionMs * draws.pick([1, 2, 4, 8])
    for (let fromMs = draws.below(everyMs); fromMs < faultyMs;) {
      const toMs = Math.min(fromMs + draws.between(1, longestMs), faultyMs)
      faults.push({ fromMs, toMs, fault: drawFault(kind, draws, ids, options) })
      fromMs = isRelay ? toMs : fromMs + draws.between(1, 2 * everyMs)
    }
  }
  const isPresent = (kind: Kind): boolean => draws.happens(share) || kind === deposing
  for (const round of [0, 1, 2]) {
    for (const kind of options.kinds.filter((kind) => (rounds[kind] ?? 0) === round).filter(isPresent)) drawAll(kind)
  }
  return faults.toSorted((x, y) => x.fromMs - y.fromMs).map(({ fault, fromMs, toMs }, i) => ({
    number: i + 1,
    fromMs,
    toMs,
    fault
  }))
}

/**
 * Draws the operator's actions: membership changes and leadership transfers of a random subset of
 * kinds.
 */
const drawActs = (
  draws: Draws,
  { electionMs, faultyMs, firstNumber }: Pick<FaultOptions, "electionMs" | "faultyMs"> & {
    readonly firstNumber: number
  }
): ReadonlyArray<PlannedAct> => {
  const share = draws.pick([0.3, 0.6, 1])
  const everyMs = electionMs * draws.pick([1, 2, 5, 10])
  const drawn = actKinds.filter(() => draws.happens(share))
  const present = drawn.length === 0 ? [draws.pick(actKinds)] : drawn
  const acts: Array<PlannedAct> = []
  for (let atMs = draws.below(2 * everyMs); atMs < faultyMs; atMs += draws.between(1, 2 * everyMs)) {
    const through = draws.pick(["leader", "leader", "leader", "believer", "anybody"] as const)
    const kind = draws.pick(present)
    const luck = draws.below(2 ** 32)
    acts.push({ number: firstNumber + acts.length, atMs, kind, through, luck })
  }
  return acts
}

/** Returns the plan with only the faults and operator actions that have the given numbers. */
export const keeping = (plan: Plan, numbers: ReadonlyArray<number>): Plan => {
  const kept = new Set(numbers)
  const { drill, faults, maintenance, operator } = plan
  const isKept = ({ number }: { readonly number: number }): boolean => kept.has(number)
  return {
    ...plan,
    ...maintenance && { maintenance: { ...maintenance, tasks: maintenance.tasks.filter(isKept) } },
    faults: faults.filter(isKept),
    drill: drill !== undefined && isKept(drill) ? drill : undefined,
    operator: operator === undefined ? undefined : { ...operator, acts: operator.acts.filter(isKept) }
  }
}

/**
 * Returns the numbers of all faults and operator actions of a plan, and that of its final
 * fault-tolerance check (`drill`).
 */
export const numbersOf = (plan: Plan): ReadonlyArray<number> => {
  const { drill, faults, maintenance, operator } = plan
  const all = [...faults, ...operator?.acts ?? [], ...drill === undefined ? [] : [drill], ...maintenance?.tasks ?? []]
  return all.map(({ number }) => number)
}

/**
 * Draws the limits of sessions. Depending on the draw, sessions expire because there are too many,
 * because they time out, or not at all.
 */
const drawLimits = (draws: Draws, electionMs: number): Partial<Settings.Settings> => ({
  // No learner lags by this many entries in a run, so the choice has no effect. Keep the draw
  // anyway: without it, all later draws would change, and recorded seeds would no longer repeat
  // their runs.
  promotionLagEntriesMax: draws.pick([1e6, 1e7, 1e8, 1e9]),
  // Allow at least as many sessions as there are clients, because a leader at the limit refuses a
  // new session while all others are in use.
  sessionsMax: draws.pick([8, 8, 12, 10_000]),
  sessionTimeoutMs: draws.pick([electionMs, 5 * electionMs, 20 * electionMs, 3_600_000])
})

/**
 * Draws a `logEntriesMax` at which the log is full now and then. Half of the runs get one, provided
 * that it is at least twice `logTailEntriesMax`.
 */
const drawLogEntriesMax = (seed: number, settings: Partial<Settings.Settings>): number | undefined => {
  const drawn = new Draws(Math.imul(seed, 0x27d4eb2f) ^ 0x165667b1).pick([50, 200, 0, 0])
  const { logTailEntriesMax } = { ...Settings.defaults, ...settings }
  return settings.logEntriesMax ?? (drawn > 0 && 2 * logTailEntriesMax <= drawn ? drawn : undefined)
}

const drawClients = (
  draws: Draws,
  sessions: Draws,
  { areInSession, followingRatio }: { readonly areInSession: boolean | undefined; readonly followingRatio: number }
): Clients => {
  const sessionRatio = sessions.pick([0, 0.5, 1, 1])
  return {
    count: draws.pick([1, 2, 3, 6]),
    pauseMsMax: draws.pick([20, 60, 200]),
    readRatio: draws.pick([0.2, 0.5, 0.8]),
    followingRatio,
    burstRatio: draws.pick([0, 0.05, 0.2]),
    burst: draws.pick([3, 10]),
    patienceMs: draws.pick([300, 2000]),
    sessionRatio: areInSession === undefined ? sessionRatio : Number(areInSession),
    sessionShare: sessions.pick([1, 2, 3])
  }
}

const drawOperator = (
  draws: Draws,
  { electionMs, faults, faultyMs, spares }: {
    readonly electionMs: number
    readonly faults: ReadonlyArray<Planned>
    readonly faultyMs: number
    readonly spares: number
  }
): OperatorPlan => ({
  spares,
  acts: drawActs(draws, { electionMs, faultyMs, firstNumber: faults.length + 1 }),
  stopRatio: draws.pick([0, 0.3, 1]),
  patienceMs: draws.pick([2, 10]) * electionMs,
  pauseMsMax: draws.pick([2, 20, electionMs])
})

/**
 * Decides the first term and log index of the cluster. Real clusters derive both from a clock. One
 * simulated cluster in four does so too, with small clock values, and the others count from 1.
 */
const drawNumbering = (seed: number): Pick<Plan, "numbering"> => {
  if (seed % 8 !== 4 && seed % 8 !== 6) return {}
  const draws = new Draws(Math.imul(seed, 0x165667b1))
  return { numbering: { firstTerm: draws.between(10, 50), clockTermMin: 10, indicesPerTerm: draws.pick([3, 20, 100]) } }
}

/** Returns the plan that `seed` decides. */
export const plan = (seed: number, overrides: Overrides = {}): Plan => {
  OwnLayers.check(overrides)
  const draws = new Draws(Math.imul(seed, 0x9e3779b1))
  // `changing` decides about the operator and the sessions. It is a separate random generator, so
  // that these draws don't change the rest of the plan.
  const changing = new Draws(Math.imul(seed, 0xc2b2ae35) ^ 0x27d4eb2f)
  const hasOperator = changing.happens(0.6)
  const size = overrides.size ?? drawSize(draws)
  const drawnSpares = changing.pick(size > 5 ? [1] : [1, 2, 2, 3])
  const spares = overrides.operator ?? hasOperator ? drawnSpares : 0
  const given = overrides.settings ?? {}
  const drawn = drawSettings(draws, given)
  const { electionTimeoutMsMax: electionMs, electionTimeoutMsMin } = { ...Settings.defaults, ...drawn }
  const followingRatio = draws.pick([0, 0.3, 1])
  const electionGraceMsMax = electionMs * new Draws(Math.imul(seed, 0x85ebca6b)).pick([0, 1, 3, 10])
  const settings = { ...drawn, electionGraceMsMax, ...drawLimits(changing, electionMs), ...given }
  const { problems = [] } = { problems: undefined, ...Settings.make(settings) }
  if (problems.length > 0) throw new Error(`these settings cannot be simulated: ${problems.join("; ")}`)
  const faultyMs = overrides.faultyMs ?? electionMs * draws.pick([10, 20, 40])
  const most: Omit<Plan, "faults" | "operator"> = {
    seed,
    size,
    settings,
    requestTimeoutMs: overrides.requestTimeoutMs ?? draws.pick([200, 1000, 5000]),
    waitingRequestsMax: draws.pick([2, 1000, 1000]),
    yieldEveryOps: draws.pick([0, 20, 100, 500]),
    calm: drawCalm(draws, size + spares, electionTimeoutMsMin),
    clients: drawClients(draws, changing, { areInSession: overrides.sessions, followingRatio }),
    faultyMs,
    ...overrides.commands !== undefined && { commands: overrides.commands },
    ...testedLayers(overrides),
    ...drawNumbering(seed)
  }
  const faults = drawFaults(draws, makeIds(size + spares), {
    faultyMs,
    electionMs,
    // A lease is not safe if a clock jumps.
    kinds: (overrides.kinds ?? kinds).filter((kind) => kind !== "ClockJump" || settings.leaseReads !== true),
    rates: settings.leaseReads === true ? clockRatesOfLeases : [0.25, 0.5, 0.9, 1.1, 2, 4]
  })
  // Limit the log only in runs whose disks never fill up. A snapshot that fails for lack of room is
  // retried only after five seconds, and a full log would refuse writes for all that time.
  const isSnapshotting = faults.every(({ fault: { _tag } }) => _tag !== "NoRoom" && _tag !== "FullDisk")
  const logEntriesMax = isSnapshotting ? drawLogEntriesMax(seed, settings) : undefined
  const operator = spares === 0 ? undefined : drawOperator(changing, { electionMs, faults, faultyMs, spares })
  const limited = logEntriesMax === undefined ? settings : { ...settings, logEntriesMax }
  const drill = drawDrill(seed, faults.length + (operator?.acts.length ?? 0) + 1, overrides)
  const usual: Plan = { ...most, settings: limited, faults, operator, drill }
  const whole = overrides.extend?.(usual) ?? usual
  return overrides.keep === undefined ? whole : keeping(whole, overrides.keep)
}
