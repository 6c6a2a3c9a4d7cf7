/**
 * Notices that this server was removed from its cluster, so that its etcd clients can be sent away.
 * An etcd server exits when it is removed, which makes its clients switch to another server. A
 * Titan server keeps running until an operator stops it, but its store no longer changes, and it
 * has no leader for the clients' watches and leases.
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
