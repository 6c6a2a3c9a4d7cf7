/**
 * Checks the recovery of a cluster after its faults have ended, each step within a time limit. One
 * server leads, a change that is under way is completed, and all members hold the same state. A
 * write and a read are answered. Removed servers don't depose the leader. A server that joins under
 * load becomes a voter. Finally, the membership can be changed once more.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as Settings from "../../domain/Settings.ts"
import { Malformed } from "../../services/machine/encoding/Reply.ts"
import type * as RaftNode from "../../services/RaftNode.ts"
import type { Draws } from "../Draws.ts"
import { Violation } from "../rules/Figure3.ts"
import type * as TestCluster from "../TestCluster.ts"
import * as Clients from "./Clients.ts"
import { configurationText, type Operator } from "./Operator.ts"
import * as SessionClient from "./SessionClient.ts"
import type { Simulator } from "./Simulator.ts"
import type { Plan } from "./Swarm.ts"
import type { Session, Step } from "./Workload.ts"

/** A run that is under way. */
export interface Running {
  readonly plan: Plan
  readonly simulator: Simulator
  readonly cluster: TestCluster.TestCluster
  readonly session: Session
  readonly sessions: SessionClient.Counts
  readonly operator: Operator | undefined
  /**
   * Terms in which a leader has told another server to stand for election, in order to transfer the
   * leadership. That server may start the election at any later time.
   */
  readonly handedOver: ReadonlySet<number>
}

const completeSettings = ({ settings }: Plan): Settings.Settings => ({ ...Settings.defaults, ...settings })

/**
 * The time limit for liveness, in milliseconds: this long after the last fault, one node leads, all
 * logs and state machines are equal, and a write and a read succeed. It is 30 times the longest
 * election timeout, because elections may fail a few times, and a deposed leader may need a timeout
 * to notice.
 */
export const patienceMs = (plan: Plan): number => 30 * completeSettings(plan).electionTimeoutMsMax

/**
 * Returns how long a cluster may take to recover once its faults have ended, in milliseconds.
 *
 * Besides elections, this includes the time to send a whole snapshot and a whole log, because a
 * server may have been away for the whole run or added at its end. Each round trip carries one
 * piece of the snapshot or as many log entries as may be in flight at once.
 */
export const recoveryMsMax = (
  plan: Plan,
  { entries, snapshotBytes }: { readonly entries: number; readonly snapshotBytes: number }
): number => {
  const { appendBytesMax, appendEntriesMax, inflightMessagesMax, snapshotBytesPerSecondMax, snapshotChunkBytes } =
    completeSettings(plan)
  const { network, syncDelayMs } = plan.calm
  const roundTripMs = 2 * network.delayMsMax + syncDelayMs + 1
  const perRoundTrip = Math.min(appendEntriesMax, Math.ceil(appendBytesMax / 100)) * inflightMessagesMax
  const logMs = entries / perRoundTrip * roundTripMs
  const snapshotMs = snapshotBytes * Math.max(roundTripMs / snapshotChunkBytes, 1000 / snapshotBytesPerSecondMax)
  return patienceMs(plan) + logMs + snapshotMs
}

/** Returns how long the recovery may take, given the current sizes of the logs and snapshots. */
const boundMs = ({ cluster, plan }: Running): Effect.Effect<number> =>
  Effect.map(cluster.statuses, (statuses) =>
    recoveryMsMax(plan, {
      entries: Math.max(0, ...statuses.map(({ lastLogIndex }) => lastLogIndex)),
      snapshotBytes: Math.max(0, ...statuses.map(({ snapshot }) => snapshot.sizeBytes))
    }))

type Whole =
  | { readonly _tag: "Whole"; readonly leader: RaftNode.Status }
  | { readonly _tag: "Not"; readonly problem: string }

const not = (problem: string): Whole => ({ _tag: "Not", problem })

/**
 * Returns true if the cluster has as many voters as the setting `keepVoters` asks for. The leader
 * then promotes no further learners.
 */
const hasAllVoters = (plan: Plan, { voters }: Configuration.Configuration): boolean => {
  const { keepVoters = 0 } = plan.settings
  return keepVoters > 0 && voters.length >= keepVoters
}

/** Describes what is unfinished about the leader's configuration, if anything. */
const unfinished = (plan: Plan, leader: RaftNode.Status): string | undefined => {
  const { configuration, followers } = leader
  const leaving = followers.find(({ id }) => !Configuration.isMember(configuration, id))
  if (!leader.isConfigurationCommitted) return `${configurationText(configuration)} is not committed`
  if (Configuration.isJoint(configuration)) return `${configurationText(configuration)} is not left`
  const { joining } = configuration
  if (joining.length > 0 && !hasAllVoters(plan, configuration)) return `${joining.join(", ")} not promoted`
  return leaving === undefined ? undefined : `${leaving.id} is removed and still sent to`
}

/** Describes the first difference between a member and its leader. */
const disagreement = (leader: RaftNode.Status, members: ReadonlyArray<RaftNode.Status>): string | undefined => {
  for (const { commitIndex, configuration, id, lastApplied, lastLogIndex, term } of members) {
    if (term !== leader.term) return `${id} is in term ${term}, the leader in ${leader.term}`
    if (lastLogIndex !== leader.lastLogIndex || commitIndex !== lastLogIndex || lastApplied !== lastLogIndex) {
      return `${id} has applied ${lastApplied} of ${lastLogIndex} entries, the leader has ${leader.lastLogIndex}`
    }
    if (!Configuration.isSame(configuration, leader.configuration)) {
      return `${id} has configuration ${configurationText(configuration)}, the leader has ${
        configurationText(leader.configuration)
      }`
    }
  }
  return undefined
}

/** Returns the leader if all members agree, or the first difference between them. */
const wholeness = Effect.fnUntraced(function*({ cluster, plan, session }: Running) {
  const inForce = cluster.figure3.committedConfiguration ?? Configuration.unknown
  const ids = Configuration.members(inForce)
  const down = ids.filter((id) => !cluster.running().includes(id))
  if (down.length > 0) return not(`${down.join(", ")} down`)
  const statuses = yield* cluster.statuses
  const members = statuses.filter(({ id }) => ids.includes(id))
  // Without check-quorum, ignore a removed server that still believes it leads. Nothing makes that
  // server step down, and it does no harm.
  const leaders = (completeSettings(plan).checkQuorum ? statuses : members).filter(({ role }) => role === "Leader")
  const [leader, ...others] = leaders
  if (leader === undefined || others.length > 0) {
    return not(`${leader === undefined ? "no" : "more than one"} node leads`)
  }
  if (!Configuration.isSame(leader.configuration, inForce)) return not(`${leader.id} has another configuration`)
  const { leaderContactAgeMs = 0 } = yield* cluster.node(leader.id).measures
  // A leader that was paused may have lost its majority without having stepped down yet. Don't
  // count the cluster as recovered with such a leader.
  if (leaderContactAgeMs >= completeSettings(plan).electionTimeoutMsMax) {
    return not(`${leader.id} has heard no majority`)
  }
  const problem = unfinished(plan, leader) ?? disagreement(leader, members)
  if (problem !== undefined) return not(problem)
  const contents = yield* Effect.forEach(ids, (id) => session.contents(cluster.machine(id)))
  const other = ids[contents.findIndex((text) => text !== contents[0])]
  const whole: Whole = { _tag: "Whole", leader }
  return other === undefined ? whole : not(`the state machines of ${ids[0]} and ${other} differ`)
})

/** Waits until the cluster has recovered, up to the time limit. */
export const becomeWhole = Effect.fnUntraced(function*(running: Running) {
  const { operator, plan, simulator } = running
  const withinMs = yield* boundMs(running)
  const untilMs = simulator.nowMs + withinMs
  for (;;) {
    if (operator !== undefined) yield* operator.tend(completeSettings(plan).leaderStickiness)
    const found = yield* wholeness(running)
    if (found._tag === "Whole") return { leader: found.leader, tookMs: simulator.nowMs - untilMs + withinMs, withinMs }
    if (simulator.nowMs > untilMs) {
      const detail = `${Math.round(withinMs)} ms after the last fault ${found.problem}`
      return yield* Effect.fail(new Violation("Liveness", detail))
    }
    yield* Effect.sleep(10)
  }
})

/** Returns true if the state machine itself has refused a request, or has said that it is full. */
export const isOfMachine = (error: unknown): boolean =>
  error instanceof Malformed
    ? error.reason === "Failed" || error.reason === "KeyReused"
    : SessionClient.isMachineFull(error)

/**
 * Makes a request to the leader, which must be answered. A request that certainly had no effect is
 * repeated. The workload checks the answer. An error from the state machine also counts as the
 * answer to a write, because a machine may rightly refuse all further commands, for example when
 * its tickets are sold out.
 */
export const mustAnswer = Effect.fnUntraced(function*(running: Running, draws: Draws, isRead: boolean, step?: Step) {
  const { cluster, plan, session, simulator } = running
  if (session.settle !== undefined) yield* session.settle
  const untilMs = simulator.nowMs + patienceMs(plan)
  for (;;) {
    // Look up the leader for each attempt, because the last one may have been a deposed leader.
    const leader = yield* cluster.leader
    let thrown: string | undefined
    const note = (error: SessionClient.RequestFailure) =>
      Effect.sync(() => {
        if (isOfMachine(error)) thrown = error.message
      })
    const askLeader = Clients.askNode(cluster, leader, patienceMs(plan))
    const ask: Clients.Client["ask"] = (request) => askLeader((asked) => Effect.tapError(request(asked), note))
    const client = { number: 0, draws, isBurst: false, ask }
    const outcome = yield* step?.(client) ?? session.request(client, isRead)
    if (outcome._tag === "Done") return
    // An unknown outcome is excused if the leader has changed and pre-vote is off. Without
    // pre-vote, a removed server keeps raising its term, and can depose the leader once it is added
    // again.
    const isDeposed = !completeSettings(plan).preVote && (yield* cluster.leader) !== leader
    if ((outcome._tag === "Unknown" && !isDeposed) || simulator.nowMs > untilMs) {
      if (thrown !== undefined && !isRead) return
      const detail = `no ${isRead ? "read" : "write"} is answered in ${patienceMs(plan)} ms without faults` +
        (thrown === undefined ? "" : `; ${thrown}`)
      return yield* Effect.fail(new Violation("Liveness", detail))
    }
    yield* Effect.sleep(10)
  }
})

/**
 * Draws a change that must be possible: adds a server if there is one to add, and otherwise
 * promotes a learner, or demotes or removes a voter other than the leader.
 */
const lastChange = (cluster: TestCluster.TestCluster, leader: RaftNode.Status, draws: Draws) => {
  const { learners, voters } = leader.configuration
  const strangers = cluster.ids.filter((id) => !Configuration.isMember(leader.configuration, id))
  const others = voters.filter((id) => id !== leader.id)
  const change = (_tag: "Promote" | "Demote" | "Remove", ids: ReadonlyArray<NodeId>): Configuration.Change => ({
    _tag,
    id: draws.pick(ids)
  })
  if (strangers.length > 0 && draws.happens(0.5)) {
    const added: Configuration.Change = { _tag: "Add", id: draws.pick(strangers), address: undefined, becomes: "Voter" }
    return added
  }
  if (learners.length > 0) return change("Promote", learners)
  return others.length > 0 ? change(draws.pick(["Demote", "Remove"]), others) : change("Remove", ["nobody"])
}

/** Changes the membership, which must succeed. */
const mustChange = Effect.fnUntraced(function*(running: Running, operator: Operator, draws: Draws) {
  const { cluster, plan, simulator } = running
  const untilMs = simulator.nowMs + patienceMs(plan)
  for (;;) {
    const leader = yield* cluster.leader
    if (leader !== undefined) {
      const change = lastChange(cluster, yield* cluster.node(leader).status, draws)
      const ended = yield* operator.ask(leader, { _tag: "Change", changes: [change] })
      if (ended._tag === "Done") return
    }
    if (simulator.nowMs > untilMs) {
      const detail = `the membership cannot be changed in ${patienceMs(plan)} ms without faults`
      return yield* Effect.fail(new Violation("Liveness", detail))
    }
    yield* Effect.sleep(10)
  }
})

/**
 * Returns true if the plan's settings let a follower keep up with the clients that the function
 * `loaded` runs. A follower can't keep up if only little may be in flight to it at once. Nor can it
 * if the log is compacted every few entries, because it then needs one snapshot after another.
 * Falling behind is then no bug.
 */
const takesLoad = (plan: Plan): boolean => {
  const { appendBytesMax, appendEntriesMax, inflightBytesMax, inflightMessagesMax, snapshotEntries } = completeSettings(
    plan
  )
  const window = Math.min(
    appendEntriesMax * inflightMessagesMax,
    appendBytesMax * inflightMessagesMax,
    inflightBytesMax
  )
  return window >= 10_000 && snapshotEntries >= 1000
}

/** The number of clients that write while a server joins. */
const writers = 4
const writerPauseMsMax = 5

/** Runs `wait` while clients keep writing. */
const loaded = Effect.fnUntraced(function*<A, E>(running: Running, draws: Draws, wait: Effect.Effect<A, E>) {
  const load = { isOver: false }
  const write = Effect.fnUntraced(function*(own: Draws) {
    while (!load.isOver) {
      yield* mustAnswer(running, own, false)
      yield* Effect.sleep(own.between(1, writerPauseMsMax))
    }
  })
  const clients = Array.from({ length: writers }, () => draws.fork())
  const writing = yield* Effect.forkChild(Effect.forEach(clients, write, { concurrency: "unbounded", discard: true }))
  const waited = yield* wait
  load.isOver = true
  yield* Fiber.join(writing)
  return waited
})

/**
 * Checks that a server that joins while clients write becomes a voter, although the steady writes
 * keep it a few entries behind (rule M5).
 */
const mustPromote = Effect.fnUntraced(function*(running: Running, operator: Operator, draws: Draws) {
  const { cluster, plan, simulator } = running
  const { leader: { configuration, id } } = yield* becomeWhole(running)
  const joining = cluster.ids.find((one) => !Configuration.isMember(configuration, one))
  if (joining === undefined || !takesLoad(plan) || hasAllVoters(plan, configuration)) return
  const added: Configuration.Change = { _tag: "Add", id: joining, address: undefined, becomes: "Voter" }
  const untilMs = simulator.nowMs + patienceMs(plan)
  const isPromoted = Effect.map(
    cluster.statuses,
    (statuses) => statuses.some((status) => status.role === "Leader" && status.configuration.voters.includes(joining))
  )
  yield* loaded(
    running,
    draws,
    Effect.gen(function*() {
      while (!(yield* isPromoted)) {
        const leader = (yield* cluster.leader) ?? id
        const isAsked = (yield* cluster.node(leader).status).configuration.learners.includes(joining)
        if (!isAsked) yield* operator.ask(leader, { _tag: "Change", changes: [added] })
        if (simulator.nowMs > untilMs) {
          const detail = `${joining} is not promoted in ${patienceMs(plan)} ms while clients write`
          return yield* Effect.fail(new Violation("Liveness", detail))
        }
        yield* Effect.sleep(10)
      }
    })
  )
})

/**
 * How long a leader must keep leading while removed servers run, in multiples of the longest
 * election timeout.
 */
const quietTimeouts = 5

/**
 * Checks that removed servers don't depose the leader, even if they don't know of their removal
 * (thesis §4.2.3). That holds only with check-quorum, leader stickiness and pre-vote, which are on
 * by default.
 */
const staysQuiet = Effect.fnUntraced(function*({ cluster, handedOver, plan }: Running, leader: RaftNode.Status) {
  const { checkQuorum, electionTimeoutMsMax, leaderStickiness, preVote } = completeSettings(plan)
  const strangers = cluster.running().filter((id) => !Configuration.isMember(leader.configuration, id))
  if (!(checkQuorum && leaderStickiness && preVote) || strangers.length === 0) return
  yield* Effect.sleep(quietTimeouts * electionTimeoutMsMax)
  const now = yield* cluster.node(leader.id).status
  if (handedOver.has(leader.term) || (now.role === "Leader" && now.term === leader.term)) return
  const detail = `${leader.id} led term ${leader.term} but lost its leadership while ${
    strangers.join(", ")
  } were running`
  return yield* Effect.fail(new Violation("a removed server disturbs nobody (M6)", detail))
})

/** The time until all members agreed (`tookMs`), and the time allowed for that (`withinMs`). */
export interface Recovered {
  readonly tookMs: number
  readonly withinMs: number
}

/**
 * Runs all checks of the recovery. The effect `operating` waits until the simulated operator's
 * planned requests have ended.
 */
export const recover = Effect.fnUntraced(function*(running: Running, operating: Effect.Effect<void>, draws: Draws) {
  const { operator } = running
  const { tookMs, withinMs } = yield* becomeWhole(running)
  const recovered: Recovered = { tookMs, withinMs }
  yield* mustAnswer(running, draws, false)
  yield* mustAnswer(running, draws, true)
  if (operator === undefined) return recovered
  yield* operating
  const { leader } = yield* becomeWhole(running)
  yield* staysQuiet(running, leader)
  yield* mustPromote(running, operator, draws.fork())
  yield* mustChange(running, operator, draws)
  yield* becomeWhole(running)
  yield* mustAnswer(running, draws, false)
  yield* mustAnswer(running, draws, true)
  return recovered
})
