/**
 * Tells `IdleTime` what happens in a test cluster, and whether the cluster is healthy enough to
 * skip time. `IdleTime` skips time by putting an idle cluster to *sleep*, which stops the nodes'
 * monotonic clocks. A request wakes the cluster. A *disturbance*, such as a fault or an election,
 * wakes it too, and keeps it awake for longer.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { TestClock } from "effect/testing/TestClock"
import * as Configuration from "../../domain/Configuration.ts"
import type { Event } from "../../domain/Event.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader, type NodeState } from "../../domain/NodeState.ts"
import { announcementDelayMs } from "../../domain/Pipeline.ts"
import * as Settings from "../../domain/Settings.ts"
import * as Silences from "../../domain/Silences.ts"
import type * as Step from "../../domain/Step.ts"
import * as TransportMemory from "../../layers/peer/TransportMemory.ts"
import { completed } from "../../services/machine/decorators/InnerMachine.ts"
import * as PromptQueries from "../../services/machine/interface/PromptQueries.ts"
import { CurrentRead, type ReadContext } from "../../services/machine/interface/Requests.ts"
import type * as RaftNode from "../../services/RaftNode.ts"
import { StateMachine } from "../../services/StateMachine.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import { decide } from "../rules/Majorities.ts"
import { aroundCalls } from "./Calls.ts"
import type { CheckedOptions as Options } from "./ClusterOptions.ts"
import type { IdleTime, QuietTimes } from "./IdleTime.ts"
import type { Process } from "./Process.ts"
import { asTestClock, SimulatedTime } from "./SimulatedTime.ts"

const isSameRole = (a: NodeState, b: NodeState): boolean => a.term === b.term && a.role._tag === b.role._tag

const isSamePlace = (a: NodeState, b: NodeState): boolean =>
  isSameRole(a, b) && a.log === b.log && a.commitIndex === b.commitIndex

/**
 * The kinds of events that a healthy cluster has while it serves requests. Any other event counts
 * as a disturbance.
 */
const routine = new Set<Event["_tag"]>(["Ticked", "Received", "Propose", "Applied", "Read", "OpenSession", "Compared"])

/**
 * Returns true if a leader is measuring how long a member has been silent, in order to replace the
 * member after `replaceAfterMs`. Time must not be skipped then, because the leader's clock would
 * stand still.
 */
const countsSilence = (state: NodeState, nowMs: number): boolean => {
  const { heartbeatIntervalMs, keepVoters, replaceAfterMs } = state.settings
  if (keepVoters === 0 || !isLeader(state)) return false
  const { progress } = state.role
  return Configuration.members(state.configuration.latest).some((id) =>
    id !== state.id && nowMs - (progress.get(id)?.lastContactMs ?? nowMs) > 1.5 * heartbeatIntervalMs
    && (Silences.msOf(state, id) ?? 0) < replaceAfterMs
  )
}

/** Wraps `step` so that every step keeps the cluster awake, except routine heartbeat traffic. */
export const withSteps = (idle: IdleTime, step: typeof Step.step): typeof Step.step => (before, event, nowMs) => {
  const stepped = step(before, event, nowMs)
  if (!routine.has(event._tag) || !isSameRole(before, stepped.state)) idle.onActivity()
  else if (event._tag === "Ticked" && countsSilence(stepped.state, nowMs)) idle.onActivity()
  if (!isSamePlace(before, stepped.state)) idle.onChange()
  else if (event._tag !== "Ticked" && event._tag !== "Received") idle.onRoutine()
  return stepped
}

/**
 * Keeps the cluster awake during a node's requests. Otherwise their deadlines would never pass,
 * because the node's clock stops while the cluster sleeps.
 */
export const withNodeRequests = (idle: IdleTime, node: RaftNode.Service): RaftNode.Service => {
  const { changes, halted, measures, status, whileLeading, ...requests } = node
  const woken = Effect.sync(() => idle.onRoutine())
  const wrapped = aroundCalls(requests, { effect: (call) => idle.during(call), stream: Stream.onStart(woken) })
  return { ...wrapped, changes, halted, measures, status, whileLeading }
}

/**
 * Wraps a state machine so that its timers and its `whileLeading` use a clock that keeps running
 * while the cluster sleeps.
 */
export const withUnskippedTime = (
  idle: IdleTime,
  { unskippedClock: clock }: Process,
  layer: Layer.Layer<StateMachine>
): Layer.Layer<StateMachine> => {
  const hooks = { ...TestHooks.none, ...idle.hooks, pause: idle.pause }
  const now = (): number => monotonicMs(clock)
  const unskipped = (read: ReadContext | undefined) => read && { ...read, arrivedMs: read.arrivedMs + idle.skippedMs() }
  const adapted = Effect.map(StateMachine, (given): StateMachine["Service"] => {
    const machine = completed(given)
    const { whileLeading } = machine
    const ask = PromptQueries.of(given)
    const query = PromptQueries.make((bytes, given) => {
      const read = unskipped(given)
      const begun = ask(bytes, read)
      return PromptQueries.isComplete(begun) ? begun : Effect.provideService(begun, CurrentRead, read)
    })
    const nodeHooks = { ...machine.nodeHooks, timeSource: clock }
    if (whileLeading === undefined) return { ...machine, nodeHooks, query }
    return {
      ...machine,
      nodeHooks,
      query,
      whileLeading: (leader) =>
        whileLeading({ ...leader, now }).pipe(
          Effect.provideService(Clock.Clock, clock),
          Effect.provideService(TestHooks.Current, hooks)
        )
    }
  })
  return Layer.provide(Layer.effect(StateMachine, adapted), Layer.provide(layer, Layer.succeed(Clock.Clock, clock)))
}

/**
 * Wraps a network, so that each change of its links or faults counts as a disturbance in
 * `IdleTime`. `isReliable` tells whether heartbeats always arrive in time.
 */
export class WatchedNetwork {
  readonly network: TransportMemory.Network
  #faults: TransportMemory.Faults
  #hasFaultyLinks = false

  constructor(idle: IdleTime, network: TransportMemory.Network, faults: Partial<TransportMemory.Faults> = {}) {
    this.#faults = { ...TransportMemory.healthy, ...faults }
    const changing =
      <Args extends Array<unknown>>(change: (...args: Args) => void, isFaulty?: boolean) => (...args: Args): void => {
        idle.onActivity()
        change(...args)
        this.#hasFaultyLinks = isFaulty ?? this.#hasFaultyLinks
      }
    this.network = {
      ...network,
      cut: changing(network.cut, true),
      slow: changing(network.slow, true),
      isolate: changing(network.isolate, true),
      partition: changing(network.partition, true),
      heal: changing(network.heal, false),
      reconnect: changing(network.reconnect),
      setFaults: changing((changed) => {
        network.setFaults(changed)
        this.#faults = { ...this.#faults, ...changed }
      })
    }
  }

  isReliable({ electionTimeoutMsMin, heartbeatIntervalMs }: Settings.Settings): boolean {
    const { delayMsMax, lossProbability, stragglerProbability } = this.#faults
    return !this.#hasFaultyLinks && lossProbability === 0 && stragglerProbability === 0
      && heartbeatIntervalMs + 2 * delayMsMax < electionTimeoutMsMin
  }
}

/**
 * Returns whether a majority follows one leader, and every member that is up has applied the
 * leader's whole log. Members that are down change nothing until they start.
 */
const isSettled = (statuses: ReadonlyArray<RaftNode.Status>): boolean => {
  const running = statuses.filter(({ isStopped }) => !isStopped)
  const leader = running.find(({ role }) => role === "Leader")
  if (leader === undefined || leader.transferringTo !== undefined) return false
  const members = running.filter(({ id }) => Configuration.isMember(leader.configuration, id))
  // A leadership transfer to a voter of higher priority is due, and needs the nodes' clocks to run.
  const voters = members.filter(({ id }) => leader.configuration.voters.includes(id))
  if (voters.some(({ leaderPriority = 0 }) => leaderPriority > (leader.leaderPriority ?? 0))) return false
  return decide(leader.configuration, (id) => members.some((member) => member.id === id))
    && members.every(({ disk, lastApplied, term }) =>
      term === leader.term && lastApplied === leader.lastLogIndex && disk === "ok"
    )
}

export const skipsIdleTime = (options: Options, clock: Clock.Clock): boolean => {
  const { network, observe, settings, storage, tap, transport } = options
  // A test with one of these options would notice skipped time, because no messages or steps occur
  // while the cluster sleeps, and client sessions don't age.
  const wouldNotice =
    (tap ?? observe ?? storage ?? transport ?? network?.after ?? settings?.sessionTimeoutMs) !== undefined
  return asTestClock(clock) !== undefined && (options.skipIdleTime ?? !wouldNotice)
}

/** No idle time is skipped when the test advances Effect's `TestClock` by less than this. */
const longMoveMs = 60_000
/** In a longer advance of the clock, these last milliseconds run without skipping. */
const lastPartMs = 100

/**
 * Runs `skipping` whenever the test advances Effect's `TestClock` by `longMoveMs` or more, until
 * the scope closes. Shorter advances skip nothing. `TestClock` lets forked fibers run only between
 * two timers, so without the heartbeat timers a test's fibers might not get to run.
 */
const duringLongMoves = (clock: TestClock, skipping: Effect.Effect<never>): Effect.Effect<void, never, Scope.Scope> => {
  const { adjust, currentTimeMillisUnsafe: now, setTime } = clock
  let isOpen = true
  const move = (ms: number, otherwise: Effect.Effect<void>): Effect.Effect<void> =>
    isOpen && ms >= longMoveMs && ms < Infinity
      ? Effect.andThen(Effect.raceFirst(adjust(ms - lastPartMs), skipping), adjust(lastPartMs))
      : otherwise
  const moves: Pick<TestClock, "adjust" | "setTime"> = {
    adjust: (duration) =>
      Effect.suspend(() => move(Duration.toMillis(Duration.fromInputUnsafe(duration)), adjust(duration))),
    setTime: (timestamp) => Effect.suspend(() => move(timestamp - now(), setTime(timestamp)))
  }
  const install = Effect.sync(() => void Object.assign(clock, moves))
  return Effect.acquireRelease(install, () => Effect.sync(() => isOpen = false))
}

const quietTimes = (settings: Required<Settings.Settings>): QuietTimes => ({
  shortMs: announcementDelayMs(settings) + 1,
  // Raft reacts to every change within an election timeout, so staying awake for that long lets the
  // reaction begin.
  longMs: settings.electionTimeoutMsMax,
  // Long enough for the first periodic check that all nodes have the same replicated state.
  recoveryMs: Settings.defaults.compareIntervalMs + 4 * settings.electionTimeoutMsMax
})

/** Skips idle time until the scope closes. */
export const skipIdleTime = Effect.fnUntraced(function*(
  options: Options,
  idle: IdleTime,
  cluster: {
    readonly processes: ReadonlyMap<NodeId, Process>
    readonly statuses: Effect.Effect<ReadonlyArray<RaftNode.Status>>
  },
  links: Pick<WatchedNetwork, "isReliable">
): Effect.fn.Return<void, never, Scope.Scope> {
  const settings = { ...Settings.defaults, ...options.settings }
  const hasNoFault = (): boolean =>
    links.isReliable(settings) && [...cluster.processes.values()].every(({ isSteady }) => isSteady)
  const isHealthy = Effect.map(cluster.statuses, (statuses) => hasNoFault() && isSettled(statuses))
  const skipping = idle.run(quietTimes(settings), isHealthy)
  const clock = asTestClock(yield* Clock.Clock)
  const isOwnClock = (yield* Scheduler.Scheduler) instanceof SimulatedTime
  yield* clock === undefined || isOwnClock ? Effect.forkScoped(skipping) : duringLongMoves(clock, skipping)
})

/**
 * Returns whether some node's log ends at the leader's commit index, but the node has yet to apply
 * all of it. That is usually a follower to which the leader is about to announce the commit.
 */
export const isAnnouncing = (statuses: ReadonlyArray<RaftNode.Status>): boolean => {
  const leader = statuses.find(({ role }) => role === "Leader")
  return leader !== undefined
    && statuses.some(({ lastApplied, lastLogIndex }) =>
      lastLogIndex === leader.commitIndex && lastApplied < lastLogIndex
    )
}
