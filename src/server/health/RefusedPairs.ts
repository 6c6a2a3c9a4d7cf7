/** Finds the pairs of members that refuse each other, or can't reach each other. */
import { hasDiagnosis } from "../../services/errors/ReleasedTexts.ts"

interface Peer {
  readonly id: string
  readonly problem: string | null | undefined
  readonly reason: string | null | undefined
  readonly diagnosis?: string | undefined
}

const isRefusing = (peer: Peer): boolean => peer.problem === "Unwanted" && !hasDiagnosis(peer, "StillJoining")

interface Call {
  readonly id: string
  readonly peer: string
}

/** The fields of a server's status that report failed connections. */
export interface Witness {
  readonly id: string
  readonly peers?: ReadonlyArray<Peer> | undefined
  readonly refusals?: ReadonlyArray<Call> | undefined
  readonly cuts?: ReadonlyArray<Call> | undefined
}

export type Pair = readonly [string, string]

/**
 * Returns the pairs among `ids` between which one of the `calls` fails, each pair once. One
 * direction is enough, because Raft needs messages to pass in both directions.
 */
const pairsOf = (calls: ReadonlyArray<Call>, ids: ReadonlyArray<string>): ReadonlyArray<Pair> => {
  const fails = (from: string, to: string): boolean => calls.some(({ id, peer }) => id === from && peer === to)
  return ids.flatMap((a, i) => ids.slice(i + 1).filter((b) => fails(a, b) || fails(b, a)).map((b): Pair => [a, b]))
}

const refusedCalls = ({ id, peers = [], refusals = [] }: Witness): ReadonlyArray<Call> => [
  ...refusals,
  ...peers.flatMap((peer) => isRefusing(peer) ? [{ id, peer: peer.id }] : [])
]

/** Returns the pairs among `ids` in which one server refuses the other. */
export const findRefusing = (witnesses: ReadonlyArray<Witness>, ids: ReadonlyArray<string>): ReadonlyArray<Pair> =>
  pairsOf(witnesses.flatMap(refusedCalls), ids)

/**
 * Returns the pairs among `ids` that are separated, by a refusal or by the network. Only a leader's
 * `cuts` count for the latter, because a follower can't tell a cut from a server that is starting.
 */
export const findPairs = (witnesses: ReadonlyArray<Witness>, ids: ReadonlyArray<string>): ReadonlyArray<Pair> =>
  pairsOf(witnesses.flatMap((witness) => [...refusedCalls(witness), ...witness.cuts ?? []]), ids)
