/**
 * Calls the peers again to learn of changes of members that this server has missed. A peer reports
 * such changes only in its answer to `Hello`, so a connection that was opened before a change never
 * reveals it.
 */
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import type { NodeId } from "../../../domain/NodeId.ts"
import { electionsMax } from "../../../services/status/Readiness.ts"
import type { Outbox } from "../messages/Outbox.ts"
import type { TransportState } from "../TransportState.ts"

/**
 * Reconnects to all peers whenever `gap` opens, to ask again which disk id each server has. `gap`
 * opens when this server has installed a snapshot in place of log entries that it never saw. The
 * snapshot may hide that an id was removed and added again with a new disk. If this server then
 * became the leader, it would refuse that new disk.
 */
export const afterGaps = (state: TransportState, gap: Latch.Latch, callAgain: Effect.Effect<void>) =>
  Effect.forever(Effect.gen(function*() {
    yield* gap.await
    // Wait first. Calling again closes the connections, and would drop this server's answer to the
    // snapshot that it has just installed.
    yield* Effect.sleep(state.limits.refusedRetryMs)
    gap.closeUnsafe()
    yield* callAgain
  }))

/**
 * Lets a server without a leader ask whether it is still a member (`Removal.ts`). The server asks
 * by reconnecting to a peer. It reconnects rarely, and to one peer at a time, so that it does not
 * disturb an election.
 */
export const run = Effect.fnUntraced(function*(state: TransportState, outboxes: ReadonlyMap<NodeId, Outbox>) {
  let checks = 0
  for (;;) {
    yield* Effect.sleep(electionsMax * Math.max(state.limits.refusedRetryMs, state.settings?.electionTimeoutMsMax ?? 0))
    const view = state.view()
    const isInDoubt = view !== undefined && view.leaderId === undefined && view.lastIndex > 0 &&
      state.addresses.isMember(state.id) && state.removedBy() === undefined
    checks = isInDoubt ? checks + 1 : 0
    // Wait for two checks in a row without a leader, because a single one may happen during an
    // ordinary election.
    if (checks < 2) continue
    const open = [...outboxes.values()].filter(({ isOpen }) => isOpen)
    open[checks % open.length]?.moved.openUnsafe()
  }
})
