/**
 * Lets a server without a leader ask whether it is still a member (`Removal.ts`). Only the answer
 * to `Hello` tells that, and a connection may be older than the removal. So the server calls its
 * peers again, one at a time and rarely, because that must not disturb an election.
 */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../domain/NodeId.ts"
import { electionsMax } from "../../../services/status/Readiness.ts"
import type { Outbox } from "../messages/Outbox.ts"
import type { TransportState } from "../TransportState.ts"

export const run = Effect.fnUntraced(function*(state: TransportState, outboxes: ReadonlyMap<NodeId, Outbox>) {
  let checks = 0
  for (;;) {
    yield* Effect.sleep(electionsMax * Math.max(state.limits.refusedRetryMs, state.settings?.electionTimeoutMsMax ?? 0))
    const view = state.view()
    const isInDoubt = view !== undefined && view.leaderId === undefined && view.lastIndex > 0 &&
      state.addresses.isMember(state.id) && state.removedBy() === undefined
    checks = isInDoubt ? checks + 1 : 0
    // A single check may fall into an ordinary election.
    if (checks < 2) continue
    const open = [...outboxes.values()].filter(({ isOpen }) => isOpen)
    open[checks % open.length]?.moved.openUnsafe()
  }
})
