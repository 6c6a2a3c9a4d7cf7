/**
 * Configuration changes (paper §6, thesis §4). A change is an entry in the log and is in force on
 * append: `Pipeline.appendAndReplicate` and `Replication.store` put it in force, and the latter
 * rolls it back if the entry is truncated. A change of one server takes one entry. A change of
 * several at once takes two, C_old,new and C_new:
 *
 * ```
 *   C_old ── append C_old,new ──► joint: both majorities ── committed ──► append C_new ── committed ──► done
 * ```
 *
 * Every leader continues from what its log holds. A new leader that finds a joint configuration
 * leaves it, once its own no-op is committed under both majorities (rule M4). A leader that finds a
 * learner which should become a voter promotes it.
 */
import * as AddressChange from "./AddressChange.ts"
import type { Impossible, Refusal } from "./Command.ts"
import * as Configuration from "./Configuration.ts"
import * as ConfigurationChanges from "./ConfigurationChanges.ts"
import * as DiskWaits from "./DiskWaits.ts"
import type { Entry } from "./Entry.ts"
import type { RequestId } from "./Event.ts"
import type { NodeId } from "./NodeId.ts"
import { isLeader, isReconfiguring, knownLeader, type LeaderState, mustMove, type NodeState } from "./NodeState.ts"
import { entriesAfter } from "./Numbering.ts"
import * as Pipeline from "./Pipeline.ts"
import type { Progress } from "./Progress.ts"
import { majority } from "./Quorum.ts"
import * as Replacements from "./Replacements.ts"
import type { CatchUp } from "./Role.ts"
import { becomeFollower } from "./RoleChange.ts"
import * as Silences from "./Silences.ts"
import * as Transfer from "./Transfer.ts"
import type * as Turn from "./Turn.ts"

const impossible = (reason: Impossible, message: string): Refusal => ({ _tag: "Impossible", reason, message })

/** Returns how many entries of the leader's log a follower has not acknowledged. */
const missing = ({ log }: LeaderState, { matchIndex }: Progress): number =>
  entriesAfter(matchIndex, log.prev.index, log.lastIndex)

/**
 * Returns true if the leader is streaming entries to a follower. A learner that receives a
 * snapshot, or waits for one, does not replicate yet, however short the log is.
 */
const isReplicating = (progress: Progress): boolean => progress._tag === "Replicate" && !progress.needsState

const missingCommitted = ({ commitIndex, log }: LeaderState, { matchIndex }: Progress): number =>
  entriesAfter(matchIndex, log.prev.index, commitIndex)

/**
 * Returns true if a learner lacks more entries than the settings allow. Only committed entries
 * count, because under load the voters lack the latest ones too.
 */
const lagsTooFar = (state: LeaderState, progress: Progress): boolean =>
  missingCommitted(state, progress) > state.settings.promotionLagEntriesMax

/**
 * Returns true if a learner would not delay commits as a voter (thesis §4.2.1). A learner catches
 * up in rounds, and each round replicates what the log held when it began. The learner's previous
 * round must have taken less than an election timeout, and the current round must still be within
 * that time.
 */
export const hasCaughtUp = (state: LeaderState, id: NodeId, nowMs: number): boolean => {
  const progress = state.role.progress.get(id)
  const known = state.role.catchUps.get(id)
  if (progress === undefined || lagsTooFar(state, progress)) return false
  return isReplicating(progress) && known?.hasKeptUp === true && isShort(state, known, nowMs)
}

const isShort = ({ settings }: LeaderState, { beganMs }: CatchUp, nowMs: number): boolean =>
  nowMs - beganMs < settings.electionTimeoutMsMax

/**
 * Returns whether a server is up, as far as this leader knows. It is `heard` if it has answered
 * within the longest election timeout, `unknown` if the leader has waited less than that for its
 * first answer, and `silent` otherwise.
 */
const judgeContact = (state: LeaderState, id: NodeId, nowMs: number): "heard" | "silent" | "unknown" => {
  const progress = state.role.progress.get(id)
  if (id === state.id) return "heard"
  if (progress === undefined || nowMs - progress.lastContactMs >= state.settings.electionTimeoutMsMax) return "silent"
  return progress.hasAnswered ? "heard" : "unknown"
}

/**
 * Refuses a change after which a majority would need a voter that answers, but stores no entries
 * (rule L12). Only existing voters are checked here, and `notCaughtUp` checks the new ones.
 */
const tooFewStore = (state: LeaderState, next: Configuration.Configuration, nowMs: number): Refusal | undefined => {
  const { voters } = state.configuration.latest
  const heard = next.voters.filter((id) => judgeContact(state, id, nowMs) === "heard")
  const stalled = heard.filter((id) => voters.includes(id) && DiskWaits.isStalled(state, id, nowMs))
  const needed = majority(next.voters.length)
  if (heard.length - stalled.length >= needed) return undefined
  const names = stalled.join(", ")
  return impossible(
    "QuorumLost",
    `${needed} of ${next.voters.length} voters would have to store entries, but entries wait too long for ${names}: let these servers catch up, or repair or remove them first`
  )
}

/**
 * Refuses a change after which the silent voters, if they stay silent, would leave no majority.
 * Such a cluster commits nothing, not even its own repair.
 */
const quorumLost = (state: LeaderState, next: Configuration.Configuration, nowMs: number): Refusal | undefined => {
  const unheard = next.voters.filter((id) => judgeContact(state, id, nowMs) !== "heard")
  const silent = unheard.filter((id) => judgeContact(state, id, nowMs) === "silent")
  const needed = majority(next.voters.length)
  if (next.voters.length - unheard.length >= needed) return tooFewStore(state, next, nowMs)
  if (next.voters.length - silent.length >= needed) {
    return impossible("NotReady", `${unheard.join(", ")} has not answered this new leader yet: try again`)
  }
  return impossible(
    "QuorumLost",
    `the cluster would have ${next.voters.length} voters (${
      next.voters.join(", ")
    }), of which ${needed} must answer, but ${silent.join(", ")} ${
      silent.length === 1 ? "does" : "do"
    } not: restart or replace the silent servers first`
  )
}

/**
 * Refuses a new voter that still has to fetch the log, because it would delay every commit that
 * needs it (rule M5).
 */
const notCaughtUp = (state: LeaderState, next: Configuration.Configuration, nowMs: number): Refusal | undefined => {
  const { latest } = state.configuration
  for (const id of next.voters) {
    if (latest.voters.includes(id) || hasCaughtUp(state, id, nowMs)) continue
    const progress = state.role.progress.get(id)
    const known = state.role.catchUps.get(id)
    if (progress === undefined || progress.matchIndex === 0) {
      return impossible(
        "NotCaughtUp",
        `${id} has not received the log yet: it can become a voter once it has caught up`
      )
    }
    if (lagsTooFar(state, progress)) {
      const limit = `--promotion-lag-entries (promotionLagEntriesMax) allows ${state.settings.promotionLagEntriesMax}`
      const lag = `${id} lacks ${missingCommitted(state, progress)} committed entries`
      return impossible("NotCaughtUp", `${lag}, and ${limit}: let it catch up, or raise the limit`)
    }
    if (
      isReplicating(progress) &&
      (known === undefined || (known.hasKeptUp === undefined && isShort(state, known, nowMs)))
    ) {
      return impossible("NotReady", `this leader does not know yet if ${id} keeps up: try again`)
    }
    return impossible(
      "NotCaughtUp",
      `${id} is ${
        missing(state, progress)
      } entries behind, and takes longer than an election timeout to receive them: it can become a voter once it has caught up`
    )
  }
  return undefined
}

/**
 * Returns the configuration after the changes, or the reason why they are refused:
 *
 * - Another change is in progress.
 * - The leader has committed no entry of its own term yet (rule M1). Another server's log may still
 *   hold an uncommitted change of an earlier leader.
 * - The result is not a valid configuration.
 * - A new voter has not caught up.
 * - The quorum would be lost.
 */
export const preview = (
  state: NodeState,
  changes: ReadonlyArray<Configuration.Change>,
  nowMs: number
): { readonly next: Configuration.Configuration } | { readonly refusal: Refusal } => {
  if (!isLeader(state)) return { refusal: { _tag: "NotLeader", leaderId: knownLeader(state) } }
  const { latest } = state.configuration
  const next = ConfigurationChanges.after(latest, changes)
  if (typeof next === "string") return { refusal: impossible("Invalid", next) }
  // The requested change is already in progress. Asking for it twice is allowed (rule M3).
  if (next === latest && isReconfiguring(state)) return { next }
  const refusal = notNow(state) ?? tooMany(state, next) ?? tooLarge(nextToAppend(latest, next))
    ?? quorumLost(state, next, nowMs) ?? notCaughtUp(state, next, nowMs)
  return refusal === undefined ? { next } : { refusal }
}

/**
 * Refuses a configuration that is too large to append. A joint configuration has both the old and
 * the new members, so it can exceed the limit even if the result of the change doesn't.
 */
const tooLarge = (configuration: Configuration.Configuration): Refusal | undefined => {
  const problem = Configuration.problem(configuration)
  return problem === undefined ? undefined : impossible("Invalid", problem)
}

/**
 * Refuses a change that gives the cluster too many members. A cluster that already has more than
 * the limit may still be changed, and become smaller.
 */
const tooMany = (state: LeaderState, next: Configuration.Configuration): Refusal | undefined => {
  const before = Configuration.members(state.configuration.latest).length
  const after = Configuration.members(next).length
  const { membersMax } = state.settings
  if (after <= Math.max(before, membersMax)) return undefined
  return impossible(
    "Invalid",
    `the cluster would have ${after} members, and it may have ${membersMax}: remove some first`
  )
}

const notNow = (state: LeaderState): Refusal | undefined => {
  if (state.role.transfer !== undefined) {
    return impossible("Pending", `leadership is being handed to ${state.role.transfer.to}: try again`)
  }
  if (state.commitIndex < state.role.termStartIndex) {
    return impossible("NotReady", "this leader has only just been elected and has committed nothing yet: try again")
  }
  if (mustMove(state)) {
    return impossible(
      "NotReady",
      "this cluster is new or recovered, and its log has yet to move to its first index: try again"
    )
  }
  return isReconfiguring(state)
    ? impossible("Pending", "another change of the configuration is under way: try again")
    : undefined
}

/**
 * Handles a requested change on the leader. The change is refused, or the request waits in
 * `role.reconfiguring` until the change is committed.
 */
export const onReconfigure = (
  state: NodeState,
  requestId: RequestId,
  changes: ReadonlyArray<Configuration.Change>,
  turn: Turn.Turn
): NodeState => {
  const previewed = preview(state, changes, turn.nowMs)
  if ("refusal" in previewed || !isLeader(state)) {
    const refusal = "refusal" in previewed ? previewed.refusal : impossible("NotReady", "this server does not lead")
    turn.commands.push({ _tag: "Refuse", requestIds: [requestId], refusal })
    return state
  }
  const { next } = previewed
  const { latest } = state.configuration
  const reconfiguring = [...state.role.reconfiguring, requestId]
  const asked: LeaderState = { ...state, role: { ...state.role, reconfiguring } }
  // The same change is already in progress, so this caller waits for it too.
  if (next === latest && isReconfiguring(state)) return asked
  return append(asked, nextToAppend(latest, next), turn)
}

/**
 * Writes the new addresses of members into the log, so that clients and servers that join later
 * find them. No caller waits for this. If another change is in progress, this does nothing, and the
 * node submits the addresses again later.
 */
export const onMoved = (
  state: LeaderState,
  addresses: ReadonlyMap<NodeId, string>,
  turn: Turn.Turn
): LeaderState => {
  const { latest } = state.configuration
  const next = AddressChange.moved(latest, addresses)
  return next === latest || notNow(state) !== undefined || tooLarge(next) !== undefined
    ? state
    : append(state, next, turn)
}

/**
 * Returns the configuration to append for a change. If the change adds or removes more than one
 * voter, that is a joint configuration. A change that is already in force is confirmed by appending
 * it again.
 */
const nextToAppend = (
  latest: Configuration.Configuration,
  next: Configuration.Configuration
): Configuration.Configuration =>
  ConfigurationChanges.votersMoved(latest, next) <= 1 ? next : ConfigurationChanges.joint(latest, next)

/**
 * Appends a configuration, which is in force from then on. The limit for uncommitted bytes does not
 * apply to it (rule L10).
 */
const append = (
  state: LeaderState,
  configuration: Configuration.Configuration,
  turn: Turn.Turn
): LeaderState => {
  const entry: Entry = {
    term: state.term,
    index: state.log.lastIndex + 1,
    payload: { _tag: "Configuration", configuration }
  }
  return withLearners(state, Pipeline.appendAndReplicate(state, [entry], turn), turn.nowMs)
}

/**
 * Continues configuration changes after a server has acknowledged entries, or after a commit: a
 * change may be complete, or its next step may be due.
 */
export const onProgress = (state: LeaderState, from: NodeId, turn: Turn.Turn): NodeState => {
  const current = withoutInformed(withCatchUp(state, from, turn), from, turn)
  const { configuration: { latest, latestIndex }, role } = current
  const { commitIndex } = current
  // Wait until the latest configuration and an entry of this term are both committed. Without the
  // latter, this leader can't know that an earlier leader's configuration is committed (rules L1,
  // M4).
  if (commitIndex < latestIndex || commitIndex < role.termStartIndex) return current
  if (Configuration.isJoint(latest)) {
    // Stay in the joint configuration during a leadership transfer, because the successor stands
    // for election with the log that it had when it got `TimeoutNow` (rule M7). The next leader
    // leaves the joint configuration.
    return role.transfer === undefined ? append(current, ConfigurationChanges.left(latest), turn) : current
  }
  for (const requestId of role.reconfiguring) turn.commands.push({ _tag: "Complete", requestId })
  const done: LeaderState = role.reconfiguring.length === 0
    ? current
    : { ...current, role: { ...role, reconfiguring: [] } }
  if (!latest.voters.includes(done.id)) return retire(done, turn)
  return promote(done, turn)
}

/**
 * Ends the leadership of a server that is no longer a voter, once the configuration without it is
 * committed. The leader tells the best successor to stand for election, and does not stand again
 * itself (thesis §4.2.2; rule M6).
 */
const retire = (state: LeaderState, turn: Turn.Turn): NodeState =>
  becomeFollower(Transfer.tellBest(state, turn), undefined, turn)

/**
 * Ends a learner's catch-up round (`CatchUp`) once it has acknowledged the round's entries and
 * heartbeat, and begins the next round.
 */
const withCatchUp = (state: LeaderState, from: NodeId, turn: Turn.Turn): LeaderState => {
  const progress = state.role.progress.get(from)
  if (progress === undefined || !state.configuration.latest.learners.includes(from)) return state
  const known = state.role.catchUps.get(from)
  const isUnderWay = known !== undefined
    && (progress.matchIndex < known.target || progress.ackedRound < known.round)
  if (isUnderWay) return state
  const begun = catchUp(state, turn.nowMs)
  const next: CatchUp = known === undefined ? begun : {
    ...begun,
    hasKeptUp: isReplicating(progress) && isShort(state, known, turn.nowMs),
    reportedMs: known.reportedMs
  }
  return { ...state, role: { ...state.role, catchUps: new Map(state.role.catchUps).set(from, next) } }
}

/**
 * The interval between reports of a learner that still waits for its promotion, as a multiple of
 * `electionTimeoutMsMax`.
 */
const reportTimeouts = 100

/**
 * Reports learners that should have been promoted long ago. They don't keep up, or don't run at
 * all.
 */
export const reportLearners = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  const { joining } = state.configuration.latest
  if (joining.length === 0) return state
  const catchUps = new Map(state.role.catchUps)
  for (const id of joining) {
    const known = catchUps.get(id) ?? catchUp(state, turn.nowMs)
    const isDue = turn.nowMs - known.reportedMs >= reportTimeouts * state.settings.electionTimeoutMsMax
    catchUps.set(id, isDue ? { ...known, reportedMs: turn.nowMs } : known)
    const progress = state.role.progress.get(id)
    // Don't report a learner that has caught up and stays a spare only because the cluster has
    // enough voters (`Replacements.ts`).
    if (isDue && progress !== undefined && !(Replacements.hasAllVoters(state) && hasCaughtUp(state, id, turn.nowMs))) {
      turn.commands.push({ _tag: "ReportLearner", id, missing: missing(state, progress) })
    }
  }
  return { ...state, role: { ...state.role, catchUps } }
}

/** Starts a catch-up round, in which a learner must reach the current end of the leader's log. */
const catchUp = ({ log, role }: LeaderState, nowMs: number): CatchUp => ({
  target: log.lastIndex,
  round: role.round + 1,
  beganMs: nowMs,
  hasKeptUp: undefined,
  reportedMs: nowMs
})

/** Promotes a learner that has caught up, one server at a time (rule M3). */
const promote = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  const { latest } = state.configuration
  if (latest.joining.length === 0 || notNow(state) !== undefined || !Replacements.mayAddVoter(state)) return state
  const ready = Replacements.candidates(state).find((id) => hasCaughtUp(state, id, turn.nowMs))
  if (ready === undefined) return state
  const next = ConfigurationChanges.after(latest, [{ _tag: "Promote", id: ready }])
  if (typeof next === "string" || quorumLost(state, next, turn.nowMs) !== undefined) return state
  return append(state, next, turn)
}

/** Replaces or removes a member that has been silent for too long (`Replacements.ts`). */
export const replaceSilent = (before: LeaderState, turn: Turn.Turn): LeaderState => {
  const state = Silences.measure(before, turn.nowMs)
  if (state.settings.keepVoters === 0 || notNow(state) !== undefined) return state
  for (const changes of Replacements.dueChanges(state)) {
    const previewed = preview(state, changes, turn.nowMs)
    if ("next" in previewed) return append(state, nextToAppend(state.configuration.latest, previewed.next), turn)
  }
  return state
}

/**
 * Updates `catchUps` after a configuration change: drops the servers that are no longer learners,
 * and begins a round for each voter that has become a learner. A demoted voter counts as having
 * kept up so far, if the leader has heard from it recently.
 */
const withLearners = (before: LeaderState, after: LeaderState, nowMs: number): LeaderState => {
  const { learners } = after.configuration.latest
  const demoted = learners.filter((id) => before.configuration.latest.voters.includes(id))
  const left = [...after.role.catchUps].filter(([id]) => learners.includes(id))
  if (demoted.length === 0 && left.length === after.role.catchUps.size) return after
  const begun = demoted.map((id): readonly [NodeId, CatchUp] => {
    const hasKeptUp = judgeContact(before, id, nowMs) === "heard" ? true : undefined
    return [id, { ...catchUp(after, nowMs), hasKeptUp }]
  })
  return { ...after, role: { ...after.role, catchUps: new Map([...left, ...begun]) } }
}

const dropped = (state: LeaderState, ids: ReadonlyArray<NodeId>): LeaderState => {
  if (ids.length === 0) return state
  const progress = new Map(state.role.progress)
  for (const id of ids) progress.delete(id)
  return { ...state, role: { ...state.role, progress } }
}

const isGone = (state: LeaderState, id: NodeId): boolean =>
  id !== state.id && !Configuration.isMember(state.configuration.latest, id)

/**
 * Once a removed server holds the entry that removes it and that entry is committed, sends the
 * server the commit index as a last message. The server then no longer stands for election.
 */
const withoutInformed = (state: LeaderState, from: NodeId, turn: Turn.Turn): LeaderState => {
  const { commitIndex, configuration: { latestIndex } } = state
  const progress = state.role.progress.get(from)
  if (progress === undefined || !isGone(state, from)) return state
  if (progress.matchIndex < latestIndex || commitIndex < latestIndex) return state
  Pipeline.sendCommitIndex(state, from, turn)
  return dropped(state, [from])
}

/**
 * How long a leader tries to tell a removed server of its removal, as a multiple of
 * `electionTimeoutMsMax`.
 */
const informTimeouts = 10

/**
 * Stops sending to removed servers that don't answer, or that would need a snapshot to learn of
 * their removal.
 */
export const withoutUnreachable = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  const lost = [...state.role.progress].filter(([id, progress]) =>
    isGone(state, id)
    && (progress._tag === "Snapshot"
      || turn.nowMs - progress.lastContactMs >= informTimeouts * state.settings.electionTimeoutMsMax)
  )
  return dropped(state, lost.map(([id]) => id))
}
