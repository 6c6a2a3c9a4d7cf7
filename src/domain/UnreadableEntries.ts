/**
 * Lets a follower catch up by a snapshot if its program can't read a command in the leader's log.
 *
 * The leader refuses such commands once it knows which commands the follower's program can read.
 * But it may have accepted some while the follower was away, and the follower would have to stop
 * when it reached one. So the follower stores nothing from an AppendEntries with such an entry. It
 * waits until the other servers have committed the entry, and then asks for a snapshot that
 * includes it. The driver says which entry is unreadable
 * (`services/node/upgrades/MissedCommands.ts`).
 */
import type { LogIndex } from "./Entry.ts"
import type { AppendEntries } from "./Message.ts"
import type { NodeId } from "./NodeId.ts"
import type { NodeState } from "./NodeState.ts"
import * as Turn from "./Turn.ts"

/**
 * The most snapshots that a follower requests to get past unreadable entries. The limit is needed
 * because a leader of Titan 0.5 goes on accepting such commands. After this many, the follower
 * stores such an entry, and `CommandGuard.ts` stops the server with an explanation.
 */
const snapshotsMax = 3

const isWaiting = ({ commitIndex, skipping }: NodeState): boolean => (skipping?.wantedIndex ?? 0) > commitIndex

/**
 * Returns true if this server may still skip an unreadable entry: it is waiting for a snapshot, or
 * has requested fewer than `snapshotsMax`.
 */
export const maySkip = (state: NodeState): boolean => isWaiting(state) || state.skipping?.snapshots !== snapshotsMax

/** Handles a message whose entry at `index` is unreadable, and stores none of its entries. */
export const skip = (
  state: NodeState,
  from: NodeId,
  { leaderCommit }: AppendEntries,
  index: LogIndex,
  turn: Turn.Turn
): NodeState => {
  // Only a committed entry can be in a snapshot, so wait. The leader sends the entry again, until
  // the others commit it or a new leader replaces it.
  if (index > leaderCommit) return state
  // Since the driver checked the message, this server has installed a snapshot that includes the
  // entry, so it needs no other one. Still store nothing, because later entries may be unreadable
  // too.
  if (index <= state.commitIndex) return state
  const skipping = state.skipping !== undefined && isWaiting(state)
    ? state.skipping
    : { unreadableIndex: index, wantedIndex: leaderCommit, snapshots: (state.skipping?.snapshots ?? 0) + 1 }
  // Send round 0, so that the leader doesn't count this response towards a read or a lease.
  const result = { _tag: "NeedsSnapshot", prevIndex: skipping.wantedIndex } as const
  Turn.send(turn, from, { _tag: "AppendEntriesResponse", term: state.term, round: 0, result })
  return { ...state, skipping }
}
