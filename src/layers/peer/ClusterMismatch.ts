/**
 * Error messages for operators, for when a server connects to a server of a different cluster. Two
 * clusters arise when new servers start a cluster of their own while the one with the data is
 * unreachable. Each continues by itself, and an operator has to decide which one to keep.
 */
import type { NodeId } from "../../domain/NodeId.ts"
import { phrases } from "../../services/errors/ReleasedTexts.ts"
import * as RestoredId from "../wire/RestoredId.ts"

/**
 * Tells the operator how to give up one of two clusters. `URL` stands for the address of a server
 * of the cluster to keep.
 */
const advice =
  "stop the servers of the other one. If the cluster that you keep has members with their ids, run titan member remove ID there for each. "
  + "Then start each with an empty data directory, --join URL, only its own URL in --peer, and an admin token if the cluster has tokens. "
  + "A program sets TITAN_JOIN and TITAN_PEERS, or the options join and peers; a bare RaftNode is added with reconfigure"

/**
 * Returns the error message for two separate clusters that have the same id. `voters` are the
 * voters of `peer`'s cluster, and empty if `peer` did not report them.
 */
export const sameId = (
  peer: NodeId,
  voters: ReadonlyArray<NodeId>,
  { clusterId, id }: { readonly clusterId: string; readonly id: NodeId }
): string => {
  const whose = voters.length === 0 ? "" : `. ${peer} belongs to one with the voters ${voters.join(" ")}`
  return `${peer} is not part of the cluster of ${id}, although both have the id ${
    JSON.stringify(clusterId)
  }, so neither takes ` +
    `anything from the other${phrases.sameClusterId}${whose}. Decide which one to keep: ${advice}`
}

/**
 * Advice for a new server that a cluster lists as a member, but that has computed a different
 * cluster id from its cluster name and list of peers.
 */
export const wrongListAdvice = (id: NodeId): string =>
  `If ${id} is new, start it again with the cluster name and the list of peers with which the others began, spelled the same`

/**
 * Advice for a new server that has met leftovers of an earlier cluster. The same server may have
 * met a healthy cluster instead, so the advice deletes nothing.
 */
export const newClusterAdvice =
  "Leave the other servers as they are, unless you meant to begin a new cluster without any of their data. "
  + "Only then stop all servers, give each a new data directory, and keep the old ones"

const restoreAgain =
  "To make them one cluster, stop all of its servers, and restore each of them again into an empty directory, with the same"

/** One of the two servers of a connection: its own id, and the id of its cluster. */
interface Side {
  readonly id: string
  readonly clusterId: string
}

/** Returns the advice for a server that may have missed a restore of the other one, or "". */
const missedRestore = (one: Side, other: Side): string => {
  const beganMs = ({ clusterId }: Side): number => RestoredId.beganMs(clusterId) ?? 0
  const [earlier, later] = beganMs(one) < beganMs(other) ? [one, other] : [other, one]
  const time = RestoredId.timeIn(later.clusterId)
  if (time === undefined || beganMs(one) === beganMs(other)) return ""
  return `If ${earlier.id} has kept its directory from before the restore of ${later.id}, stop it, and restore it too, ` +
    `with the same source and flags and --restored-at ${time}. Restore into a new directory, and make it the data directory. `
}

/**
 * Returns the advice for two servers that are members of clusters with different ids. One cause is
 * that the servers were restored from backups with different files, flags or `--restored-at` times.
 */
export const otherId = (one: Side, other: Side): string => {
  const time = RestoredId.timeIn(one.clusterId)
  const otherTime = RestoredId.timeIn(other.clusterId)
  const missed = missedRestore(one, other)
  if (time === undefined || otherTime === undefined) {
    return `Check the addresses, and whose data directory each server uses. ${missed}If both were restored from a backup, restore all servers again into empty ` +
      `directories, with the same file, --peer flags and --restored-at. If one of the two clusters was begun by mistake, keep the other: ${advice}`
  }
  const difference = time === otherTime
    ? `Both were restored with --restored-at ${time}, but from different files, or with different --peer or --skip-revisions, or from different moments or histories of an archive, or by different versions of Titan. ${restoreAgain} source and flags`
    : `${one.id} was restored with --restored-at ${time}, and ${other.id} with --restored-at ${otherTime}. ${restoreAgain} --restored-at`
  return `${difference}. ${missed}If one of the two clusters is in use already, keep it: ${advice}`
}
