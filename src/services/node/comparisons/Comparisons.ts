/**
 * Compares this server's state with those of the others.
 *
 * After the state has changed, the leader begins a *round* by naming a log index
 * (`ComparisonRounds.ts`). Each server reports the hashes of its state at exactly that index, or
 * abstains if it can't. The leader sends all reports to all servers, which judge them
 * (`ComparisonVerdict.ts`) and tell their cores (`domain/Divergence.ts`).
 *
 * Servers exchange all of this as *notes*: small messages outside of the log. Log entries would
 * change the store's revisions, and every restart would hash the states again when it replays them.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as FiberSet from "effect/FiberSet"
import * as Struct from "effect/Struct"
import { isReplacing } from "../../../domain/Divergence.ts"
import type { Event } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { hasDiverged, isLeader, listPeers, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import type { Note as EncodedNote } from "../../adapters/NodeTransport.ts"
import { comparable, type StateHashing } from "../../machine/interface/StateHashing.ts"
import type { LogProgress } from "../../status/LogProgress.ts"
import type { Status } from "../../status/NodeStatus.ts"
import { divergedText, storeName } from "../../status/StateComparison.ts"
import { type Storage, StorageError } from "../../Storage.ts"
import type { Applier } from "../apply/Applier.ts"
import * as PeerNotes from "../cluster/PeerNotes.ts"
import type { CopyWork } from "../memory/CopyWork.ts"
import type { NodeBase, NodePart } from "../NodePart.ts"
import { ComparisonRounds, Note, order, type Round } from "./ComparisonRounds.ts"
import { ComparisonSchedule, type Need } from "./ComparisonSchedule.ts"
import { findReordered, judge, type Report } from "./ComparisonVerdict.ts"
import type { OwnVerdict } from "./OwnVerdict.ts"
import * as Runtime from "./Runtime.ts"
import { type Hashed, StateHashes, stopped } from "./StateHashes.ts"
import { Trial } from "./Trial.ts"

/**
 * The topic of the notes. Rename it if you change the hash function or the meaning of a note, so
 * that servers of other versions ignore the new notes.
 */
export const topic = PeerNotes.topic("hashes", Note)

/**
 * The most rounds that this server hashes at the same time. It needs two, because a round that
 * finds a mismatch is repeated at once, with hashes that ignore order.
 */
const hashingMax = 2

/**
 * How long a follower waits for the leader's snapshot, one value for each attempt. It asks for that
 * snapshot if its state differs from the leader's only in order. There are few attempts, because a
 * machine may produce a different order again and again.
 */
const replacementsMs = [30_000, 120_000, 600_000]

const abstention: Hashed = { hashes: [], costMs: 0 }

interface Reported {
  readonly _tag: "Reported"
  readonly round: Round
  readonly report: Report
  /**
   * The number of reports in the last result that this server judged for this round. The leader
   * sends the result again if a report arrives late, and only a result with more reports is judged
   * again.
   */
  judged: number
}

/** This server's part in the latest round. */
type Phase =
  | { readonly _tag: "Idle"; readonly round?: undefined }
  /** `previous` is kept because the result of the previous round may still arrive. */
  | { readonly _tag: "Begun"; readonly round: Round; readonly previous: Reported | undefined }
  | Reported

const lastReported = (phase: Phase): Reported | undefined => {
  if (phase._tag === "Idle") return undefined
  return phase._tag === "Begun" ? phase.previous : phase
}

interface Parts extends NodeBase {
  readonly verdict: OwnVerdict
  readonly copyWork: CopyWork
  readonly progress: Pick<LogProgress, "report">
  readonly hashing: StateHashing | undefined
}

export class Comparisons implements NodePart {
  readonly topics: PeerNotes.Topics = { [topic.name]: (from, note) => this.#receive(from, note) }
  readonly #parts: Parts
  readonly #rounds: ComparisonRounds
  readonly #hashes: StateHashes
  readonly #schedule: ComparisonSchedule
  readonly #trial: Trial
  /**
   * The servers that were found diverged. When one of them has restarted and asks for a comparison,
   * it leaves this set, and is compared without the usual pause.
   */
  readonly #suspects = new Set<NodeId>()
  #running: { readonly fork: (work: Effect.Effect<void>) => void; readonly visit: Applier["visit"] } | undefined
  #phase: Phase = { _tag: "Idle" }
  /**
   * True if the core was last told of a difference. It must then also be told when the difference
   * is gone.
   */
  #hadNews: boolean
  #hashing = 0
  #replacements = 0
  #hasGivenUp = false

  constructor(parts: Parts) {
    this.#parts = parts
    this.#rounds = new ComparisonRounds({ ...parts, send: (to, note) => this.#send(to, note) })
    this.#hashes = new StateHashes(parts.now, () => parts.state().lastApplied)
    this.#schedule = new ComparisonSchedule({
      ...parts,
      need: () => this.#need(),
      isBusy: () => this.#rounds.isRunning || this.#hashing > 0,
      ask: (leaderId) => this.#ask(leaderId)
    })
    this.#trial = new Trial({
      ...parts,
      hasHandlers: () =>
        this.#need() !== "NothingToCompare" && [...comparable(parts.hashing).keys()].some((name) => name !== storeName),
      isCatchingUp: (state) => parts.progress.report(state).catchingUp !== undefined,
      ask: (leaderId) => {
        if (this.#hashing === 0) this.#send(leaderId, { _tag: "Wanted", isFirst: true, isWaiting: true })
      }
    })
    this.#hadNews = !parts.verdict.isClean
  }

  report(): Pick<Status, "comparison" | "awaitsComparison"> {
    return { comparison: this.#parts.verdict.result, ...(this.#trial.isWaiting && { awaitsComparison: true }) }
  }

  get hashingSeconds(): number {
    return this.#hashes.spentMs / 1000
  }

  get loops(): ReadonlyArray<Effect.Effect<never>> {
    const { id, settings } = this.#parts.state()
    if (this.#parts.hashing === undefined || settings.compareIntervalMs === 0) return [Effect.never]
    const loop = Effect.gen({ self: this }, function*() {
      this.#running = { fork: yield* FiberSet.makeRuntime(), visit: this.#parts.applier.visit }
      yield* Effect.forkScoped(this.#rounds.timer.run)
      yield* Effect.forkScoped(this.#trial.timer.run)
      return yield* this.#schedule.timer.run
    })
    return [loop.pipe(Effect.scoped, Effect.annotateLogs({ node: id }))]
  }

  /** Called after each turn of the node's main loop. */
  observe(state: NodeState): void {
    this.#schedule.observe(state)
    this.#trial.observe(state)
  }

  #receive(from: NodeId, encoded: EncodedNote): void {
    const note = this.#running === undefined ? undefined : topic.decode(encoded)
    if (note !== undefined && listPeers(this.#parts.state()).includes(from)) this.#onNote(from, note)
  }

  /**
   * Wraps `open` so that it fails on a diverged server, whose snapshot must not be used as a
   * backup.
   */
  guarding(open: Storage["Service"]["openSnapshot"]): Storage["Service"]["openSnapshot"] {
    return Effect.suspend(() => {
      const state = this.#parts.state()
      const message = `${divergedText}: ask another server`
      return hasDiverged(state) ? Effect.fail(new StorageError({ reason: "Corrupt", path: state.id, message })) : open
    })
  }

  #need(): Need {
    const { hashing, verdict } = this.#parts
    const state = this.#parts.state()
    const isAlone = listPeers(state).length === 0 && verdict.isClean
    if (isAlone || mustMove(state) || comparable(hashing).size === 0) return "NothingToCompare"
    return verdict.result?.index === state.lastApplied ? "Compared" : "Uncompared"
  }

  #ask(leaderId: NodeId): void {
    if (leaderId === this.#parts.state().id) this.#rounds.begin()
    else this.#send(leaderId, { _tag: "Wanted", isFirst: !this.#parts.verdict.isCompared })
  }

  #send(to: NodeId, note: Note): void {
    if (to === this.#parts.state().id) this.#onNote(to, note)
    else this.#running?.fork(this.#parts.transport.sendNote(to, topic.encode(note)))
  }

  #onNote(from: NodeId, note: Note): void {
    switch (note._tag) {
      case "Wanted":
        return this.#onWanted(from, note)
      case "Begun":
        return this.#onBegun(from, note.round)
      case "Hashed":
        return this.#rounds.onReport(note.round, note.report)
      case "Ended":
        return this.#onEnded(from, note.round, note.reports)
    }
  }

  #onWanted(from: NodeId, { isFirst, isWaiting }: Extract<Note, { readonly _tag: "Wanted" }>): void {
    if (isWaiting && isLeader(this.#parts.state())) return this.#rounds.hurryFor(from)
    if (this.#rounds.isRunning) return
    // Hurry if a server that had diverged has restarted, because it may have been repaired.
    this.#schedule.onWanted(isFirst && this.#suspects.delete(from))
  }

  #onBegun(leaderId: NodeId, round: Round): void {
    if (round.term !== this.#parts.state().term || order(round, this.#phase.round) <= 0) return
    this.#phase = { _tag: "Begun", round, previous: lastReported(this.#phase) }
    this.#running?.visit(round.index, (isExact) => {
      const state = this.#parts.state()
      // Abstain if the state is not exactly that of the round's index. That can happen in two ways
      // even if `isExact`. A machine that keeps its state in files may have started with later
      // changes in them (up to `aheadIndex`). And the log of a new or recovered cluster may have
      // yet to skip ahead to the cluster's first index (`mustMove`).
      const isFit = isExact && round.index >= state.aheadIndex && !mustMove(state) && this.#hashing < hashingMax
      if (!isFit) return Effect.sync(() => this.#report(leaderId, round, abstention))
      this.#hashing++
      return Effect.map(this.#hashes.capture(this.#parts.hashing, round.isThorough, round.mixed), (copies) => {
        const hashing = this.#parts.copyWork.run("the comparison of states", this.#hashes.hash(copies))
        this.#running?.fork(Effect.map(hashing, (hashed = stopped) => {
          this.#hashing--
          this.#report(leaderId, round, hashed)
        }))
      })
    })
  }

  #report(leaderId: NodeId, round: Round, hashed: Hashed): void {
    const state = this.#parts.state()
    const nowMs = this.#parts.now()
    this.#schedule.onHashed(hashed.costMs)
    if (round !== this.#phase.round) return
    const mayReplace = this.#replacements < replacementsMs.length && !isReplacing(state, nowMs)
    // Report the machines in which earlier rounds have found this server diverged, except those
    // that this program no longer compares.
    const machines = comparable(this.#parts.hashing)
    const diverged = (this.#parts.verdict.result?.diverged ?? []).filter(({ machine }) =>
      hashed.hashes.length === 0 || machines.has(machine)
    )
    const { seniority } = this.#trial
    const report: Report = { ...hashed, id: state.id, diverged, mayReplace, runtime: Runtime.current(), seniority }
    this.#phase = { _tag: "Reported", round, report, judged: 0 }
    this.#send(leaderId, { _tag: "Hashed", round, report })
  }

  /**
   * Returns true if this server's state still differs from the leader's in order, and it has used
   * up its attempts to take the leader's snapshot.
   */
  #staysReordered(leaderId: NodeId, reports: ReadonlyArray<Report>): boolean {
    const state = this.#parts.state()
    if (this.#replacements < replacementsMs.length || isReplacing(state, this.#parts.now())) return false
    return findReordered(leaderId, reports.map((report) => ({ ...report, mayReplace: true }))).includes(state.id)
  }

  #onEnded(leaderId: NodeId, round: Round, reports: ReadonlyArray<Report>): void {
    const state = this.#parts.state()
    const nowMs = this.#parts.now()
    const reported = lastReported(this.#phase)
    if (reported === undefined || order(round, reported.round) !== 0 || reports.length <= reported.judged) return
    const isOwn = (report: Report): boolean =>
      Equal.equals(Struct.omit(report, ["seniority"]), Struct.omit(reported.report, ["seniority"]))
    // Judge only if the reports include this process's hashes. The round may have ended without
    // this server, or with a report from before its restart.
    if (reported.report.hashes.length === 0 || !reports.some(isOwn)) return
    reported.judged = reports.length
    const hasTrial = reports.some(({ seniority }) => seniority.isOnTrial)
    this.#schedule.onEnded(reports.map(({ costMs }) => costMs), hasTrial)
    const { index, term } = round
    const results = judge(state.configuration.latest, index, reports)
    const own = results.get(state.id)
    if (own !== undefined) {
      const suspicion = this.#trial.onJudged(reported.report, reports, own)
      const accept = this.#parts.verdict.accept(
        { ...own, ...(suspicion && { suspicion }) },
        Runtime.describeMixed(state.id, reports)
      )
      const givesUp = !this.#hasGivenUp && this.#staysReordered(leaderId, reports)
      this.#hasGivenUp ||= givesUp
      this.#running?.fork(givesUp ? Effect.andThen(accept, Effect.annotateLogs(keepsOrder, { index })) : accept)
    }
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

const takesOrder = Effect.logWarning(
  "takes the leader's snapshot, which has this server's state in another order or precision, so values may change: "
    + "after an upgrade, check the values that your schema rounds or turns into JSON, and set them again by a command"
)

const keepsOrder = Effect.logWarning(
  `still has another order or precision than the leader after ${replacementsMs.length} attempts to take its snapshot, `
    + "so reads may differ: check that `apply` is deterministic, then restart this server to try again"
)
