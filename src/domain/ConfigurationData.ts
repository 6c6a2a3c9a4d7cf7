/** The members of a cluster as plain data. `Configuration.ts` has the functions for it. */
import type { NodeId } from "./NodeId.ts"

/**
 * The members of a cluster.
 *
 * **Details**
 *
 * While several voters change at once, `outgoing` holds the previous voters, and every decision
 * needs a majority of each group (paper §6: C_old,new).
 *
 * @category models
 * @since 0.1.0
 */
export interface Configuration {
  /**
   * Servers whose votes and acknowledgements count, without duplicates. Empty on a server that
   * waits to be added (`Configuration.unknown`).
   */
  readonly voters: ReadonlyArray<NodeId>
  /**
   * Servers that receive the log but never count towards a majority (thesis §4.2.1). None of them
   * is in `voters`.
   */
  readonly learners: ReadonlyArray<NodeId>
  /** Learners that are promoted to voters automatically once they have caught up. */
  readonly joining: ReadonlyArray<NodeId>
  /**
   * The previous voters while several voters change at once (C_old,new), otherwise empty. Every
   * decision needs a majority of these too.
   */
  readonly outgoing: ReadonlyArray<NodeId>
  /**
   * The URL of each server, such as `http://127.0.0.1:7101`. May be empty if the transport finds
   * servers by name.
   */
  readonly addresses: ReadonlyMap<NodeId, string>
}

/**
 * An upper bound for the encoded size of one server id, with its quotes and separators. It also
 * covers the overhead of one address, whose characters are counted separately.
 */
const nameBytes = 80

/** Returns an upper limit for the size of a configuration, in bytes. */
export const configurationBytes = ({ addresses, joining, learners, outgoing, voters }: Configuration): number => {
  let bytes = 128 + nameBytes * (voters.length + learners.length + joining.length + outgoing.length + addresses.size)
  // Each character of an address may take several bytes, or be escaped.
  for (const address of addresses.values()) bytes += 6 * address.length
  return bytes
}
