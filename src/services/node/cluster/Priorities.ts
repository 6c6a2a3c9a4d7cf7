/**
 * Tells the leader each follower's `leaderPriority`, by notes (`PeerNotes.ts`). A follower with a
 * priority keeps reporting for how long it has been healthy. After an operator has transferred the
 * leadership by hand, the former leader also sends notes. They ask its successor to ignore
 * priorities for a while, so that the transfer is not undone. That period is called a *hold*.
 */
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DiskWaits from "../../../domain/DiskWaits.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, knownLeader, listPeers, type NodeState } from "../../../domain/NodeState.ts"
import type { NodeTransport, Note } from "../../adapters/NodeTransport.ts"
import { type Applicant, ownPriority } from "./HandOverStep.ts"
import * as PeerNotes from "./PeerNotes.ts"

/**
 * The content of a follower's note. `healthyMs` is 0 on an unhealthy server. `isHolding` asks the
 * leader to ignore priorities.
 */
const Told = Schema.Struct({
  priority: Schema.Int,
  healthyMs: Schema.Finite,
  isHolding: Schema.Boolean,
  /**
   * The duration of the follower's longest disk write since its last note. The follower measures
   * it, because the leader's measurement would include the round trip.
   */
  writeMs: Schema.Finite
})
type Told = typeof Told.Type

export const topic: PeerNotes.Topic<Told> = PeerNotes.topic("priority", Told)

/**
 * A follower counts as steady, and can get the leadership by its priority, once it has been healthy
 * for this many of the longest election timeouts.
 */
export const steadyTimeouts = 30

/**
 * A note stays valid for this many of the longest election timeouts, so that one lost note does no
 * harm.
 */
const freshTimeouts = 3

/** Priorities are ignored for this long after an operator has transferred the leadership. */
const holdMs = 600_000

/** The stages of a hold, on the server that gives up its leadership at an operator's request. */
type Hold =
  | { readonly _tag: "Requested" }
  | { readonly _tag: "Begun"; readonly to: NodeId; readonly untilMs: number }

/**
 * Returns the next stage of a hold, or `undefined` if the hold has ended. It ends when its transfer
 * fails, `holdMs` has passed, or a server other than the successor leads.
 */
const nextHold = (hold: Hold, state: NodeState, nowMs: number): Hold | undefined => {
  if (isLeader(state)) {
    const { transfer } = state.role
    if (transfer !== undefined) return { _tag: "Begun", to: transfer.to, untilMs: nowMs + holdMs }
    return hold._tag === "Requested" ? hold : undefined
  }
  if (hold._tag === "Requested" || nowMs >= hold.untilMs) return undefined
  const leaderId = knownLeader(state)
  return leaderId === undefined || leaderId === hold.to ? hold : undefined
}

/** Returns true if a follower's disk is slow, and much slower than this leader's. */
const isSlow = (state: NodeState, { writeMs }: Told): boolean =>
  isLeader(state) && writeMs >= Math.max(DiskWaits.slowWriteMs, 2 * DiskWaits.tookMs(state, state.id))

interface Heard extends Told {
  readonly atMs: number
}

export interface Parts {
  readonly transport: Pick<NodeTransport, "sendNote">
  readonly state: () => NodeState
  readonly now: () => number
  /** Runs work in the background. */
  readonly run: (work: Effect.Effect<void>) => void
}

export class Priorities {
  readonly #parts: Parts
  readonly #isHealthy: () => boolean
  readonly #heard = new Map<NodeId, Heard>()
  #sentMs = -Infinity
  #healthySinceMs: number | undefined
  #hold: Hold | undefined
  /** Set by `stay`. This leader ignores priorities until `untilMs`, as long as `term` lasts. */
  #stay: { readonly term: number; readonly untilMs: number } | undefined
  #writeMs = 0

  constructor(parts: Parts, isHealthy: () => boolean) {
    this.#parts = parts
    this.#isHealthy = isHealthy
  }

  /**
   * Updates the hold, forgets expired notes, and on a follower sends the next note when it is due.
   * Call it after each turn. `writingMs` is how long the current disk write has taken so far.
   */
  observe(state: NodeState, nowMs: number, writingMs: number): void {
    if (this.#hold !== undefined) this.#hold = nextHold(this.#hold, state, nowMs)
    const timeoutMs = state.settings.electionTimeoutMsMax
    for (const [id, { atMs }] of this.#heard) {
      if (nowMs - atMs > freshTimeouts * timeoutMs + state.graceMs) this.#heard.delete(id)
    }
    const priority = ownPriority(state)
    const leaderId = knownLeader(state)
    const isHolding = this.#hold !== undefined
    if ((priority === 0 && !isHolding) || leaderId === undefined || isLeader(state)) {
      this.#healthySinceMs = undefined
      return
    }
    this.#writeMs = Math.max(this.#writeMs, writingMs)
    if (nowMs - this.#sentMs < timeoutMs) return
    this.#sentMs = nowMs
    this.#healthySinceMs = this.#isHealthy() ? this.#healthySinceMs ?? nowMs : undefined
    const healthyMs = nowMs - (this.#healthySinceMs ?? nowMs)
    const note = topic.encode({ priority, healthyMs, isHolding, writeMs: this.#writeMs })
    this.#writeMs = 0
    this.#parts.run(this.#parts.transport.sendNote(leaderId, note))
  }

  receive(from: NodeId, note: Note): void {
    const told = topic.decode(note)
    if (told === undefined || !listPeers(this.#parts.state()).includes(from)) return
    const atMs = this.#parts.now()
    const last = this.#heard.get(from)
    // A follower doesn't notice when its messages are lost. So count it as healthy only for as long
    // as its notes have been arriving.
    const contactMs = last === undefined ? 0 : last.healthyMs + atMs - last.atMs
    const healthyMs = isSlow(this.#parts.state(), told) ? 0 : Math.min(told.healthyMs, contactMs)
    this.#heard.set(from, { ...told, atMs, healthyMs })
  }

  /**
   * Call it before an operator transfers the leadership by hand. The successor then ignores
   * priorities for `holdMs`, so that they don't undo the transfer. The hold ends early if this
   * server stops, because its notes keep the hold alive.
   */
  hold(): void {
    // Begin a hold only if some server has a priority, so that other clusters send no notes.
    if (ownPriority(this.#parts.state()) > 0 || this.#heard.size > 0) this.#hold = { _tag: "Requested" }
  }

  /**
   * Call it when an operator transfers the leadership to the server that leads already. No transfer
   * happens, but priorities are ignored for `holdMs` all the same. Otherwise a follower with a
   * higher priority could take over right after the operator's choice.
   */
  stay(): void {
    this.#stay = { term: this.#parts.state().term, untilMs: this.#parts.now() + holdMs }
  }

  /**
   * Forgets a `hold` that no transfer has followed. Otherwise the next automatic handover would
   * count as the operator's, and would suspend priorities.
   */
  dropRequest(): void {
    if (this.#hold?._tag === "Requested") this.#hold = undefined
  }

  /**
   * True if priorities may move the leadership now. That needs a follower with a priority. There
   * must also be no recent transfer by an operator, because a move by priority would undo it.
   */
  get areInForce(): boolean {
    if (this.#stay?.term === this.#parts.state().term && this.#parts.now() < this.#stay.untilMs) return false
    return this.#heard.size > 0 && ![...this.#heard.values()].some(({ isHolding }) => isHolding)
  }

  get applicants(): ReadonlyArray<Applicant> {
    const steadyMs = steadyTimeouts * this.#parts.state().settings.electionTimeoutMsMax
    return [...this.#heard]
      .filter(([, { healthyMs, priority }]) => priority > 0 && healthyMs > 0)
      .map(([id, { healthyMs, priority }]) => ({ id, priority, isSteady: healthyMs >= steadyMs }))
  }
}
