/**
 * Raises the cluster's feature level (`Levels.ts`) by appending an entry to the log.
 *
 * A server that does not support a level can read neither that entry nor what follows it. So the
 * leader appends the entry only when every server that it sends entries to has announced that it
 * supports the level. From then on, the transport refuses servers that don't support the level.
 */
import type { Install } from "./Command.ts"
import type { Entry } from "./Entry.ts"
import * as Levels from "./Levels.ts"
import type { NodeId } from "./NodeId.ts"
import { isLeader, type LeaderState, mustMove, type NodeState } from "./NodeState.ts"
import * as Pipeline from "./Pipeline.ts"
import type * as Turn from "./Turn.ts"

/**
 * Returns true if this leader may append a level change: it has committed an entry of its term, its
 * log need not skip ahead first (`Bootstrap.ts`), and it is not transferring leadership.
 */
const isSettled = (state: LeaderState): boolean =>
  state.commitIndex >= state.role.termStartIndex && !mustMove(state) && state.role.transfer === undefined

/**
 * Returns the level to which this server can raise the cluster now, if there is one. Servers that
 * are not in `announced` count as level 0.
 */
export const next = (state: NodeState, announced: ReadonlyMap<NodeId, number>): number | undefined => {
  if (!isLeader(state) || !isSettled(state)) return undefined
  let level = Infinity
  // `progress` has the members, and also removed servers that haven't heard of their removal yet.
  for (const id of state.role.progress.keys()) level = Math.min(level, announced.get(id) ?? 0)
  return level > Levels.logged(state.levels) ? level : undefined
}

/** Raises the level as far as possible. */
export const onRaise = (state: NodeState, announced: ReadonlyMap<NodeId, number>, turn: Turn.Turn): NodeState => {
  const level = next(state, announced)
  if (level === undefined || !isLeader(state)) return state
  const entry: Entry = { term: state.term, index: state.log.lastIndex + 1, payload: { _tag: "Level", level } }
  return Pipeline.appendAndReplicate(state, [entry], turn)
}

/** Returns the levels after a snapshot from a leader was installed. */
const installed = (levels: Levels.Levels, { keepsLog, snapshot: { last, level } }: Install): Levels.Levels => [
  ...(level === undefined ? [] : [level]),
  ...(keepsLog ? levels.filter(({ index }) => index > last.index) : [])
]

/**
 * Updates `state.levels` for the snapshot that this step has installed, and the entries that it has
 * appended.
 */
export const follow = (state: NodeState, { appended, install }: Turn.Turn): NodeState => {
  const before = install === undefined ? state.levels : installed(state.levels, install)
  const levels = appended.length === 0 ? before : Levels.appended(before, appended)
  return levels === state.levels ? state : { ...state, levels }
}
