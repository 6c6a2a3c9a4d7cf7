/**
 * Checks the properties that hold between servers: those of the paper's Figure 3. They concern the
 * past, so each state keeps the part of the past that they can still need: which entries were
 * committed, in which term each entry first was, and which server led each term.
 *
 * Each part is one integer with four bits for each entry or term, so that states stay flat.
 */
import { type Bounds, hasReturns } from "./bound.ts"
import {
  type Along,
  canDecide,
  type Code,
  codeAt,
  isIn,
  membersOf,
  type Servers,
  shownCode,
  sizeOf,
  votersOf
} from "./Configurations.ts"
import { down, leading, roles, type ServerFacts } from "./Facts.ts"
import { areMatching, beginning, lengthOf, type LogCode, nibble, shown, startsWith } from "./LogCode.ts"
import { demand, either, only, type Seen, type Tally } from "./Properties.ts"
import { seenInReturn } from "./returnSituations.ts"
import type { Commit } from "./Server.ts"
import type { Tables } from "./Tables.ts"

/** The position of the history in a state: after the servers. */
export const committedAt = 0
export const knownInAt = 1
export const leadersAt = 2
export const budgetsAt = 3
export const historyLength = 5

const standing = roles.indexOf("Candidate")
const asking = roles.indexOf("PreCandidate")

/**
 * Returns the log that determines a server's configurations. While the server is down, it is the
 * log on its disk.
 */
const logAlong = ({ disk, log, role }: ServerFacts): LogCode => role === down ? disk : log

export class History {
  private readonly tables: Tables
  private readonly nodes: number
  private readonly tally: Tally
  /** The first configuration, and whether it can change. */
  private readonly configuration: Code
  private readonly isFixed: boolean
  private readonly hasReturns: boolean
  private readonly emptiesMembers: boolean

  constructor(tables: Tables, bounds: Bounds, options: { tally: Tally; configuration: Code; isFixed: boolean }) {
    this.tables = tables
    this.nodes = bounds.nodes
    this.tally = options.tally
    this.configuration = options.configuration
    this.isFixed = options.isFixed
    this.hasReturns = hasReturns(bounds)
    this.emptiesMembers = bounds.emptied === "any servers"
  }

  /**
   * Updates the history after server `node` of `state` has become `after`. Returns the
   * sometimes-properties that this shows.
   */
  saw(
    state: Int32Array,
    node: number,
    before: ServerFacts,
    after: ServerFacts,
    commits: ReadonlyArray<Commit>
  ): Seen {
    let seen = 0
    const diskChanged = before.disk !== after.disk
    if (diskChanged || before.log !== after.log) this.sawLog(state, node, after)
    const startsToLead = after.role === leading && (before.role !== leading || before.term !== after.term)
    if (startsToLead) seen = this.sawLeader(state, node, after)
    if (after.commitIndex > before.commitIndex) this.sawCommit(state, node, after, commits)
    if (diskChanged || after.commitIndex > before.commitIndex) this.sawDisks(state)
    if (after.snapshot !== before.snapshot || after.diskSnapshot !== before.diskSnapshot) this.sawSnapshot(state, after)
    if (after.applied !== before.applied) this.sawApplied(state, after)
    if (before.diskVote !== after.diskVote || before.diskTerm !== after.diskTerm) {
      seen = either(seen, this.splitVote(state))
    }
    if (after.role !== before.role && !this.isFixed) seen = either(seen, this.sawStand(state, node, after))
    // The term of a server that returns empty goes back to 0, so no term is over for good.
    if (this.hasReturns) return either(seen, seenInReturn(before, after))
    if (before.lowestTerm !== after.lowestTerm || after.commitIndex > before.commitIndex) this.forget(state)
    return seen
  }

  /** Returns true if the committed configuration does not have this server. */
  isRemoved(state: Int32Array, node: number): boolean {
    const configuration = this.committedConfiguration(state)
    return configuration !== undefined && !isIn(membersOf(configuration), node)
  }

  /**
   * Returns the members that have lost their disks and wait for a snapshot. They count as holders
   * of every entry, because they help no server that lacks one. The checks apply to them again as
   * soon as they have a snapshot.
   */
  private emptied(state: Int32Array): Servers {
    if (!this.emptiesMembers) return 0
    let servers = 0
    for (let node = 0; node < this.nodes; node++) if (this.facts(state, node).isEmpty) servers |= 1 << node
    return servers
  }

  private facts(state: Int32Array, node: number): ServerFacts {
    return this.tables.factsOf(state[node] ?? 0)
  }

  private sawLog(state: Int32Array, node: number, after: ServerFacts): void {
    for (let other = 0; other < this.nodes; other++) {
      if (other === node) continue
      const { disk, log } = this.facts(state, other)
      const matching = areMatching(after.log, log) && areMatching(after.log, disk) && areMatching(after.disk, log)
        && areMatching(after.disk, disk)
      demand(this.tally, "Log Matching", matching, () => `terms ${shown(after.log)} and ${shown(log)}`)
      if (!this.isFixed) this.sawConfigurations(after, this.facts(state, other))
    }
  }

  /** Entries with the same index and term hold the same configuration. */
  private sawConfigurations(one: ServerFacts, other: ServerFacts): void {
    const log = logAlong(one)
    const otherLog = logAlong(other)
    for (const { code, index } of one.along.slice(1)) {
      const isHeld = index > other.along[0].index && nibble(log, index - 1) === nibble(otherLog, index - 1)
      if (!isHeld) continue
      const isSame = codeAt(other.along, index) === code
      demand(this.tally, "Log Matching", isSame, () => `${shownCode(code)} is not what another log has at ${index}`)
    }
  }

  private sawLeader(state: Int32Array, node: number, leader: ServerFacts): Seen {
    const at = this.nodes + leadersAt
    const leaders = state[at] ?? 0
    const earlier = nibble(leaders, leader.term - 1)
    const isOnly = earlier === 0 || earlier === node + 1
    demand(this.tally, "Election Safety", isOnly, () => `two servers lead term ${leader.term}`)
    state[at] = leaders | ((node + 1) << (4 * (leader.term - 1)))
    const committed = state[this.nodes + committedAt] ?? 0
    const knownIn = state[this.nodes + knownInAt] ?? 0
    let survived = false
    for (let i = 0; i < lengthOf(committed); i++) {
      if (nibble(knownIn, i) >= leader.term) continue
      const holds = nibble(leader.log, i) === nibble(committed, i)
      demand(
        this.tally,
        "Leader Completeness",
        holds,
        () => `term ${leader.term} is led with a log of terms ${shown(leader.log)}; ${shown(committed)} was committed`
      )
      const wasLeader = nibble(leaders, nibble(knownIn, i) - 1) - 1
      survived ||= wasLeader >= 0 && this.facts(state, wasLeader).role === 0
    }
    let seen = survived ? only("a commit survives the crash of its leader") : 0
    for (let other = 0; other < this.nodes; other++) {
      if (other === node || this.facts(state, other).role !== leading) continue
      seen = either(seen, only("two leaders of different terms at once"))
    }
    return seen
  }

  private sawCommit(state: Int32Array, node: number, after: ServerFacts, commits: ReadonlyArray<Commit>): void {
    const committed = state[this.nodes + committedAt] ?? 0
    const known = lengthOf(committed)
    const both = Math.min(known, after.commitIndex)
    const isSame = beginning(committed, both) === beginning(after.log, both) &&
      (after.commitIndex <= known || commits.length > 0)
    demand(
      this.tally,
      "State Machine Safety",
      isSame,
      () =>
        `a server commits up to ${after.commitIndex} of a log of terms ${shown(after.log)}; ${
          shown(committed)
        } was committed`
    )
    if (commits.length === 0) return
    for (const commit of commits) this.sawLeaderCommit(state, commit, after.log)
    let longer = committed
    let knownIn = state[this.nodes + knownInAt] ?? 0
    for (let i = known; i < after.commitIndex; i++) {
      longer |= nibble(after.log, i) << (4 * i)
      knownIn |= after.term << (4 * i)
    }
    state[this.nodes + committedAt] = longer
    state[this.nodes + knownInAt] = knownIn
    // Uses the entries that this leader knows to be committed. A later leader may have committed
    // more before this one learned of that.
    const own = beginning(longer, after.commitIndex)
    for (let other = 0; other < this.nodes; other++) {
      const later = this.facts(state, other)
      if (other === node || later.role !== leading || later.term <= after.term) continue
      const holds = startsWith(later.log, own)
      demand(this.tally, "Leader Completeness", holds, () => `term ${later.term} is led without ${shown(own)}`)
    }
  }

  /** Uses the configuration that was in force when the leader decided on the commit. */
  private sawLeaderCommit(state: Int32Array, { configuration, index }: Commit, log: LogCode): void {
    let holders = this.emptied(state)
    for (let node = 0; node < this.nodes; node++) {
      if (nibble(this.facts(state, node).disk, index - 1) === nibble(log, index - 1)) holders |= 1 << node
    }
    demand(
      this.tally,
      "a commit is on the disks of a majority (rule L6)",
      canDecide(configuration, holders),
      () => `what is committed up to ${index} is on ${this.shownDisks(holders, configuration)}`
    )
  }

  /**
   * Checks that the committed entries are on a majority of the disks, if the configuration cannot
   * change. If it can, the next configuration may have committed them. Each majority of that one
   * shares a server with each majority of this one, so the servers that lack the entries are no
   * majority.
   */
  private sawDisks(state: Int32Array): void {
    const committed = state[this.nodes + committedAt] ?? 0
    if (committed === 0) return
    let holders = this.emptied(state)
    let along: Along | undefined
    for (let node = 0; node < this.nodes; node++) {
      const { disk, diskAlong } = this.facts(state, node)
      if (!startsWith(disk, committed)) continue
      holders |= 1 << node
      along = diskAlong
    }
    const configuration = this.isFixed || along === undefined
      ? this.configuration
      : codeAt(along, lengthOf(committed))
    const everybody = (1 << this.nodes) - 1
    const isSafe = this.isFixed ? canDecide(configuration, holders) : !canDecide(configuration, everybody & ~holders)
    demand(
      this.tally,
      "a committed entry stays on the disks of a majority",
      isSafe,
      () => `terms ${shown(committed)} were committed and are on ${this.shownDisks(holders, configuration)}`
    )
  }

  private shownDisks(holders: Servers, configuration: Code): string {
    const voters = votersOf(configuration)
    return `${sizeOf(voters & holders)} of ${sizeOf(voters)} disks of voters of ${shownCode(configuration)}`
  }

  /** Returns the configuration in force at the end of the committed entries. */
  private committedConfiguration(state: Int32Array): Code | undefined {
    const committed = state[this.nodes + committedAt] ?? 0
    for (let node = 0; node < this.nodes; node++) {
      const { disk, diskAlong } = this.facts(state, node)
      if (startsWith(disk, committed) && diskAlong[0].index <= lengthOf(committed)) {
        return codeAt(diskAlong, lengthOf(committed))
      }
    }
    return undefined
  }

  private sawStand(state: Int32Array, node: number, { role }: ServerFacts): Seen {
    if (role !== standing && role !== asking) return 0
    return this.isRemoved(state, node) ? only("a server that was removed asks for votes") : 0
  }

  /**
   * State Machine Safety for snapshots: each covers the first committed entries, up to the one that
   * it names.
   */
  private sawSnapshot(state: Int32Array, { diskSnapshot, isWellNamed, snapshot }: ServerFacts): void {
    const committed = state[this.nodes + committedAt] ?? 0
    demand(
      this.tally,
      "a snapshot covers only committed entries",
      isWellNamed && startsWith(committed, snapshot) && startsWith(committed, diskSnapshot),
      () =>
        `snapshots of terms ${shown(snapshot)} and, on disk, ${shown(diskSnapshot)}; ${shown(committed)} was committed`
    )
  }

  private sawApplied(state: Int32Array, { applied, isWellNamed }: ServerFacts): void {
    const committed = state[this.nodes + committedAt] ?? 0
    const isSame = isWellNamed && startsWith(committed, applied)
    demand(
      this.tally,
      "State Machine Safety",
      isSame,
      () => `entries of terms ${shown(applied)} are applied; ${shown(committed)} was committed`
    )
  }

  /** Returns true if every server has voted and none can win. */
  private splitVote(state: Int32Array): Seen {
    const { diskTerm } = this.facts(state, 0)
    const votes: Array<Servers> = []
    for (let node = 0; node < this.nodes; node++) {
      const facts = this.facts(state, node)
      if (facts.diskTerm !== diskTerm || facts.diskVote === 0) return 0
      votes[facts.diskVote] = (votes[facts.diskVote] ?? 0) | (1 << node)
    }
    const isSplit = votes.every((voters) => !canDecide(this.configuration, voters))
    return isSplit ? only("a term's votes are split") : 0
  }

  /**
   * Removes the leaders of terms that are below the term of every server, on disk too, because no
   * server can lead them again. Everything that was committed in such a term counts as committed
   * before the next leader's term.
   */
  private forget(state: Int32Array): void {
    let lowest = 15
    for (let node = 0; node < this.nodes; node++) lowest = Math.min(lowest, this.facts(state, node).lowestTerm)
    if (lowest < 2) return
    const at = this.nodes + knownInAt
    const knownIn = state[at] ?? 0
    let raised = 0
    for (let i = 0; i < lengthOf(knownIn); i++) raised |= Math.max(nibble(knownIn, i), lowest - 1) << (4 * i)
    state[at] = raised
    const leaders = state[this.nodes + leadersAt] ?? 0
    state[this.nodes + leadersAt] = leaders & ~((2 ** (4 * (lowest - 1))) - 1)
  }
}
