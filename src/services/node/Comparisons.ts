/**
 * Compares this server's state with those of the others.
 *
 * After changes, the leader names an index (`ComparisonRounds.ts`). Each server copies its state
 * exactly there or abstains, and reports its hashes. The leader sends all reports to all servers,
 * which judge them (`ComparisonVerdict.ts`) and tell their cores (`domain/Divergence.ts`).
 *
 * All of this travels in notes. Entries would shift revisions, and be hashed again at each restart.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as FiberSet from "effect/FiberSet"
import { isReplacing } from "../../domain/Divergence.ts"
import type { LogIndex } from "../../domain/Entry.ts"
import type { Event } from "../../domain/Event.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { hasDiverged, knownLeader, listPeers, mustMove, type NodeState } from "../../domain/NodeState.ts"
import * as Transfer from "../../domain/Transfer.ts"
import { comparable, type StateHashing } from "../machine/StateHashing.ts"
import { disputeAdvice, divergedText, repairAdvice, type StateComparison } from "../status/StateComparison.ts"
import { type Storage, StorageError } from "../Storage.ts"
import * as Timer from "../Timer.ts"
import type { PeerMessage, Transport } from "../Transport.ts"
import type { Applier } from "./Applier.ts"
import { ComparisonRounds, Note, order, type Round } from "./ComparisonRounds.ts"
import { findReordered, judge, type Report } from "./ComparisonVerdict.ts"
import * as PeerNotes from "./PeerNotes.ts"
import { type Hashed, StateHashes } from "./StateHashes.ts"

/** Another hash function, or another meaning of the notes, needs another name. */
const topic = PeerNotes.topic("hashes", Note)

/** The pause for each millisecond of hashing, which therefore takes 0.5 % of one core. */
const restPerMs = 200

/** A follower asks so often for one state, because its leader may have comparisons turned off. */
const asksMax = 5

/** The most rounds whose copies are hashed at a time. A thorough round follows another at once. */
const hashingMax = 2

/**
 * The time for which a follower waits for its leader's snapshot, by attempt. The attempts are few,
 * because a machine may bring about another order again and again.
 */
const replacementsMs = [30_000, 120_000, 600_000]

/** No caller waits for a request with this id. */
const noRequest = -1

const abstention: Hashed = { hashes: [], costMs: 0 }

interface Parts {
  readonly now: () => number
  readonly state: () => NodeState
  readonly offer: (event: Event) => void
  readonly hashing: StateHashing | undefined
  readonly transport: Pick<Transport["Service"], "send">
}

export class Comparisons {
  readonly #parts: Parts
  readonly #rounds: ComparisonRounds
  readonly #hashes: StateHashes
  readonly #timer: Timer.Timer
  /** The servers that have diverged, until they restart. */
  readonly #suspects = new Set<NodeId>()
  #running: { readonly fork: (work: Effect.Effect<void>) => void; readonly visit: Applier["visit"] } | undefined
  #seenIndex: LogIndex = -1
  #seenLeader: NodeId | undefined
  #isArmed = false
  #isWanted = false
  /** True if the core has heard of a difference, and must hear of its end. */
  #hadNews = false
  #asks = 0
  #hashing = 0
  #replacements = 0
  #restUntilMs = -Infinity
  #begun: Round | undefined
  /** This server's latest report, and the number of reports that it has judged in that round. */
  #reported: { readonly round: Round; readonly report: Report; judged: number } | undefined
  status: StateComparison | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    this.#rounds = new ComparisonRounds({ ...parts, send: (to, note) => this.#send(to, note) })
    this.#hashes = new StateHashes(parts.now)
    this.#timer = Timer.make(parts.now, () => this.#onDue())
  }

  get hashingSeconds(): number {
    return this.#hashes.spentMs / 1000
  }

  run({ visit }: Pick<Applier, "visit">): Effect.Effect<never> {
    const { id, settings } = this.#parts.state()
    if (this.#parts.hashing === undefined || settings.compareIntervalMs === 0) return Effect.never
    return Effect.gen({ self: this }, function*() {
      this.#running = { fork: yield* FiberSet.makeRuntime(), visit }
      yield* Effect.forkScoped(this.#rounds.timer.run)
      return yield* this.#timer.run
    }).pipe(Effect.scoped, Effect.annotateLogs({ node: id }))
  }

  /** Called after each turn. */
  observe(state: NodeState): void {
    if (hasDiverged(state) && Transfer.isPossible(state, undefined, this.#parts.now())) {
      this.#parts.offer({ _tag: "TransferLeadership", requestId: noRequest, to: undefined })
    }
    const leaderId = knownLeader(state)
    if (state.lastApplied === this.#seenIndex && leaderId === this.#seenLeader) return
    this.#seenIndex = state.lastApplied
    this.#seenLeader = leaderId
    this.#asks = 0
    if (!this.#isArmed) this.#arm(state.settings.compareIntervalMs)
  }

  /** Ignores all messages but the notes of comparisons. */
  receive(from: NodeId, message: PeerMessage): void {
    const note = this.#running === undefined ? undefined : topic.decode(message)
    if (note !== undefined && listPeers(this.#parts.state()).includes(from)) this.#onNote(from, note)
  }

  /** Refuses to open the snapshot of a diverged server, so that it becomes no backup. */
  guarding(open: Storage["Service"]["openSnapshot"]): Storage["Service"]["openSnapshot"] {
    return Effect.suspend(() => {
      const state = this.#parts.state()
      const message = `${divergedText}: ask another server`
      return hasDiverged(state) ? Effect.fail(new StorageError({ reason: "Corrupt", path: state.id, message })) : open
    })
  }

  #arm(delayMs: number): void {
    this.#isArmed = true
    this.#timer.arm(Math.max(this.#parts.now() + delayMs, this.#restUntilMs))
  }

  #onDue(): void {
    const state = this.#parts.state()
    const leaderId = knownLeader(state)
    this.#isArmed = false
    if (leaderId === undefined || (!this.#isWanted && this.status?.index === state.lastApplied)) return
    const isAlone = listPeers(state).length === 0 && isClean(this.status)
    if (isAlone || mustMove(state) || comparable(this.#parts.hashing).size === 0) return
    if (this.#parts.now() < this.#restUntilMs) return this.#arm(1)
    const isBusy = this.#rounds.isRunning || this.#hashing > 0
    if (!isBusy && this.#asks++ >= asksMax) return
    this.#arm(state.settings.compareIntervalMs)
    if (isBusy) return
    this.#isWanted = false
    if (leaderId === state.id) this.#rounds.begin()
    else this.#send(leaderId, { _tag: "Wanted", isFirst: this.status === undefined })
  }

  #send(to: NodeId, note: Note): void {
    if (to === this.#parts.state().id) this.#onNote(to, note)
    else this.#running?.fork(this.#parts.transport.send(to, topic.encode(note)))
  }

  #onNote(from: NodeId, note: Note): void {
    switch (note._tag) {
      case "Wanted":
        return this.#onWanted(from, note.isFirst)
      case "Begun":
        return this.#onBegun(from, note.round)
      case "Hashed":
        return this.#rounds.onReport(note.round, note.report)
      case "Ended":
        return this.#onEnded(from, note.round, note.reports)
    }
  }

  #onWanted(from: NodeId, isFirst: boolean): void {
    if (this.#rounds.isRunning) return
    this.#isWanted = true
    this.#asks = 0
    // A diverged server has restarted, and serves until the next round.
    const isUrgent = isFirst && this.#suspects.delete(from)
    if (isUrgent) this.#restUntilMs = -Infinity
    if (isUrgent || !this.#isArmed) this.#arm(1)
  }

  #onBegun(leaderId: NodeId, round: Round): void {
    if (round.term !== this.#parts.state().term || order(round, this.#begun) <= 0) return
    this.#begun = round
    this.#running?.visit(round.index, (isExact) => {
      const state = this.#parts.state()
      // The files of a machine may be ahead of the log, and a log that moves changes its indices.
      const isFit = isExact && round.index >= state.aheadIndex && !mustMove(state) && this.#hashing < hashingMax
      if (!isFit) return Effect.sync(() => this.#report(leaderId, round, abstention))
      this.#hashing++
      return Effect.map(this.#hashes.capture(this.#parts.hashing, round.isThorough), (copies) => {
        this.#running?.fork(Effect.map(this.#hashes.hash(copies), (hashed) => {
          this.#hashing--
          this.#report(leaderId, round, hashed)
        }))
      })
    })
  }

  #report(leaderId: NodeId, round: Round, hashed: Hashed): void {
    const state = this.#parts.state()
    const nowMs = this.#parts.now()
    this.#restUntilMs = Math.max(this.#restUntilMs, nowMs) + restPerMs * hashed.costMs
    if (round !== this.#begun) return
    const mayReplace = this.#replacements < replacementsMs.length && !isReplacing(state, nowMs)
    const report: Report = { ...hashed, id: state.id, diverged: this.status?.diverged ?? [], mayReplace }
    this.#reported = { round, report, judged: 0 }
    this.#send(leaderId, { _tag: "Hashed", round, report })
  }

  #onEnded(leaderId: NodeId, round: Round, reports: ReadonlyArray<Report>): void {
    const state = this.#parts.state()
    const nowMs = this.#parts.now()
    const reported = this.#reported
    if (reported === undefined || order(round, reported.round) !== 0 || reports.length <= reported.judged) return
    // The round may have ended without this server, or with the report of its previous process.
    if (reported.report.hashes.length === 0 || !reports.some((one) => Equal.equals(one, reported.report))) return
    reported.judged = reports.length
    // The slowest server sets the pace.
    this.#restUntilMs = Math.max(this.#restUntilMs, ...reports.map(({ costMs }) => nowMs + restPerMs * costMs))
    const { index, term } = round
    const results = judge(state.configuration.latest, index, reports)
    this.#running?.fork(announce(this.status, results.get(state.id)))
    this.status = results.get(state.id)
    const diverged = [...results].filter(([, result]) => result.diverged.length > 0).map(([id]) => id)
    for (const id of diverged) this.#suspects.add(id)
    const differences = [...results.values()].flatMap((result) => result.diverged.concat(result.disputed))
    const machines = [...new Set(differences.map(({ machine }) => machine))]
    const reordered = isReplacing(state, nowMs) ? [] : findReordered(leaderId, reports)
    const isReordered = reordered.includes(state.id)
    if (isReordered) this.#running?.fork(Effect.annotateLogs(takesOrder, { index }))
    const patienceMs = isReordered ? replacementsMs[this.#replacements++] ?? 0 : 0
    const event: Event = { _tag: "Compared", term, index, machines, diverged, reordered, patienceMs }
    const hasNews = machines.length > 0 || reordered.length > 0
    if (hasNews || this.#hadNews) this.#parts.offer(event)
    this.#hadNews = hasNews
  }
}

const takesOrder = Effect.logInfo("takes the leader's snapshot, which has the same state in another order")

const isClean = (result: StateComparison | undefined): boolean =>
  result === undefined || result.diverged.length + result.disputed.length === 0

const lines = {
  diverged: `${divergedText}, so it has stopped serving; ${repairAdvice}`,
  disputed: `the states of the servers differ, and no majority agrees; ${disputeAdvice}`
}

/** Logs the changes of this server's result. */
const announce = Effect.fnUntraced(function*(before: StateComparison | undefined, after: StateComparison | undefined) {
  for (const kind of ["diverged", "disputed"] as const) {
    for (const difference of after?.[kind] ?? []) {
      if (before?.[kind].some(({ machine }) => machine === difference.machine)) continue
      yield* Effect.annotateLogs(Effect.logError(lines[kind]), difference)
    }
  }
  if (isClean(after) && !isClean(before)) yield* Effect.logInfo("this server's state no longer differs")
})
