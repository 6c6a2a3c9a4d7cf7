/**
 * Measures how long entries wait until each server has stored them, the leader included. A server
 * with a hung disk still answers heartbeats, so only these waits show whether the server helps to
 * commit entries (rules L12, L13). The measurement uses only each server's `matchIndex`, and safety
 * doesn't depend on it.
 *
 * For each server, the leader times one entry at a time, called the timed entry. Once the server
 * has stored that entry, the leader starts timing the entry that is then the last in the leader's
 * log.
 */
import type { LogIndex } from "./Entry.ts"
import type { NodeId } from "./NodeId.ts"
import { isLeader, type LeaderState, type NodeState } from "./NodeState.ts"
import * as Quorum from "./Quorum.ts"
import type { DiskWait, SlowSpell } from "./Role.ts"
import type { Settings } from "./Settings.ts"

/**
 * Returns how long one write may take before the disk counts as stalled, in milliseconds. A leader
 * then steps down if its followers have committed entries without it.
 *
 * The limit is twice the longest election timeout. A change of leader takes about one election
 * timeout, so it costs less than such a stall.
 */
export const diskStallMs = ({ electionTimeoutMsMax }: Settings): number => 2 * electionTimeoutMsMax

/** A write to the log counts as slow if it takes longer than this. */
export const slowWriteMs = 100

/** A leader counts as slow only after its writes have been slow for this long. */
const patienceMs = 2000

/**
 * The longer time that applies instead of `patienceMs` if the leader took a snapshot while its
 * writes were slow. A snapshot competes with the log for the disk, and a new leader would have to
 * take one too.
 */
const snapshotPatienceMs = 20_000

/** Differences between the servers' write times that are smaller than this are ignored. */
const noiseMs = 10

/**
 * A slow spell (`SlowSpell`) is a period in which a majority stores entries much faster than the
 * leader. The leader counts as slow only once the spell has `slowWritesMin` slow writes. The spell
 * ends when the share of slow writes falls below `slowShareMin`.
 */
const slowWritesMin = 5
const slowShareMin = 2 / 3

/** Returns how long an entry may wait for a server before that server counts as stalled. */
export const stalledAfterMs = ({ settings }: NodeState): number => Math.max(patienceMs, diskStallMs(settings))

/**
 * Returns how long the timed entry has waited for a server, or 0 if the server has stored all
 * entries. While the server has a backlog, the result is at least the wait of the previous timed
 * entry. Otherwise a server that is far behind would look healthy whenever the timer restarts.
 */
export const waitedMs = ({ role }: LeaderState, id: NodeId, nowMs: number): number => {
  const wait = role.diskWaits?.get(id)
  if (wait?.sinceMs === undefined) return 0
  return Math.max(nowMs - wait.sinceMs, wait.hasBacklog ? wait.tookMs : 0)
}

/** Returns true if the server `id` takes so long to store entries that it counts as stalled. */
export const isStalled = (state: LeaderState, id: NodeId, nowMs: number): boolean =>
  waitedMs(state, id, nowMs) >= stalledAfterMs(state)

/** Returns how long a server took to store the latest entry that was timed. */
export const tookMs = ({ role }: LeaderState, id: NodeId): number => role.diskWaits?.get(id)?.tookMs ?? 0

/** Returns a rank that is higher for a slower server. Fast servers all have the rank 0. */
export const slowness = (state: LeaderState, id: NodeId): number => Math.floor(tookMs(state, id) / noiseMs)

/**
 * Returns true if a majority that doesn't include the leader has stored `index` in at most half of
 * `ownMs`, the time that the leader took. Only then would another leader commit faster.
 */
const isOutpaced = (state: LeaderState, index: LogIndex, ownMs: number): boolean => {
  const othersMsMax = Math.min(ownMs / 2, ownMs - noiseMs)
  if (othersMsMax < 0) return false
  const isFaster = (id: NodeId): boolean =>
    id !== state.id && (state.role.progress.get(id)?.matchIndex ?? 0) >= index && tookMs(state, id) <= othersMsMax
  return Quorum.reachedByQuorum(state.configuration.latest, (id) => Number(isFaster(id))) === 1
}

/**
 * Returns true if the leader's disk keeps commits waiting, and a majority of others is faster. This
 * counts only completed writes. A write that never ends is detected separately (the event
 * `DiskStalled`, rule L9), with extra time for pauses of the process.
 */
export const delaysCommits = ({ role }: LeaderState): boolean => role.slowSpell?.hasLasted === true

/**
 * Adds a write that the leader has just made durable to the slow spell, or starts a spell with it.
 * Returns `undefined` if too few of the writes are slow.
 */
const withWrite = (state: LeaderState, index: LogIndex, sinceMs: number, nowMs: number): SlowSpell | undefined => {
  const { slowSpell } = state.role
  const isSlow = isOutpaced(state, index, nowMs - sinceMs)
  const writes = (slowSpell?.writes ?? 0) + 1
  const slowWrites = (slowSpell?.slowWrites ?? 0) + Number(isSlow)
  if (slowWrites < slowShareMin * writes) return undefined
  const beganMs = slowSpell?.beganMs ?? sinceMs
  const hasSnapshot = slowSpell?.hasSnapshot === true || state.isTakingSnapshot
  const isLong = nowMs - beganMs >= (hasSnapshot ? snapshotPatienceMs : patienceMs)
  return { beganMs, writes, slowWrites, hasSnapshot, hasLasted: isSlow && isLong && slowWrites >= slowWritesMin }
}

const idle: DiskWait = { index: 0, sinceMs: undefined, tookMs: 0, hasBacklog: false }

const advance = (wait: DiskWait, matchIndex: LogIndex, lastIndex: LogIndex, nowMs: number): DiskWait => {
  const { index, sinceMs } = wait
  const isBehind = matchIndex < lastIndex
  if (sinceMs === undefined) return isBehind ? { ...wait, index: lastIndex, sinceMs: nowMs } : wait
  if (matchIndex < index) return wait
  return { index: lastIndex, sinceMs: isBehind ? nowMs : undefined, tookMs: nowMs - sinceMs, hasBacklog: isBehind }
}

/** Updates the measured waits after a step. */
export const follow = (before: NodeState, state: NodeState, nowMs: number): NodeState => {
  if (!isLeader(state) || state.role === before.role) return state
  const { diskWaits: known, progress } = state.role
  let { slowSpell } = state.role
  // Drop the measurements of removed servers, so that a new server with the same id doesn't inherit
  // them.
  let diskWaits = known !== undefined && known.size > progress.size
    ? new Map([...known].filter(([id]) => progress.has(id)))
    : undefined
  for (const [id, { matchIndex }] of progress) {
    const wait = known?.get(id) ?? idle
    const next = advance(wait, matchIndex, state.log.lastIndex, nowMs)
    if (next === wait) continue
    diskWaits ??= new Map(known)
    diskWaits.set(id, next)
    if (id === state.id && wait.sinceMs !== undefined) slowSpell = withWrite(state, wait.index, wait.sinceMs, nowMs)
  }
  return diskWaits === undefined ? state : { ...state, role: { ...state.role, diskWaits, slowSpell } }
}
