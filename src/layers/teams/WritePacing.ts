/**
 * Paces the commands of each team on a leader. A team is all clients that use the same token with
 * rights to only parts of the data (`Teams.ts`).
 *
 * All teams share the log, so a command waits until every earlier one is written, replicated and
 * applied. So that one team can't delay the others for long, it may have only a small *window* of
 * unapplied commands in the log. Its further commands wait here, in their order, while those of
 * other teams pass them.
 *
 * A command in the log keeps its part of the window even if its caller gives up. Otherwise each
 * retry after a timeout would add another command to the log, and slow the server further.
 */
import type { Sequenced } from "../../domain/Entry.ts"
import type { Proposal, RequestId } from "../../domain/Event.ts"
import * as Log from "../../domain/Log.ts"
import { isLeader, type LeaderState, type NodeState } from "../../domain/NodeState.ts"
import type { PacingParts } from "../../services/node/Fairness.ts"
import { inSlices } from "../../services/scheduling/Slices.ts"
import { LinkedSet } from "../../support/LinkedMap.ts"
import { Shares } from "./Teams.ts"

/**
 * The most bytes of unapplied commands that a team may have in the log. A larger command is
 * proposed only when the team has no other one there.
 */
const windowBytes = 2 << 20

/**
 * The bytes that are added to the size of each command, so that the window also limits the number
 * of short commands.
 */
const commandBytes = 512

/**
 * Commands that have waited too long are refused in groups of this size, with a yield after each
 * group. One group takes a few milliseconds.
 */
const refusedMax = 1000

const sizeOf = ({ bytes, reserved = 0 }: Proposal): number => (1 + reserved) * commandBytes + bytes.length

const keyOf = ({ sequence, session }: Sequenced): string => `${session}/${sequence}`

/** The entries and bytes that each team has added to the log while a snapshot is written. */
interface Growth {
  readonly after: NodeState["snapshot"]
  readonly entries: Shares
  readonly bytes: Shares
}

export class WritePacing {
  readonly #parts: PacingParts
  /** Only teams with waiting commands have a queue. */
  readonly #queues = new Map<string, LinkedSet<Proposal>>()
  /**
   * For each command of a session, the number of its attempts (the original and its retries) that
   * wait here.
   */
  readonly #attempts = new Map<string, number>()
  readonly #inFlight = new Shares()
  #inFlightBytes = 0
  #growth: Growth | undefined

  constructor(parts: PacingParts) {
    this.#parts = parts
  }

  /**
   * Returns true if an attempt of this command waits here, and has not reached the Raft core yet.
   */
  holds(sequenced: Sequenced): boolean {
    return this.#attempts.has(keyOf(sequenced))
  }

  /** Proposes the commands of a team as far as its window allows. The others wait. */
  add(team: string, proposals: ReadonlyArray<Proposal>): void {
    const { requests, state } = this.#parts
    const queue = this.#queues.get(team) ?? new LinkedSet<Proposal>()
    this.#queues.set(team, queue)
    for (const proposal of proposals) {
      queue.add(proposal)
      this.#countAttempt(proposal, 1)
      requests.keep(proposal.requestId, false)
      requests.onEnd(proposal.requestId, () => this.#remove(queue, proposal))
    }
    this.#advance(state(), team, queue)
  }

  /**
   * Refuses the commands that have waited for half of their timeout, and proposes those that now
   * fit. The node calls it after each turn of its loop, which on a leader follows each applied
   * batch and each heartbeat.
   */
  observe(state: NodeState): void {
    if (this.#queues.size === 0) return
    const { now, requests, run } = this.#parts
    // Refuse at half of the timeout, while the command is certainly not applied. If it entered the
    // log just before its deadline, it would time out with an unknown outcome.
    const lateMs = now() - requests.timeoutMs / 2
    const late: Array<RequestId> = []
    for (const queue of this.#queues.values()) {
      for (const proposal of queue) {
        if ((requests.arrivedMsOf(proposal.requestId) ?? 0) > lateMs) break
        this.#remove(queue, proposal)
        late.push(proposal.requestId)
      }
    }
    const refuseSlice = (): boolean => {
      requests.refuse(late.splice(0, refusedMax), { _tag: "Overloaded" })
      return late.length > 0
    }
    if (late.length > 0) run(inSlices(refuseSlice))
    for (const [team, queue] of this.#queues) this.#advance(state, team, queue)
  }

  /**
   * Proposes a team's waiting commands while they fit into its window. A server that does not lead
   * passes all of them on, and the Raft core refuses them.
   */
  #advance(state: NodeState, team: string, queue: LinkedSet<Proposal>): void {
    const { offer, requests } = this.#parts
    const growth = this.#growthIn(state)
    const proposals: Array<Proposal> = []
    for (let { first } = queue; first !== undefined; { first } = queue) {
      const size = sizeOf(first)
      if (isLeader(state) && !this.#fits(state, team, size)) break
      this.#remove(queue, first)
      requests.keep(first.requestId, true)
      this.#count(team, size)
      requests.onEnd(first.requestId, () => this.#count(team, -size))
      growth?.entries.add(team, 1 + (first.reserved ?? 0))
      growth?.bytes.add(team, size)
      proposals.push(first)
    }
    if (queue.size === 0) this.#queues.delete(team)
    if (proposals.length > 0) offer({ _tag: "Propose", proposals })
  }

  #remove(queue: LinkedSet<Proposal>, proposal: Proposal): void {
    if (queue.delete(proposal)) this.#countAttempt(proposal, -1)
  }

  #countAttempt({ sequenced }: Proposal, change: number): void {
    if (sequenced === undefined) return
    const key = keyOf(sequenced)
    const count = (this.#attempts.get(key) ?? 0) + change
    if (count === 0) this.#attempts.delete(key)
    else this.#attempts.set(key, count)
  }

  #count(team: string, bytes: number): void {
    this.#inFlight.add(team, bytes)
    this.#inFlightBytes += bytes
  }

  /**
   * Returns what each team has added to the log since the node began to write its current snapshot,
   * or `undefined` if it isn't writing one. A team's share of the log's size limits is enforced
   * only during a snapshot. Only then is it certain that the log will soon be compacted, which
   * makes room for the commands that wait.
   */
  #growthIn({ isTakingSnapshot, snapshot }: NodeState): Growth | undefined {
    if (!isTakingSnapshot) this.#growth = undefined
    else if (this.#growth?.after !== snapshot) {
      this.#growth = { after: snapshot, entries: new Shares(), bytes: new Shares() }
    }
    return this.#growth
  }

  #fits({ log, role, settings }: LeaderState, team: string, size: number): boolean {
    const growth = this.#growth
    const hasRoomInLog = growth === undefined || (
      growth.entries.hasRoom(team, settings.logEntriesMax - Log.length(log))
      && growth.bytes.hasRoom(team, settings.logBytesMax - log.bytes - size)
    )
    if (!hasRoomInLog) return false
    const held = this.#inFlight.of(team)
    const free = settings.uncommittedBytesMax - Math.max(role.uncommittedBytes, this.#inFlightBytes)
    return held === 0 || (held + size <= windowBytes && this.#inFlight.hasRoom(team, free - size))
  }
}
