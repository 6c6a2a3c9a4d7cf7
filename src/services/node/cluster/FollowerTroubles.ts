/**
 * Tells the leader the faults that only a follower can see: the members that it can't reach, and
 * that its disk is full or hangs. The leader may reach two voters that could not vote for each
 * other, so its status needs these reports to say how many voters may fail. It also needs them to
 * choose a spare (`domain/Replacements.ts`).
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Event, Troubles } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, knownLeader, type LeaderState, type NodeState } from "../../../domain/NodeState.ts"
import type { NodeTransport } from "../../adapters/NodeTransport.ts"
import type { Status } from "../../status/NodeStatus.ts"
import type { Contact } from "../../Transport.ts"
import type { DiskMonitor } from "../stalls/DiskMonitor.ts"
import * as PeerNotes from "./PeerNotes.ts"

const Report = Schema.Struct({ unreachable: Schema.Array(Schema.String), isDiskFailing: Schema.Boolean })
type Report = typeof Report.Type

const topic = PeerNotes.topic("troubles", Report)

const everyMs = 500

/** The leader forgets a report that is not repeated within this time. */
const keptMs = 4 * everyMs

/**
 * A follower reports a member once it has been unreachable for this long. The leader's status shows
 * the cut once the leader has heard that member for as long in spite of the report. A member that
 * has just restarted answers the leader a moment before the followers have reconnected.
 */
const lastingMs = 2000

interface Parts {
  readonly now: () => number
  readonly run: (work: Effect.Effect<void>) => void
  readonly offer: (event: Event) => void
  readonly hasRoom: () => boolean
  readonly diskMonitor: Pick<DiskMonitor, "hungMs">
  readonly transport: Pick<NodeTransport, "contacts" | "sendNote">
}

/** Returns since when each of `ids` has been listed without a break, given the previous result. */
const listedSince = (ids: ReadonlyArray<NodeId>, before: ReadonlyMap<NodeId, number> | undefined, nowMs: number) =>
  new Map(ids.map((id) => [id, before?.get(id) ?? nowMs]))

const lasting = (sinceMs: ReadonlyMap<NodeId, number>, nowMs: number): ReadonlyArray<NodeId> =>
  [...sinceMs].flatMap(([id, ms]) => nowMs - ms >= lastingMs ? [id] : [])

const answers = ({ graceMs, role, settings }: LeaderState, id: NodeId, nowMs: number): boolean => {
  const progress = role.progress.get(id)
  return progress?.hasAnswered === true && nowMs - progress.lastContactMs < settings.electionTimeoutMsMax + graceMs
}

export class FollowerTroubles {
  readonly #parts: Parts
  #checkedMs = -Infinity
  #leaderId: NodeId | undefined

  /** On a follower: since when each member has been unreachable. */
  #unreachable: ReadonlyMap<NodeId, number> = new Map()
  #hasReported = false

  /** On a leader: the latest report of each follower. */
  readonly #reports = new Map<NodeId, Report & { readonly atMs: number }>()
  /** On a leader: for each follower, since when it can't reach members that answer the leader. */
  #cuts: ReadonlyMap<NodeId, ReadonlyMap<NodeId, number>> = new Map()

  readonly topics: PeerNotes.Topics = {
    [topic.name]: (from, note) => {
      const report = topic.decode(note)
      if (report === undefined) return
      this.#reports.set(from, { ...report, atMs: this.#parts.now() })
      this.#checkedMs = -Infinity
    }
  }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  observe(state: NodeState, nowMs: number): void {
    const leaderId = knownLeader(state)
    // A new leader gets the reports at once, because it may soon have to choose a spare.
    if (nowMs - this.#checkedMs < everyMs && leaderId === this.#leaderId) return
    this.#checkedMs = nowMs
    this.#leaderId = leaderId
    for (const [id, { atMs }] of this.#reports) if (nowMs - atMs > keptMs) this.#reports.delete(id)
    if (isLeader(state)) return this.#collect(state, nowMs)
    this.#cuts = new Map()
    if (leaderId === undefined) return
    const { run, transport } = this.#parts
    run(Effect.flatMap(transport.contacts, (contacts) => this.#tell(leaderId, this.#own(state, contacts, nowMs))))
  }

  report(state: NodeState, nowMs: number): Pick<Status, "cuts"> {
    const cuts = [...this.#cuts].flatMap(([id, sinceMs]) => lasting(sinceMs, nowMs).map((peer) => ({ id, peer })))
    return isLeader(state) && cuts.length > 0 ? { cuts } : {}
  }

  #own(state: NodeState, contacts: ReadonlyArray<Contact>, nowMs: number): Report {
    const { diskMonitor, hasRoom } = this.#parts
    const ids = contacts.flatMap(({ id, problem }) => problem === undefined ? [] : [id])
    this.#unreachable = listedSince(ids, this.#unreachable, nowMs)
    return {
      unreachable: lasting(this.#unreachable, nowMs),
      isDiskFailing: !hasRoom() || diskMonitor.hungMs(state, nowMs) !== undefined
    }
  }

  /** Sends a report while there are troubles, and one more when they have ended. */
  #tell(leaderId: NodeId, report: Report): Effect.Effect<void> {
    const hadReported = this.#hasReported
    this.#hasReported = report.unreachable.length > 0 || report.isDiskFailing
    return hadReported || this.#hasReported
      ? this.#parts.transport.sendNote(leaderId, topic.encode(report))
      : Effect.void
  }

  #collect(state: LeaderState, nowMs: number): void {
    if (this.#reports.size === 0 && this.#cuts.size === 0 && state.role.troubles === undefined) return
    const reports = [...this.#reports]
    this.#cuts = new Map(reports.map(([id, { unreachable }]) => {
      const answering = unreachable.filter((peer) => answers(state, peer, nowMs))
      return [id, listedSince(answering, this.#cuts.get(id), nowMs)]
    }))
    if (state.settings.keepVoters === 0) return
    const troubles: Troubles = {
      cuts: reports.flatMap(([id, { unreachable }]) => unreachable.map((peer) => [id, peer] as const)),
      failingDisks: reports.flatMap(([id, { isDiskFailing }]) => isDiskFailing ? [id] : [])
    }
    if (JSON.stringify(troubles) === JSON.stringify(state.role.troubles)) return
    this.#parts.offer({ _tag: "TroublesReported", troubles })
  }
}
