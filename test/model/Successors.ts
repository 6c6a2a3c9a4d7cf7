/**
 * Finds every action that can follow a state, and the state that it leads to. A state is flat: the
 * number of each server, the history, the rest of each budget, and the messages under way, sorted.
 *
 * A message that never arrives is as good as lost, so `drops` only make room for other messages.
 */
import { type Bounds, type Budget, budgets, hasReturns } from "./bound.ts"
import { Canonical } from "./Canonical.ts"
import * as Events from "./Events.ts"
import { down, leading, type ServerFacts } from "./Facts.ts"
import { budgetsAt, committedAt, History, historyLength } from "./History.ts"
import { lengthOf } from "./LogCode.ts"
import { configurationAtFirst, kindsOf, prepare } from "./Prelude.ts"
import { either, type Finding, only, type Seen, Violation } from "./Properties.ts"
import { seenInArrival } from "./returnSituations.ts"
import type { Commit, Rules } from "./Server.ts"
import type { Tables } from "./Tables.ts"

export const strideOf = (bounds: Bounds): number => bounds.nodes + historyLength + bounds.messages

/** A description of the action, for the trace. */
export interface Taken {
  readonly node: number
  readonly event: number | "crash" | "drop"
  readonly packet: number
  /**
   * The number of messages that were sent before a power loss in the middle of the action, or -1
   * without a power loss.
   */
  readonly left: number
  readonly isCopy: boolean
}

const none: ReadonlyArray<number> = []
const noCommits: ReadonlyArray<Commit> = []
const bitsPerBudget = 3
const budgetsPerWord = 10

export type Cut = Budget | "terms" | "log" | "messages"

/** The position of a budget: the integer that holds it, and its first bit. */
const places = Object.fromEntries(
  budgets.map((budget, i) => [budget, {
    word: budgetsAt + Math.floor(i / budgetsPerWord),
    shift: (i % budgetsPerWord) * bitsPerBudget
  }])
) as Record<Budget, { readonly word: number; readonly shift: number }>

export class Successors {
  /** The state that the action leads to, if there is one, while `visit` runs. */
  readonly next: Int32Array
  readonly cut: Record<Cut, number>
  /** The position of the action among all actions that follow the state. */
  ordinal = 0
  seen: Seen = 0
  /** The sometimes-properties shown by actions that change nothing. */
  seenInVain: Seen = 0
  taken: Taken = { node: 0, event: 0, packet: -1, left: -1, isCopy: false }
  readonly tables: Tables
  readonly canonical: Canonical
  private readonly bounds: Bounds
  private readonly history: History
  private readonly state: Int32Array
  private readonly work: Int32Array
  private readonly packets = new Int32Array(64)
  private visit: (finding: Finding | undefined) => void = () => {}

  constructor(bounds: Bounds, tables: Tables, { isFixed, tally }: Pick<Rules, "isFixed" | "tally">) {
    const stride = strideOf(bounds)
    this.bounds = bounds
    this.tables = tables
    const configuration = configurationAtFirst(bounds)
    this.history = new History(tables, bounds, { tally, configuration, isFixed })
    this.canonical = new Canonical(tables, kindsOf(bounds), stride)
    this.next = new Int32Array(stride)
    this.state = new Int32Array(stride)
    this.work = new Int32Array(bounds.nodes + historyLength)
    const cut: Partial<Record<Cut, number>> = { terms: 0, log: 0, messages: 0 }
    for (const budget of budgets) cut[budget] = 0
    this.cut = cut as Record<Cut, number>
  }

  /** Puts the initial state of the search into `next`. */
  initial(): void {
    const { bounds, history, tables, work } = this
    const underWay = prepare(bounds, tables, history, work)
    if (underWay.length > bounds.messages) throw new Error(`the prelude leaves ${underWay.length} messages under way`)
    for (const budget of budgets) {
      const { shift, word } = places[budget]
      const at = bounds.nodes + word
      work[at] = (work[at] ?? 0) | (bounds[budget] << shift)
    }
    this.canonical.write(work, Int32Array.from(underWay), underWay.length, this.next)
  }

  /** Calls `visit` after every action that can follow the state at `offset` of `states`. */
  each(states: Int32Array, offset: number, visit: (finding: Finding | undefined) => void): void {
    const { bounds, state } = this
    for (let i = 0; i < state.length; i++) state[i] = states[offset + i] ?? 0
    this.visit = visit
    this.ordinal = 0
    for (let node = 0; node < bounds.nodes; node++) this.eachOf(node)
    const first = bounds.nodes + historyLength
    for (let i = first; i < state.length; i++) {
      const packet = state[i] ?? -1
      if (packet < 0) break
      if (i === first || packet !== state[i - 1]) this.eachOfPacket(packet, i)
    }
  }

  private rest(budget: Budget): number {
    const { shift, word } = places[budget]
    return ((this.state[this.bounds.nodes + word] ?? 0) >>> shift) & 7
  }

  private left(budget: Budget): boolean {
    const left = this.rest(budget)
    if (left === 0 && this.bounds[budget] > 0) this.cut[budget]++
    return left > 0
  }

  private eachOf(node: number): void {
    const { bounds, tables } = this
    const number = this.state[node] ?? 0
    const facts = tables.factsOf(number)
    if (this.mayEmpty(facts)) this.step(node, Events.startEmpty, -1, "emptyings")
    if (facts.role === down) return this.eachStart(node, facts)
    const isLeading = facts.role === leading
    if (this.left(isLeading ? "heartbeats" : "timeouts")) {
      this.step(node, Events.tick, -1, isLeading ? "heartbeats" : bounds.timeouts === 7 ? undefined : "timeouts")
    }
    for (let count = 1; count <= facts.groupMax; count++) this.step(node, Events.flushFirst + count, -1, undefined)
    if (isLeading) this.eachOfLeader(node, facts)
    else if (facts.canAsk && this.left("asks")) this.step(node, Events.askFirst + this.committed(), -1, "asks")
    this.eachSnapshot(node, facts)
    if (!this.left("crashes")) return
    tables.crashesOf(number).forEach((to, i) => {
      this.note(node, "crash", -1, i)
      const seen = tables.seenInWreck(to)
      const isTorn = i > 0 && seen === 0
      this.emit(node, to, none, "crashes", isTorn ? only("a write is torn and its first part survives") : seen)
    })
  }

  private mayEmpty({ isEmpty, node }: ServerFacts): boolean {
    if (isEmpty || !this.left("emptyings")) return false
    return this.bounds.emptied === "any servers" || this.history.isRemoved(this.state, node)
  }

  private committed(): number {
    return lengthOf(this.state[this.bounds.nodes + committedAt] ?? 0)
  }

  private eachStart(node: number, facts: ServerFacts): void {
    this.step(node, Events.start, -1, undefined)
    if (this.bounds.asks > 0) this.step(node, Events.startLower, -1, undefined)
    if (facts.diskSnapshot !== 0 && this.left("damages")) this.step(node, Events.startDamaged, -1, "damages")
  }

  /**
   * Takes any snapshot that may have been begun since the latest one. It covers the entries that
   * had been applied at that time.
   */
  private eachSnapshot(
    node: number,
    { applied, diskSnapshot, isBeginning, isTakingSnapshot }: ServerFacts
  ): void {
    if (isBeginning) return
    if (isTakingSnapshot) this.step(node, Events.snapshotFailed, -1, undefined)
    for (let index = lengthOf(diskSnapshot) + 1; index <= lengthOf(applied); index++) {
      if (!isTakingSnapshot && !this.left("snapshots")) return
      this.step(node, Events.snapshotFirst + index, -1, isTakingSnapshot ? undefined : "snapshots")
    }
  }

  private eachOfLeader(node: number, { isHandingOver, receivers, restoring }: ServerFacts): void {
    const { bounds } = this
    if (isHandingOver) this.step(node, Events.transferOver, -1, undefined)
    this.eachChange(node)
    if (bounds.elections === "pre-vote" && bounds.nodes > 1) this.step(node, Events.quorumLost, -1, undefined)
    if (this.left("proposals")) this.step(node, Events.propose, -1, "proposals")
    if (this.left("reads")) this.step(node, Events.readFirst + this.committed(), -1, "reads")
    for (const peer of receivers) {
      if (this.left("repeats")) this.step(node, Events.resendFirst + peer, -1, "repeats")
    }
    // The message may also come too early. The peer then repeats what it lacks.
    for (const peer of restoring) this.step(node, Events.sentFirst + peer, -1, undefined)
    if (!this.left("losses")) return
    for (let peer = 0; peer < bounds.nodes; peer++) {
      if (peer !== node) this.step(node, Events.loseFirst + peer, -1, "losses")
    }
  }

  /** Requests changes and transfers of every kind, from and for every server. */
  private eachChange(node: number): void {
    const { nodes, wishes } = this.bounds
    const isLeft = wishes.length > 0 && this.left("changes")
    for (let one = 0; one < nodes; one++) {
      for (const wish of isLeft ? wishes : []) {
        if (!Events.isAboutTwo(wish)) this.stepUnlessInVain(node, Events.change(wish, one, one), "changes")
        for (let other = 0; other < nodes && Events.isAboutTwo(wish); other++) {
          if (other !== one) this.stepUnlessInVain(node, Events.change(wish, one, other), "changes")
        }
      }
      if (this.left("transfers") && one !== node) {
        this.stepUnlessInVain(node, Events.transferFirst + one, "transfers")
      }
    }
  }

  /** A refused request does not use up the budget. */
  private stepUnlessInVain(node: number, event: number, budget: Budget): void {
    const server = this.state[node] ?? 0
    const { finding, seen, sent, to } = this.tables.transition(server, event)
    if (finding === undefined && to === server && sent.length === 0) this.seenInVain = either(this.seenInVain, seen)
    else this.step(node, event, -1, budget)
  }

  private eachOfPacket(packet: number, at: number): void {
    const { from, packet: { message }, to } = this.tables.packetOf(packet)
    const receiver = this.tables.factsOf(this.state[to] ?? 0)
    if (receiver.role !== down) {
      this.step(to, Events.deliver(packet, false), at, undefined)
      this.eachLate(packet, at, receiver)
      if (message._tag === "AppendEntries" && message.entries.length > 0 && this.left("unreadables")) {
        for (const { index } of message.entries) {
          this.step(to, Events.deliverUnreadable(packet, index), at, "unreadables")
        }
      }
      // A message that arrives twice arrives once and stays under way.
      if (this.left("duplicates")) this.step(to, Events.deliver(packet, false), -1, "duplicates")
    }
    if (!this.left("drops")) return
    this.note(to, "drop", packet, -1)
    const isInstall = message._tag === "AppendEntriesResponse" && message.result._tag === "Matched"
      && receiver.receivers.includes(from)
    const seen = isInstall ? only("the acknowledgement of an install is lost") : 0
    this.emit(to, this.state[to] ?? 0, none, "drops", seen, at)
  }

  /** Tries everything that may have happened by the time the message arrives. */
  private eachLate(packet: number, at: number, receiver: ServerFacts): void {
    const event = Events.deliver(packet, true)
    const { late, to } = this.tables.packetOf(packet)
    if (late === "lease" && receiver.hasLease) this.step(to, event, at, undefined)
    if (late === "question" && receiver.isAsking && this.left("repeats")) this.step(to, event, at, "repeats")
    if (late === "preference" && receiver.isRetiring) this.step(to, event, at, undefined)
    // The message stays under way, because only one of its pieces has arrived.
    if (late === "piece") this.step(to, event, -1, undefined)
  }

  private note(node: number, event: Taken["event"], packet: number, left: number, isCopy = false): void {
    this.taken = { node, event, packet, left, isCopy }
  }

  /**
   * Applies `event` to `node`. It consumes the message at position `at`, either completely or with
   * a power loss in the middle.
   */
  private step(node: number, event: number, at: number, budget: Budget | undefined): void {
    const { bounds, tables } = this
    const server = this.state[node] ?? 0
    const { commits, crashes, finding, seen, sent, to } = tables.transition(server, event)
    const packet = Events.packetIn(event)
    const isCopy = budget === "duplicates"
    this.note(node, event, packet, -1, isCopy)
    if (finding !== undefined) return this.found(finding)
    const facts = tables.factsOf(to)
    if (facts.term > bounds.terms) this.cut.terms++
    else if (facts.logLength > bounds.log) this.cut.log++
    else {
      this.emit(node, to, sent, budget, either(seen, this.seenInArrival(packet)), at, commits)
      // A crash in the middle uses up one crash, but not the action's own budget, which only allows
      // more behavior.
      if (crashes.length === 0 || Events.isStart(event) || !this.left("crashes")) return
      try {
        for (const cut of tables.interruptionsOf(server, event)) {
          this.note(node, event, packet, cut.sent.length, isCopy)
          this.emit(node, cut.to, cut.sent, "crashes", cut.seen, at)
        }
      } catch (error) {
        if (!(error instanceof Violation)) throw error
        this.found(error.finding)
      }
    }
  }

  private seenInArrival(packet: number): Seen {
    const { bounds, state, tables } = this
    if (packet < 0 || !hasReturns(bounds)) return 0
    const servers: Array<ServerFacts> = []
    for (let node = 0; node < bounds.nodes; node++) servers.push(tables.factsOf(state[node] ?? 0))
    return seenInArrival(tables.packetOf(packet), servers)
  }

  private found(finding: Finding): void {
    this.visit(finding)
    this.ordinal++
  }

  private emit(
    node: number,
    to: number,
    sent: ReadonlyArray<number>,
    budget: Budget | undefined,
    seen: Seen,
    consumed = -1,
    commits = noCommits
  ): void {
    const { bounds, state, tables, work } = this
    const first = bounds.nodes + historyLength
    const before = state[node] ?? 0
    for (let i = 0; i < first; i++) work[i] = state[i] ?? 0
    work[node] = to
    if (budget !== undefined) {
      const { shift, word } = places[budget]
      const at = bounds.nodes + word
      work[at] = (work[at] ?? 0) - (1 << shift)
    }
    const count = this.gather(node, to, sent, consumed)
    if (count > bounds.messages) {
      this.cut.messages++
      return
    }
    this.seen = seen
    if (before !== to) {
      try {
        this.seen = either(seen, this.history.saw(work, node, tables.factsOf(before), tables.factsOf(to), commits))
      } catch (error) {
        if (!(error instanceof Violation)) throw error
        return this.found(error.finding)
      }
    }
    this.canonical.write(work, this.packets, count, this.next)
    this.visit(undefined)
    this.ordinal++
  }

  /**
   * Updates the messages under way after `node` became `to`: removes the consumed one and those
   * without any further effect, and adds those that were sent.
   */
  private gather(node: number, to: number, sent: ReadonlyArray<number>, consumed: number): number {
    const { bounds, packets, state, tables } = this
    let count = 0
    for (let i = bounds.nodes + historyLength; i < state.length; i++) {
      const packet = state[i] ?? -1
      if (packet < 0) break
      if (i === consumed) continue
      if (state[node] !== to && tables.packetOf(packet).to === node && this.isSpent(packet, to)) continue
      packets[count++] = packet
    }
    for (const packet of sent) {
      const receiver = tables.packetOf(packet).to
      if (this.isSpent(packet, receiver === node ? to : state[receiver] ?? 0)) continue
      packets[count++] = packet
    }
    return count
  }

  /** A server that returns empty may find a use for a vote or an index that its former self got. */
  private isSpent(packet: number, server: number): boolean {
    const { awaitedBy } = this.tables.packetOf(packet)
    const isKept = (awaitedBy === "candidate" || awaitedBy === "asker") && this.rest("emptyings") > 0
    return !isKept && this.tables.isSpent(packet, server)
  }
}
