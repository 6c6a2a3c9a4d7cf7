/**
 * Lets servers tell each other how much memory they use, by notes (small messages outside of the
 * log). This module also finds the server whose memory limits the cluster: it takes the majority of
 * servers that has the most free memory, and among those the fullest server.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, listPeers } from "../../../domain/NodeState.ts"
import { reachedByQuorum } from "../../../domain/Quorum.ts"
import type { NodeTransport, Note } from "../../adapters/NodeTransport.ts"
import * as PeerNotes from "../cluster/PeerNotes.ts"
import type { NodeBase } from "../NodePart.ts"
import { fullShare } from "./MemoryPlan.ts"

/**
 * A server's use of memory, in bytes. It describes the heap or the whole process, whichever is
 * closer to its limit.
 */
export interface Room {
  readonly used: number
  readonly max: number
  readonly isHeap: boolean
}

export const topic: PeerNotes.Topic<Room> = PeerNotes.topic(
  "room",
  Schema.Struct({ used: Schema.Finite, max: Schema.Finite.check(Schema.isGreaterThan(0)), isHeap: Schema.Boolean })
)

export const shareOf = ({ max, used }: Room): number => used / max

/**
 * A server repeats its note every `repeatMs`, because notes may be lost. A note expires after
 * `validMs`, because its sender may have restarted.
 */
const repeatMs = 2000
const validMs = 5 * repeatMs

export interface Parts extends Pick<NodeBase, "now" | "state"> {
  readonly transport: Pick<NodeTransport, "sendNote">
}

const unknown: Room = { used: 0, max: 1, isHeap: true }

/**
 * Returns false if a server's use of memory is unknown, because its note is missing, expired or
 * unreadable. A server on Bun, for example, never sends one.
 */
export const isKnown = ({ max }: Room): boolean => max !== unknown.max

export class PeerRooms {
  readonly #parts: Parts
  readonly #rooms = new Map<NodeId, Room & { readonly atMs: number }>()
  #sent = { step: 0, atMs: -Infinity }
  /** The fullest server of the majority that has the most room. */
  deciding: Room & { readonly id: NodeId } = { ...unknown, id: "" }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  of(id: NodeId): Room {
    return this.#rooms.get(id) ?? unknown
  }

  readonly hasRoom = (id: NodeId): boolean => shareOf(this.of(id)) < fullShare

  #set(id: NodeId, room: Room): void {
    const state = this.#parts.state()
    const nowMs = this.#parts.now()
    this.#rooms.set(id, { ...room, atMs: nowMs })
    const isUp = (one: NodeId): boolean =>
      one === state.id || !isLeader(state) || nowMs - (state.role.progress.get(one)?.lastContactMs ?? 0) < repeatMs
    for (const [one, { atMs }] of this.#rooms) if (one !== state.id && nowMs - atMs > validMs) this.#rooms.delete(one)
    // Rank a silent server last, so that it neither counts as having room nor blocks commands. If
    // no majority answers, the leader's own memory decides.
    const rank = (one: NodeId): number => isUp(one) ? 1 / (1 + shareOf(this.of(one))) : 0
    const reached = reachedByQuorum(state.configuration.latest, rank)
    const found = (reached > 0 ? [state.id, ...listPeers(state)].find((one) => rank(one) === reached) : undefined) ??
      state.id
    this.deciding = { ...this.of(found), id: found }
  }

  receive(from: NodeId, note: Note): void {
    this.#set(from, topic.decode(note) ?? unknown)
  }

  /** Sends this server's use of memory to all peers, because any of them may be the next leader. */
  announce(own: Room): Effect.Effect<void> {
    const { now, state, transport } = this.#parts
    this.#set(state().id, own)
    const step = Math.floor(16 * shareOf(own))
    if (state().commitIndex === 0 || (step === this.#sent.step && now() < this.#sent.atMs + repeatMs)) {
      return Effect.void
    }
    this.#sent = { step, atMs: now() }
    return Effect.forEach(listPeers(state()), (id) => transport.sendNote(id, topic.encode(own)), { discard: true })
  }
}
