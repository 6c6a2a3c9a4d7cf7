/**
 * Finds the pairs of members that refuse each other's connections, and computes how many further
 * failures the cluster can still tolerate.
 */
import { isPassingRefusal } from "../../services/errors/ReleasedTexts.ts"

interface Peer {
  readonly id: string
  readonly problem: string | null | undefined
  readonly reason: string | null | undefined
}

const isRefusing = ({ problem, reason }: Peer): boolean => problem === "Unwanted" && !isPassingRefusal(reason ?? "")

/** The fields of a server's status that report refused connections. */
export interface Witness {
  readonly id: string
  readonly peers?: ReadonlyArray<Peer> | undefined
  readonly refusals?: ReadonlyArray<{ readonly id: string; readonly peer: string }> | undefined
}

export type Pair = readonly [string, string]

/**
 * Returns the pairs among `ids` in which one server refuses the other, each pair once. A refusal in
 * one direction is enough, because Raft needs messages to pass in both directions.
 */
export const findPairs = (witnesses: ReadonlyArray<Witness>, ids: ReadonlyArray<string>): ReadonlyArray<Pair> => {
  const calls = witnesses.flatMap(({ id, peers = [], refusals = [] }) => [
    ...refusals,
    ...peers.flatMap((peer) => isRefusing(peer) ? [{ id, peer: peer.id }] : [])
  ])
  const isRefused = (from: string, to: string): boolean => calls.some(({ id, peer }) => id === from && peer === to)
  return ids.flatMap((a, i) =>
    ids.slice(i + 1).filter((b) => isRefused(a, b) || isRefused(b, a)).map((b): Pair => [a, b])
  )
}

/**
 * Returns how many more voters may fail, given that the servers of each pair refuse each other.
 * `spare` is the number that could fail if there were no refusals.
 *
 * One server of each pair counts as failed, because only voters that all accept each other are sure
 * to elect a leader. A third server that reaches both servers of a pair could lead them, but it
 * can't be elected if it lacks entries.
 */
export const spareDespite = (pairs: ReadonlyArray<Pair>, spare: number): number => {
  const [first] = pairs
  if (first === undefined || spare <= 0) return spare
  return Math.max(...first.map((id) => spareDespite(pairs.filter((pair) => !pair.includes(id)), spare - 1)))
}
