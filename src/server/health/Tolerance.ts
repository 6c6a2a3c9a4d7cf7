/**
 * Computes how many more voters may fail. Every command, page, metric and preview that shows this
 * number takes it from `mayFail`.
 */
import { majority } from "../../domain/Quorum.ts"
import { findPairs, type Pair, type Witness } from "./RefusedPairs.ts"

/** The faults that a cluster has now. */
export interface Faults {
  /** The voters that are down, or store no entries. */
  readonly failed: ReadonlyArray<string>
  /** The voters whose memory is full. */
  readonly withoutMemory: ReadonlyArray<string>
  /** The pairs of members that refuse each other, or can't reach each other. */
  readonly separated: ReadonlyArray<Pair>
}

export const noFaults: Faults = { failed: [], withoutMemory: [], separated: [] }

export interface Voters {
  readonly voters: ReadonlyArray<string>
  /** The former voters, during joint consensus. */
  readonly outgoing?: ReadonlyArray<string>
}

/** Returns the separated pairs among those of `ids` that have not failed. */
export const separatedAmong = (ids: ReadonlyArray<string>, { failed, separated }: Faults): ReadonlyArray<Pair> =>
  separated.filter((pair) => pair.every((id) => ids.includes(id) && !failed.includes(id)))

/**
 * Returns how many more voters may fail, given that the servers of each pair are separated. `spare`
 * is the number that could fail otherwise.
 *
 * One server of each pair counts as failed, because only voters that all reach each other are sure
 * to elect a leader. A third server that reaches both servers of a pair could lead them, but it
 * can't be elected if it lacks entries.
 */
export const spareDespite = (pairs: ReadonlyArray<Pair>, spare: number): number => {
  const [first] = pairs
  if (first === undefined || spare <= 0) return spare
  return Math.max(...first.map((id) => spareDespite(pairs.filter((pair) => !pair.includes(id)), spare - 1)))
}

/**
 * Returns how many more voters may fail. A negative number says how many are missing for a quorum.
 * During joint consensus, both the old and the new voters need a majority.
 */
export const mayFail = ({ outgoing = [], voters }: Voters, faults: Faults): number => {
  const left = (ids: ReadonlyArray<string>): number => {
    const up = ids.filter((id) => !faults.failed.includes(id))
    const needed = majority(ids.length)
    if (up.length < needed) return up.length - needed
    // A server whose memory is full still votes, so it counts for the present quorum. But it can't
    // make up for the failure of another voter.
    const able = up.filter((id) => !faults.withoutMemory.includes(id))
    return Math.max(0, spareDespite(separatedAmong(able, faults), able.length - needed))
  }
  return outgoing.length === 0 ? left(voters) : Math.min(left(voters), left(outgoing))
}

/** The voters and learners of a cluster, and how many voters may fail. */
export interface Summary {
  readonly voters: ReadonlyArray<string>
  readonly learners: ReadonlyArray<string>
  readonly quorum: number
  readonly mayFail: number
}

/**
 * Summarizes a present or planned configuration. The members in `becoming` count as voters, to
 * preview a change after which they will vote.
 */
export const summarize = (
  configuration: Voters & { readonly learners: ReadonlyArray<string> },
  faults: Faults,
  becoming: ReadonlyArray<string> = []
): Summary => {
  const voters = [...new Set([...configuration.voters, ...becoming])]
  return {
    voters,
    learners: configuration.learners.filter((id) => !becoming.includes(id)),
    quorum: majority(voters.length),
    mayFail: Math.max(0, mayFail({ ...configuration, voters }, faults))
  }
}

/** Longer than any election. A server that has been silent for this long counts as gone. */
export const goneAfterMs = 3000

/** The fields that a node's status shares with a server's status. */
interface LeaderStatus extends Witness {
  readonly configuration: Required<Voters>
  readonly followers: ReadonlyArray<{ readonly id: string; readonly contactAgeMs: number | null | undefined }>
  readonly notStoring?: ReadonlyArray<{ readonly id: string }> | undefined
  readonly withoutMemory?: ReadonlyArray<string> | undefined
}

/**
 * Returns the faults that a leader knows, and the refusals that `followers` report. A learner never
 * counts as failed, because it gets a vote only once it keeps up.
 */
export const seenBy = (leader: LeaderStatus, followers: ReadonlyArray<Witness> = []): Faults => {
  const { configuration: { outgoing, voters }, notStoring = [], peers = [], withoutMemory = [] } = leader
  // A new leader hasn't heard from all members yet, and goes by its connections until then.
  const isConnected = (id: string): boolean => peers.some((peer) => peer.id === id && !peer.problem)
  const gone = leader.followers.filter(({ contactAgeMs, id }) =>
    typeof contactAgeMs === "number" ? contactAgeMs >= goneAfterMs : !isConnected(id)
  )
  return {
    failed: [...new Set([...voters, ...outgoing])].filter((id) =>
      [...gone, ...notStoring].some((one) => one.id === id)
    ),
    withoutMemory,
    separated: findPairs([leader, ...followers], [leader.id, ...leader.followers.map(({ id }) => id)])
  }
}
