/**
 * Tells the leader which members refuse each other's connections. The leader may reach two such
 * members without trouble. Its status would then count both as healthy, although they could not
 * vote for each other if the leader failed.
 */
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, knownLeader, type NodeState } from "../../../domain/NodeState.ts"
import type { NodeTransport } from "../../adapters/NodeTransport.ts"
import type { Status } from "../../status/NodeStatus.ts"
import * as PeerNotes from "./PeerNotes.ts"

const topic = PeerNotes.topic("refusals", Schema.Array(Schema.String))

const everyMs = 500

/** The leader forgets a report that is not repeated within this time. */
const keptMs = 4 * everyMs

interface Parts {
  readonly now: () => number
  readonly run: (work: Effect.Effect<void>) => void
  readonly transport: Pick<NodeTransport, "refusedPeers" | "removedBy" | "sendNote">
}

export const make = ({ now, run, transport }: Parts) => {
  const heard = new Map<NodeId, { readonly peers: ReadonlyArray<NodeId>; readonly atMs: number }>()
  let checkedMs = -Infinity
  let before: ReadonlyArray<NodeId> = []

  const observe = (state: NodeState, nowMs: number): void => {
    if (nowMs - checkedMs < everyMs) return
    checkedMs = nowMs
    for (const [id, { atMs }] of heard) if (nowMs - atMs > keptMs) heard.delete(id)
    const refused = transport.refusedPeers()
    // Report only peers that were refused at the previous check too, because a server that is
    // joining may be refused for a moment.
    const lasting = refused.filter((id) => before.includes(id))
    const hasNews = before.length > 0
    before = refused
    const leader = knownLeader(state)
    if (hasNews && leader !== undefined && leader !== state.id) run(transport.sendNote(leader, topic.encode(lasting)))
  }

  const report = (state: NodeState): Partial<Status> => {
    const refusals = [...heard].flatMap(([id, { peers }]) => peers.map((peer) => ({ id, peer })))
    const removedBy = transport.removedBy()
    return {
      ...(isLeader(state) && refusals.length > 0 && { refusals }),
      ...(removedBy !== undefined && { removedBy })
    }
  }

  const topics: PeerNotes.Topics = {
    [topic.name]: (from, note) => void heard.set(from, { peers: topic.decode(note) ?? [], atMs: now() })
  }
  return { observe, report, topics }
}
