/** Drops a machine from a test cluster, as `titan machine drop` does from a real one. */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../domain/NodeId.ts"
import type { ProposeError } from "../../services/client/ClientErrors.ts"
import * as DropEntries from "../../services/machine/encoding/DropEntries.ts"
import { Malformed } from "../../services/machine/encoding/Reply.ts"
import { hostedBy } from "../../services/machine/interface/HostedMachines.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type { RaftNode } from "../../services/RaftNode.ts"
import type { StateMachine } from "../../services/StateMachine.ts"

interface Cluster {
  readonly client: RaftClient["Service"]
  readonly running: () => ReadonlyArray<NodeId>
  readonly node: (id: NodeId) => RaftNode["Service"]
  readonly machine: (id: NodeId) => StateMachine["Service"]
}

const pollMs = 50

/** A node that is cut off, or is no member, never applies the drop, so the wait has a limit. */
const pollsMax = 100

export const dropMachine = Effect.fnUntraced(function*(
  { client, machine, node, running }: Cluster,
  name: string
): Effect.fn.Return<void, Malformed | ProposeError> {
  if (running().some((id) => hostedBy(machine(id)).store === undefined)) {
    return yield* new Malformed({ reason: "Unreadable", message: `not applied: ${DropEntries.runsAlone}` })
  }
  const index = yield* Effect.flatMap(client.propose(DropEntries.encode(name)), DropEntries.indexIn)
  for (let polls = 0; polls < pollsMax; polls++) {
    const statuses = yield* Effect.forEach(running(), (id) => node(id).status)
    if (statuses.every(({ snapshot }) => snapshot.last.index >= index)) return
    yield* Effect.sleep(pollMs)
  }
})
