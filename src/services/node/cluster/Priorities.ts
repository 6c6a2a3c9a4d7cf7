/**
 * Exchanges `leaderPriority` by notes. A follower with a priority keeps telling its leader for how
 * long it has been healthy. All other servers send nothing, like those of earlier versions.
 */
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, knownLeader, listPeers, type NodeState } from "../../../domain/NodeState.ts"
import type { NodeTransport, Note } from "../../adapters/NodeTransport.ts"
import { type Applicant, ownPriority } from "./HandOverStep.ts"
import * as PeerNotes from "./PeerNotes.ts"

/** `healthyMs` is 0 on an unhealthy server. `isHolding` asks the leader to ignore priorities. */
const Told = Schema.Struct({ priority: Schema.Int, healthyMs: Schema.Finite, isHolding: Schema.Boolean })
type Told = typeof Told.Type

export const topic: PeerNotes.Topic<Told> = PeerNotes.topic("priority", Told)

/** A server is steady after this many of the longest election timeouts. */
export const steadyTimeouts = 30

/** A note counts for this many of them, so that the next one may be lost. */
const freshTimeouts = 3

/** An operator's transfer outweighs priorities for so long. */
const holdMs = 600_000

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
  #heldUntilMs = -Infinity

  constructor(parts: Parts, isHealthy: () => boolean) {
    this.#parts = parts
    this.#isHealthy = isHealthy
  }

  /** Call it after each turn. */
  observe(state: NodeState, nowMs: number): void {
    const timeoutMs = state.settings.electionTimeoutMsMax
    for (const [id, { atMs }] of this.#heard) {
      if (nowMs - atMs > freshTimeouts * timeoutMs + state.graceMs) this.#heard.delete(id)
    }
    const priority = ownPriority(state)
    const leaderId = knownLeader(state)
    if (priority === 0 || leaderId === undefined || isLeader(state)) {
      this.#healthySinceMs = undefined
      return
    }
    if (nowMs - this.#sentMs < timeoutMs) return
    this.#sentMs = nowMs
    this.#healthySinceMs = this.#isHealthy() ? this.#healthySinceMs ?? nowMs : undefined
    const healthyMs = nowMs - (this.#healthySinceMs ?? nowMs)
    const note = topic.encode({ priority, healthyMs, isHolding: nowMs < this.#heldUntilMs })
    this.#parts.run(this.#parts.transport.sendNote(leaderId, note))
  }

  receive(from: NodeId, note: Note): void {
    const told = topic.decode(note)
    if (told === undefined || !listPeers(this.#parts.state()).includes(from)) return
    const atMs = this.#parts.now()
    const last = this.#heard.get(from)
    // A follower doesn't notice that its messages are lost, so only the time in contact counts.
    const contactMs = last === undefined ? 0 : last.healthyMs + atMs - last.atMs
    this.#heard.set(from, { ...told, atMs, healthyMs: Math.min(told.healthyMs, contactMs) })
  }

  /** Keeps the next leaders from undoing a requested transfer, while this server runs. */
  hold(): void {
    this.#heldUntilMs = this.#parts.now() + holdMs
  }

  /** Returns true if a follower has a priority, and none holds a requested transfer in place. */
  get areInForce(): boolean {
    return this.#heard.size > 0 && ![...this.#heard.values()].some(({ isHolding }) => isHolding)
  }

  get applicants(): ReadonlyArray<Applicant> {
    const steadyMs = steadyTimeouts * this.#parts.state().settings.electionTimeoutMsMax
    return [...this.#heard]
      .filter(([, { healthyMs }]) => healthyMs > 0)
      .map(([id, { healthyMs, priority }]) => ({ id, priority, isSteady: healthyMs >= steadyMs }))
  }
}
