/**
 * Computes majorities from their definition, independently of the Raft core, because a check must
 * not rely on the code that it checks. Learners do not count (rule M5). In a joint configuration, a
 * decision needs a majority of the old voters (`outgoing`) and a majority of the new ones (rule
 * M4). The rules are in `docs/PROOF.md`.
 */
import type { Configuration } from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"

type Voters = Pick<Configuration, "voters" | "outgoing">

/** Returns the groups that each need a majority. */
export const voterGroups = ({ outgoing, voters }: Voters): ReadonlyArray<ReadonlyArray<NodeId>> =>
  outgoing.length === 0 ? [voters] : [voters, outgoing]

const isMajority = (group: ReadonlyArray<NodeId>, has: (id: NodeId) => boolean): boolean => {
  let count = 0
  for (const id of group) if (has(id)) count++
  return 2 * count > group.length
}

/** Returns true if the servers for which `has` is true form a quorum. */
export const decide = ({ outgoing, voters }: Voters, has: (id: NodeId) => boolean): boolean =>
  isMajority(voters, has) && (outgoing.length === 0 || isMajority(outgoing, has))

/** Returns the greatest value that a quorum has reached, such as the index that it has stored. */
export const reached = (configuration: Voters, valueOf: (id: NodeId) => number): number => {
  const ids = [...configuration.voters, ...configuration.outgoing]
  const values = ids.map(valueOf)
  const isReached = (value: number): boolean => decide(configuration, (id) => (values[ids.indexOf(id)] ?? NaN) >= value)
  return values.reduce((best, value) => value > best && isReached(value) ? value : best, -Infinity)
}

/** Lists the voters: `n1, n2`, or `n1, n2 and n3, n4` if both groups must decide. */
export const votersText = (configuration: Voters): string =>
  voterGroups(configuration).map((group) => group.join(", ")).join(" and ")
