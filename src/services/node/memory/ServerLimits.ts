/** Finds this server's limit for its states, and exchanges it with the other servers by notes. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { NodeId } from "../../../domain/NodeId.ts"
import { listPeers, type NodeState } from "../../../domain/NodeState.ts"
import type { NodeTransport, Note } from "../../adapters/NodeTransport.ts"
import * as PeerNotes from "../cluster/PeerNotes.ts"
import type { Heap } from "./Heap.ts"
import { limitOf } from "./MemoryPlan.ts"

export const topic: PeerNotes.Topic<{ readonly bytesMax: number; readonly isRefusing?: boolean }> = PeerNotes.topic(
  "memory",
  Schema.Struct({ bytesMax: Schema.Int.check(Schema.isGreaterThan(0)), isRefusing: Schema.optionalKey(Schema.Boolean) })
)

/** Notes may be lost, and a server that restarts forgets them. */
const repeatMs = 5000

/** A refusal counts for so long, which lets a note tell of it. */
const refusalMs = 2 * repeatMs

/** The pause after a forced garbage collection is a bounded multiple of its time. */
const collectionPauseMsMin = 5000
const collectionPauseMsMax = 60_000
const collectionPause = 50

export interface Parts {
  readonly transport: Pick<NodeTransport, "sendNote">
  readonly state: () => NodeState
  readonly now: () => number
  /** Returns true while the heap holds a copy of the state, for which the limit has left room. */
  readonly isCopying: () => boolean
}

export class ServerLimits {
  readonly #parts: Parts
  readonly #heap: Heap
  /** A server that is down keeps its limit, because it must be able to start again. */
  readonly #peers = new Map<NodeId, number>()
  #sent = { bytesMax: 0, term: 0, atMs: -Infinity }
  #nextCollectionMs = -Infinity
  #refusingUntilMs = -Infinity
  #peerRefusingUntilMs = -Infinity
  #stateBytes = 0
  #wasCopying = false
  #isMeasured = false
  /** The live bytes of the heap that belong to no state. */
  otherBytes = 0
  lowest: { readonly id: NodeId; readonly bytesMax: number }

  constructor(parts: Parts, heap: Heap) {
    this.#parts = parts
    this.#heap = heap
    this.lowest = { id: parts.state().id, bytesMax: this.own }
  }

  get own(): number {
    return limitOf(this.#heap.bytesMax, this.otherBytes)
  }

  #findLowest(): void {
    const state = this.#parts.state()
    const members = listPeers(state)
    this.lowest = { id: state.id, bytesMax: this.own }
    for (const [id, bytesMax] of this.#peers) {
      if (!members.includes(id)) this.#peers.delete(id)
      else if (bytesMax < this.lowest.bytesMax) this.lowest = { id, bytesMax }
    }
  }

  receive(from: NodeId, note: Note): void {
    const told = topic.decode(note)
    if (told !== undefined) this.#peers.set(from, told.bytesMax)
    if (told?.isRefusing === true) this.#peerRefusingUntilMs = this.#parts.now() + refusalMs
    this.#findLowest()
  }

  onRefusal(): void {
    this.#refusingUntilMs = this.#parts.now() + refusalMs
  }

  /** An idle program may free memory that no collection finds, and refusals would then last. */
  #collectIfDecisive(stateBytes: number): void {
    const { now } = this.#parts
    const beganMs = now()
    const isDecisive = this.otherBytes > this.#heap.bytesMax / 4 && stateBytes > 0.9 * this.own
    const isReached = stateBytes >= this.own || beganMs < Math.max(this.#refusingUntilMs, this.#peerRefusingUntilMs)
    if (!isReached || !isDecisive || beganMs < this.#nextCollectionMs) return
    this.#heap.collect()
    const pauseMs = Math.max(collectionPauseMsMin, collectionPause * (now() - beganMs))
    this.#nextCollectionMs = now() + Math.min(pauseMs, collectionPauseMsMax)
  }

  /** V8 may collect late after a start, and the states would outgrow the true limit meanwhile. */
  #measureFirst(stateBytes: number): void {
    const heap = this.#heap
    if (2 * stateBytes <= limitOf(heap.bytesMax, heap.usedBytes() - stateBytes)) return
    heap.collect()
    this.otherBytes = (heap.takeCollected() ?? heap.usedBytes()) - stateBytes
    this.#isMeasured = true
  }

  /** Only the result of a garbage collection lowers the limit, so garbage never does. */
  measure(stateBytes: number, collectedBytes: number | undefined): void {
    const isCopying = this.#parts.isCopying()
    if (!isCopying && !this.#wasCopying) {
      if (collectedBytes !== undefined) this.otherBytes = collectedBytes - Math.max(stateBytes, this.#stateBytes)
      this.#isMeasured ||= collectedBytes !== undefined
      this.#collectIfDecisive(stateBytes)
    }
    if (!this.#isMeasured) this.#measureFirst(stateBytes)
    this.otherBytes = Math.max(0, Math.min(this.otherBytes, this.#heap.usedBytes() - stateBytes))
    this.#stateBytes = stateBytes
    this.#wasCopying = isCopying
    this.#findLowest()
  }

  /** Tells all peers, because each may be the next leader. */
  readonly announce: Effect.Effect<void> = Effect.suspend(() => {
    const { now, state, transport } = this.#parts
    const { commitIndex, term } = state()
    const bytesMax = this.own
    const sent = this.#sent
    const isKnown = term === sent.term && Math.abs(bytesMax - sent.bytesMax) < bytesMax / 16
    if (commitIndex === 0 || (isKnown && now() < sent.atMs + repeatMs)) return Effect.void
    this.#sent = { bytesMax, term, atMs: now() }
    const note = topic.encode({ bytesMax, isRefusing: now() < this.#refusingUntilMs })
    return Effect.forEach(listPeers(state()), (id) => transport.sendNote(id, note), { discard: true })
  })
}
