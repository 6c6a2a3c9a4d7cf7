/**
 * Checks rules M1, M2, M3, M5 and M6 of `docs/PROOF.md` on every step: which configuration is in
 * force, which one may follow it and when, and how a server behaves after it stops being a voter.
 * The checks derive the configurations from a server's log entries, instead of trusting its Raft
 * core. Rule M4 (joint majorities) is covered by the checks in other files that count votes or
 * acknowledgements. `TransferRules.ts` checks rule M7 (leadership transfer).
 */
import {
  type Change,
  type Configuration,
  isJoint,
  isMember,
  isSame,
  isUnknown,
  isVoter,
  members,
  type Situated
} from "../../domain/Configuration.ts"
import type { Entry, LogIndex, Term } from "../../domain/Entry.ts"
import * as Log from "../../domain/Log.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader, type NodeState } from "../../domain/NodeState.ts"
import { AutomaticChanges } from "./AutomaticChanges.ts"
import { demand, type DiskOf, type Figure3, lastIndexOf } from "./Figure3.ts"
import { votersText } from "./Majorities.ts"
import type { Observed } from "./Observed.ts"

/** The configurations along one log: the one that it begins with, and those in its entries. */
type Along = readonly [Situated, ...ReadonlyArray<Situated>]

const configurationsIn = (entries: ReadonlyArray<Entry>): ReadonlyArray<Situated> =>
  entries.flatMap(({ index, payload }) =>
    payload._tag === "Configuration" ? [{ index, configuration: payload.configuration }] : []
  )

const newest = (along: Along): Situated => along[along.length - 1] ?? along[0]

/** Returns the configuration in force at `index`. */
const at = (along: Along, index: LogIndex): Situated => along.findLast((one) => one.index <= index) ?? along[0]

const alongText = (along: Along): string =>
  along.map(({ configuration, index }) => `${votersText(configuration)} from ${index}`).join("; ")

const sameServers = (a: ReadonlyArray<NodeId>, b: Iterable<NodeId>): boolean => {
  const others = new Set(b)
  return a.length === others.size && a.every((id) => others.has(id))
}

/** Returns the members that an operator expects after asking for `changes` in this order. */
const wanted = (before: Configuration, changes: ReadonlyArray<Change>) => {
  const voters = new Set(before.voters)
  const learners = new Set(before.learners)
  const joining = new Set(before.joining)
  for (const change of changes) {
    const { _tag, id } = change
    const isNew = !voters.has(id) && !learners.has(id)
    if (_tag === "Add" && isNew) learners.add(id)
    if (_tag === "Add" && change.becomes === "Voter" && learners.has(id)) joining.add(id)
    if (_tag === "Add" && change.becomes === "Learner") joining.delete(id)
    if (_tag === "Demote" && voters.has(id)) learners.add(id)
    if (_tag === "Remove" || _tag === "Promote") learners.delete(id)
    if (_tag === "Promote") voters.add(id)
    if (_tag === "Remove" || _tag === "Demote") voters.delete(id)
    if (_tag !== "Add") joining.delete(id)
  }
  return { voters, learners, joining }
}

/**
 * Returns true if the configuration has a voter, lists every server once, and mentions no other
 * servers.
 */
const isSound = (configuration: Configuration): boolean => {
  const { addresses, joining, learners, outgoing, voters } = configuration
  const places = [...voters, ...learners]
  const all = members(configuration)
  return voters.length > 0 && new Set(places).size === places.length && new Set(outgoing).size === outgoing.length
    && joining.every((id) => learners.includes(id)) && [...addresses.keys()].every((id) => all.includes(id))
}

/** Counts the servers that vote in only one of two configurations. */
const moved = (a: Configuration, b: Configuration): number =>
  new Set([...a.voters, ...b.voters].filter((id) => a.voters.includes(id) !== b.voters.includes(id))).size

interface Length {
  readonly sinceMs: number
  readonly lastIndex: LogIndex
}

export class MembershipRules {
  readonly #figure3: Figure3
  readonly #diskOf: DiskOf
  readonly #automatic = new AutomaticChanges()
  readonly #along = new Map<NodeId, Along>()
  /** For each leader, how its last log index has grown over the last two election timeouts. */
  readonly #lengths = new Map<NodeId, { readonly term: Term; readonly lengths: Array<Length> }>()

  constructor(figure3: Figure3, diskOf: DiskOf) {
    this.#figure3 = figure3
    this.#diskOf = diskOf
  }

  /**
   * Collects and checks the configurations in the log that a starting server has read from its
   * disk.
   */
  sawStart(state: NodeState): void {
    const { configuration, id, log } = state
    const [first] = configuration.along
    const entries = Log.slice(log, { from: Log.firstIndex(log), to: log.lastIndex })
    const beginning = this.#diskOf(id)?.configuration ?? first.configuration
    const along: Along = [{ index: log.prev.index, configuration: beginning }, ...configurationsIn(entries)]
    this.#along.set(id, along)
    this.#explained(id, along[0])
    this.#inForce(state, along)
  }

  /**
   * Checks the configuration that a server's log begins with. That configuration is committed, so
   * the cluster's committed log must have the same one at `index`.
   */
  #explained(id: NodeId, { configuration, index }: Situated): void {
    const committed = this.#figure3.configurationAt(index)
    // Skip a server that waits to be added. Its initial configuration lists only other servers and
    // may differ from the committed one, but the server never uses it.
    if (committed === undefined || (index === 0 && !isMember(configuration, id))) return
    demand(
      isSame(configuration, committed),
      "the configuration is a function of snapshot and log (M2)",
      () => `${id} begins after ${index} with ${votersText(configuration)}; it was ${votersText(committed)}`
    )
  }

  #inForce({ configuration, id }: NodeState, along: Along): void {
    const { index, configuration: latest } = newest(along)
    const isSameList = configuration.along.length === along.length
      && along.every((one, i) => {
        const taken = configuration.along[i]
        return taken !== undefined && taken.index === one.index && isSame(taken.configuration, one.configuration)
      })
    demand(
      isSameList && isSame(configuration.latest, latest) && configuration.latestIndex === index,
      "the configuration is a function of snapshot and log (M2)",
      () =>
        `${id} uses configuration ${
          votersText(configuration.latest)
        } from ${configuration.latestIndex}, but its log has ${alongText(along)}`
    )
  }

  saw(observed: Observed): void {
    const { after, before } = observed
    const known = this.#along.get(before.id)
    this.#grew(observed)
    this.#automatic.saw(observed)
    if (known === undefined) return
    const along = this.#follow(known, observed)
    if (along !== known || after.configuration !== before.configuration) this.#inForce(after, along)
    this.#removed(observed, along)
    if (along === known) return
    this.#along.set(before.id, along)
    // Skip the first configuration, because the log begins with it, and no entry appended it.
    const appended = along.slice(1).filter((one) => !known.includes(one) && one.index > before.log.lastIndex)
    if (isLeader(before)) this.#changed(observed, known, appended)
  }

  /**
   * Returns the configurations in the log after the step. It adds those that the step writes, and
   * drops those whose entries the step removes.
   */
  #follow(known: Along, { after, before, commands }: Observed): Along {
    let along = known
    const write = commands.find((command) => command._tag === "Persist")?.write
    if (write?.install !== undefined && !write.install.keepsLog) {
      const { configuration, last } = write.install.snapshot
      along = [{ index: last.index, configuration }]
      this.#explained(after.id, along[0])
    }
    const [first] = write?.entries ?? []
    const added = configurationsIn(write?.entries ?? [])
    const isCut = first !== undefined && newest(along).index >= first.index
    if (first !== undefined && (isCut || added.length > 0)) {
      const [start, ...rest] = along
      along = [start, ...rest.filter(({ index }) => index < first.index), ...added]
    }
    if (after.log.prev.index > before.log.prev.index) {
      const start = at(along, after.log.prev.index)
      along = [start, ...along.filter(({ index }) => index > after.log.prev.index)]
      this.#explained(after.id, { ...start, index: after.log.prev.index })
    }
    return along
  }

  /**
   * Checks a configuration that a leader appends: a requested change, the second half of a joint
   * change, new addresses, or an automatic change such as a promotion.
   */
  #changed(observed: Observed, known: Along, appended: ReadonlyArray<Situated>): void {
    const { after, before } = observed
    const [next, ...more] = appended
    if (next === undefined) return
    const last = newest(known)
    const detail = () =>
      `${before.id} appends ${votersText(next.configuration)} after ${
        alongText(known)
      }, with ${after.commitIndex} committed`
    // Use the commit index after the step, because the change may have waited for a commit in this
    // step.
    const hasOwn = Log.termAt(after.log, after.commitIndex) === after.term
    demand(hasOwn, "no change before an entry of the leader's own term is committed (M1)", detail)
    demand(more.length === 0 && last.index <= after.commitIndex, "one change at a time (M3)", detail)
    demand(isSound(next.configuration), "a configuration has a voter and names no server twice (M3)", detail)
    demand(mayFollow(last.configuration, next.configuration), "one voter moves at a time, or all jointly (M3)", detail)
    this.#meant(observed, last.configuration, next.configuration)
    this.#caughtUp(observed, last.configuration, next.configuration)
  }

  #meant(observed: Observed, last: Configuration, next: Configuration): void {
    const { before, event } = observed
    const detail = () => `${before.id} makes ${votersText(next)} of ${votersText(last)}`
    if (isJoint(last)) {
      const isLeft = isSame({ ...next, outgoing: last.outgoing, addresses: last.addresses }, last)
      return demand(isLeft, "a joint configuration is left for the requested one (M4)", detail)
    }
    if (event._tag === "Moved") {
      const reported = [...event.addresses].filter(([id]) => members(last).includes(id))
      const isMoved = isSame(next, { ...last, addresses: new Map([...last.addresses, ...reported]) })
      return demand(isMoved, "a move changes only the addresses that the transport has reported", detail)
    }
    if (event._tag !== "Reconfigure") return this.#automatic.check(observed, last, next)
    const { joining, learners, voters } = wanted(last, event.changes)
    const isWanted = sameServers(next.voters, voters) && sameServers(next.learners, learners)
      && sameServers(next.joining, joining)
    demand(isWanted, "a change is the one that was requested (M3)", detail)
  }

  /** Records how a leader's last index grows, and keeps the last two election timeouts of that. */
  #grew({ after, nowMs }: Observed): void {
    if (!isLeader(after)) return void this.#lengths.delete(after.id)
    const { term, log: { lastIndex }, settings } = after
    const known = this.#lengths.get(after.id)
    const lengths = known?.term === term ? known.lengths : []
    const last = lengths[lengths.length - 1]
    if (last?.lastIndex !== lastIndex) lengths.push({ sinceMs: nowMs, lastIndex })
    while ((lengths[1]?.sinceMs ?? Infinity) <= nowMs - 2 * settings.electionTimeoutMsMax) lengths.shift()
    if (known?.lengths !== lengths) this.#lengths.set(after.id, { term, lengths })
  }

  /**
   * Checks that a new voter has caught up. A learner is promoted after two rounds of replication
   * that each took less than an election timeout. So its disk must hold every entry that the leader
   * had two election timeouts ago. The check is skipped if the learner is in a later term, because
   * a later leader may have truncated its log.
   */
  #caughtUp({ before, event }: Observed, last: Configuration, next: Configuration): void {
    if (isJoint(last)) return
    const [{ lastIndex = 0 } = {}] = this.#lengths.get(before.id)?.lengths ?? []
    for (const id of next.voters) {
      const disk = isVoter(last, id) ? undefined : this.#diskOf(id)
      if (disk === undefined || disk.hardState.term > before.term) continue
      const isKnowing = disk.configuration !== undefined && !isUnknown(disk.configuration)
      demand(
        isKnowing && lastIndexOf(disk) >= lastIndex,
        "a server has caught up before it becomes a voter (M5)",
        () => `${before.id}, ${event._tag}: ${id} has ${lastIndexOf(disk)} and lacks entries up to ${lastIndex}`
      )
    }
  }

  #removed({ after, before }: Observed, along: Along): void {
    const { id } = after
    const last = newest(along)
    const detail = () =>
      `${id}, ${after.role._tag} in term ${after.term}, with ${after.commitIndex} of ${alongText(along)}`
    if (isLeader(after)) {
      const isDecided = last.index <= after.commitIndex && Log.termAt(after.log, after.commitIndex) === after.term
      // A joint configuration is only the first half of a change. A removed leader appends the
      // second half before it steps down, but not during a leadership transfer (M7).
      const isLeaving = isJoint(last.configuration) && after.role.transfer !== undefined
      const isOut = isDecided && !isLeaving && !isVoter(last.configuration, id)
      return demand(!isOut, "a leader that is removed steps down once that is committed (M6)", detail)
    }
    const isAsking = after.role._tag !== "Follower" &&
      (after.role._tag !== before.role._tag || after.term > before.term)
    if (!isAsking) return
    const committed = at(along, before.commitIndex)
    const mayVote = along.some((one) => one.index >= committed.index && isVoter(one.configuration, id))
    demand(mayVote, "a server that knows of its removal asks for no votes (M6)", detail)
  }
}

const mayFollow = (last: Configuration, next: Configuration): boolean => {
  if (isJoint(last)) return !isJoint(next) && sameServers(next.voters, last.voters)
  return isJoint(next) ? sameServers(next.outgoing, last.voters) : moved(last, next) <= 1
}
