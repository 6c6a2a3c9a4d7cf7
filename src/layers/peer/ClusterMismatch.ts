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
  "stop the servers of the other one, delete their data directories, and start each with --join URL and only its own URL in --peer; "
  + "in a program, start them with empty storage and add them with reconfigure"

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

const restoreAgain =
  "To make them one cluster, stop all of its servers, and restore each of them again into an empty directory, with the same"

/** One of the two servers of a connection: its own id, and the id of its cluster. */
interface Side {
  readonly id: string
  readonly clusterId: string
}

/**
 * Returns the advice for two servers that are members of clusters with different ids. One cause is
 * that the servers were restored from backups with different files, flags or `--restored-at` times.
 */
export const otherId = (one: Side, other: Side): string => {
  const time = RestoredId.timeIn(one.clusterId)
  const otherTime = RestoredId.timeIn(other.clusterId)
  if (time === undefined || otherTime === undefined) {
    return `Check the addresses, and whose data directory each server uses. If both were restored from a backup, restore all servers again into empty ` +
      `directories, with the same file, --peer flags and --restored-at. If one of the two clusters was begun by mistake, keep the other: ${advice}`
  }
  const difference = time === otherTime
    ? `Both were restored with --restored-at ${time}, but from different files, or with different --peer or --skip-revisions, or from different moments or histories of an archive, or by different versions of Titan. ${restoreAgain} source and flags`
    : `${one.id} was restored with --restored-at ${time}, and ${other.id} with --restored-at ${otherTime}. ${restoreAgain} --restored-at`
  return `${difference}. If one of the two clusters is in use already, keep it: ${advice}`
}
