/**
 * Notices that this server was removed from its cluster. A server of etcd ends then, so its clients
 * go on at another one. This server keeps running until an operator stops it, but clients must not
 * stay: its store no longer changes, and it has no leader for their watches and leases.
 */
import * as Effect from "effect/Effect"
import * as Configuration from "../../domain/Configuration.ts"
import type { RaftNode, Status } from "../../services/RaftNode.ts"
import { hasLasted } from "../../services/status/LeaderlessClock.ts"

/**
 * A removed server may never learn that its removal is committed. It assumes so once it has had no
 * leader for this many times the longest election timeout.
 */
const electionsMax = 5

const isMember = ({ configuration, id }: Status): boolean => Configuration.isMember(configuration, id)

const isRemoved = (status: Status): boolean =>
  !isMember(status) &&
  (status.isConfigurationCommitted ||
    hasLasted(status.leaderless, electionsMax, status.electionTimeoutMsMax))

/** Waits until this server has joined the cluster, and then until it is removed. */
export const awaited = ({ status }: Pick<RaftNode["Service"], "status">): Effect.Effect<void> => {
  const until = (is: (status: Status) => boolean): Effect.Effect<void> =>
    Effect.flatMap(
      status,
      (now) => is(now) ? Effect.void : Effect.andThen(Effect.sleep(now.electionTimeoutMsMax), until(is))
    )
  return Effect.andThen(until(isMember), until(isRemoved))
}
