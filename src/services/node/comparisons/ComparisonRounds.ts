/** The leader's side of comparisons (`Comparisons.ts`): begins rounds, and collects the reports. */
import * as Schema from "effect/Schema"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, listPeers, type NodeState } from "../../../domain/NodeState.ts"
import * as Timer from "../../time/Timer.ts"
import { hasMismatch, Report } from "./ComparisonVerdict.ts"

const Round = Schema.Struct({
  term: Schema.Int,
  serial: Schema.Int,
  index: Schema.Int,
  /** A thorough round also hashes without order. Only such a round can find a difference. */
  isThorough: Schema.Boolean
})
export type Round = typeof Round.Type

export const Note = Schema.Union([
  /** A follower's state has changed, or it has started, and no round has covered that. */
  Schema.TaggedStruct("Wanted", { isFirst: Schema.Boolean }),
  Schema.TaggedStruct("Begun", { round: Round }),
  Schema.TaggedStruct("Hashed", { round: Round, report: Report }),
  Schema.TaggedStruct("Ended", { round: Round, reports: Schema.Array(Report) })
])
export type Note = typeof Note.Type

/** Returns a positive number if `a` is later than `b`, and 0 for the same round. */
export const order = (a: Round, b: Round | undefined): number =>
  b === undefined ? 1 : a.term - b.term || a.serial - b.serial

interface Parts {
  readonly now: () => number
  readonly state: () => NodeState
  /** Also delivers notes to this server itself. */
  readonly send: (to: NodeId, note: Note) => void
}

export class ComparisonRounds {
  readonly #parts: Parts
  readonly #reports = new Map<NodeId, Report>()
  #round: Round | undefined
  #hasEnded = false
  #hadMismatch = false
  /** Ends a round without the members that are silent. */
  readonly timer: Timer.Timer

  constructor(parts: Parts) {
    this.#parts = parts
    this.timer = Timer.make(parts.now, () => this.#end())
  }

  /** True while this server leads a round that has not ended. */
  get isRunning(): boolean {
    return !this.#hasEnded && this.#round?.term === this.#parts.state().term
  }

  /** Names the end of the log, which no server can have passed yet. */
  begin(): void {
    const { log, term } = this.#parts.state()
    const round = { term, serial: (this.#round?.serial ?? 0) + 1, index: log.lastIndex, isThorough: this.#hadMismatch }
    this.#round = round
    this.#hasEnded = false
    this.#reports.clear()
    this.timer.arm(Infinity)
    this.#tellAll({ _tag: "Begun", round })
  }

  /** A late report ends the round again, so that a slow server is compared too. */
  onReport(round: Round, report: Report): void {
    const { configuration, id, settings } = this.#parts.state()
    if (order(round, this.#round) !== 0 || this.#reports.has(report.id)) return
    this.#reports.set(report.id, report)
    const isComplete = Configuration.members(configuration.latest).every((member) => this.#reports.has(member))
    if (isComplete || this.#hasEnded) this.#end()
    else if (report.id === id) this.timer.arm(this.#parts.now() + settings.electionTimeoutMsMax + 2 * report.costMs)
  }

  #end(): void {
    const round = this.#round
    const state = this.#parts.state()
    this.timer.arm(Infinity)
    this.#hasEnded = true
    if (round?.term !== state.term || !isLeader(state)) return
    const reports = [...this.#reports.values()]
    this.#hadMismatch = hasMismatch(reports)
    if (this.#hadMismatch && !round.isThorough) this.begin()
    else this.#tellAll({ _tag: "Ended", round, reports })
  }

  #tellAll(note: Note): void {
    const state = this.#parts.state()
    for (const id of [...listPeers(state), state.id]) this.#parts.send(id, note)
  }
}
