/**
 * The leader's side of the comparison of states (`Comparisons.ts`). In a *round*, the leader names
 * a log index, and each server reports the hashes of its state at that index. This module begins
 * rounds and collects the reports.
 */
import * as Schema from "effect/Schema"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, listPeers, type NodeState } from "../../../domain/NodeState.ts"
import * as Timer from "../../time/Timer.ts"
import { findMixed, hasMismatch, Report } from "./ComparisonVerdict.ts"

const Round = Schema.Struct({
  term: Schema.Int,
  serial: Schema.Int,
  index: Schema.Int,
  /**
   * In a thorough round, servers also hash their states with sorted collections. Ordinary hashes
   * differ even if the states differ only in the order of their items. So after a mismatch, the
   * leader begins a thorough round before any server counts as diverged.
   */
  isThorough: Schema.Boolean,
  /**
   * The machines whose schemas differ between servers, as during a deployment that adds a field.
   * Their ordinary hashes can't be compared, so servers also compute a hash that leaves out absent
   * fields (`PresentValues`).
   */
  mixed: Schema.optionalKey(Schema.Array(Schema.String))
})
export type Round = typeof Round.Type

export const Note = Schema.Union([
  /**
   * A follower asks for a round, because it has started or its state has changed since the last
   * one. `isWaiting` means that the follower reports itself as not ready until it has been
   * compared, so the leader skips the usual pause between rounds.
   */
  Schema.TaggedStruct("Wanted", { isFirst: Schema.Boolean, isWaiting: Schema.optionalKey(Schema.Boolean) }),
  Schema.TaggedStruct("Begun", { round: Round }),
  Schema.TaggedStruct("Hashed", { round: Round, report: Report }),
  Schema.TaggedStruct("Ended", { round: Round, reports: Schema.Array(Report) })
])
export type Note = typeof Note.Type

/** Returns a positive number if `a` is later than `b`, and 0 for the same round. */
export const order = (a: Round, b: Round | undefined): number =>
  b === undefined ? 1 : a.term - b.term || a.serial - b.serial

/**
 * A restarted server reports itself as not ready until a round has compared its state. Once that
 * server and the leader have sent their hashes, the leader waits only about this long for the
 * others, so that a dead member doesn't delay the start.
 */
const hurriedPatienceMs = 100

interface Parts {
  readonly now: () => number
  readonly state: () => NodeState
  /** Sends a note to a server, which may be this server itself. */
  readonly send: (to: NodeId, note: Note) => void
}

export class ComparisonRounds {
  readonly #parts: Parts
  readonly #reports = new Map<NodeId, Report>()
  #round: Round | undefined
  #hasEnded = false
  #isHurried = false
  #hadMismatch = false
  #mixed: ReadonlyArray<string> = []
  /** The restarted servers that report themselves as not ready until a round has ended. */
  readonly #waiting = new Set<NodeId>()
  /** Ends a round when the wait for members that haven't reported is over. */
  readonly timer: Timer.Timer

  constructor(parts: Parts) {
    this.#parts = parts
    this.timer = Timer.make(parts.now, () => this.#end())
  }

  /** True while this server leads a round that has not ended. */
  get isRunning(): boolean {
    return !this.#hasEnded && this.#round?.term === this.#parts.state().term
  }

  /**
   * Begins a round, in which all servers hash their states at the leader's last index. No server
   * can have applied a later entry yet.
   */
  begin(): void {
    const { log, term } = this.#parts.state()
    const serial = (this.#round?.serial ?? 0) + 1
    const mixed = this.#mixed.length > 0 && { mixed: this.#mixed }
    const round: Round = { term, serial, index: log.lastIndex, isThorough: this.#hadMismatch, ...mixed }
    this.#round = round
    this.#hasEnded = false
    this.#isHurried = false
    this.#reports.clear()
    this.timer.arm(Infinity)
    this.#tellAll({ _tag: "Begun", round })
  }

  /**
   * Gets a restarted server compared soon. Begins a round if none is running. Otherwise it tells
   * the server of the running round, whose beginning it may have missed.
   */
  hurryFor(id: NodeId): void {
    this.#waiting.add(id)
    if (!this.isRunning || this.#round === undefined) return this.begin()
    if (!this.#reports.has(id)) this.#parts.send(id, { _tag: "Begun", round: this.#round })
    else this.#shortenPatience()
  }

  #shortenPatience(): void {
    const { id } = this.#parts.state()
    const needed = [id, ...this.#waiting].map((one) => this.#reports.get(one))
    if (this.#waiting.size === 0 || this.#isHurried || needed.includes(undefined)) return
    this.#isHurried = true
    this.timer.arm(this.#parts.now() + hurriedPatienceMs + 2 * (needed[0]?.costMs ?? 0))
  }

  /**
   * Records a server's hashes. If a report arrives after its round has ended, the round's result is
   * computed and sent again, so that a slow server is compared too.
   */
  onReport(round: Round, report: Report): void {
    const { configuration, id, settings } = this.#parts.state()
    if (order(round, this.#round) !== 0 || this.#reports.has(report.id)) return
    this.#reports.set(report.id, report)
    const isComplete = Configuration.members(configuration.latest).every((member) => this.#reports.has(member))
    if (isComplete || this.#hasEnded) return this.#end()
    if (report.id === id) this.timer.arm(this.#parts.now() + settings.electionTimeoutMsMax + 2 * report.costMs)
    this.#shortenPatience()
  }

  #end(): void {
    const round = this.#round
    const state = this.#parts.state()
    this.timer.arm(Infinity)
    this.#hasEnded = true
    if (round?.term !== state.term || !isLeader(state)) return
    const reports = [...this.#reports.values()]
    this.#hadMismatch = hasMismatch(reports)
    this.#mixed = findMixed(reports)
    const isNewlyMixed = this.#mixed.some((machine) => !round.mixed?.includes(machine))
    if (isNewlyMixed || (this.#hadMismatch && !round.isThorough)) {
      // Repeat the round with the additional hashes, and keep those that this round already asked
      // for. Otherwise thorough rounds and rounds with `mixed` could alternate forever.
      this.#hadMismatch ||= round.isThorough
      this.#mixed = [...new Set([...this.#mixed, ...round.mixed ?? []])]
      return this.begin()
    }
    this.#waiting.clear()
    this.#tellAll({ _tag: "Ended", round, reports })
  }

  #tellAll(note: Note): void {
    const state = this.#parts.state()
    for (const id of [...listPeers(state), state.id]) this.#parts.send(id, note)
  }
}
