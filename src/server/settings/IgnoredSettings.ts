/**
 * Warns if a server ignores its settings `peers` or `join` because it already has data. These
 * settings apply only to a new server, but operators may expect them to change the members. A
 * server that has the only copy of the data is refused instead.
 */
import * as Effect from "effect/Effect"
import * as Configuration from "../../domain/Configuration.ts"
import { isSame } from "../../layers/peer/membership/Addresses.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import { listed } from "../../services/text/Wording.ts"
import * as ClusterName from "../ClusterName.ts"
import { ServerError } from "../ServerError.ts"
import type { Cluster, Joining } from "./ClusterSettings.ts"
import { type Name, SettingNames } from "./SettingNames.ts"

const peersText = (
  { url, urls }: Cluster,
  members: ReadonlyArray<string>,
  keepsVoters: boolean,
  name: Name
): string | undefined => {
  const added = [...urls.keys()].filter((id) => !members.includes(id))
  const left = members.filter((id) => !urls.has(id))
  if (added.length + left.length === 0) return undefined
  const ignored = `${name("peers")} differs from the members in force and is ignored, because this server has data`
  // With `keepVoters`, the leader replaces dead servers by itself, so `peers` gets outdated. Skip
  // the advice below, which would tell the operator to remove the replacements.
  if (keepsVoters) {
    return `${ignored}. With ${name("keepVoters")}, that is normal once a server has joined or was replaced. ` +
      `To add a server, start it with an empty data directory and ${name("join")} ${url}`
  }
  const toAdd = `To add ${listed(added)}, start each with an empty data directory, ${name("join")} ${url}, ` +
    `and only its own URL in ${name("peers")}`
  const toRemove = `To remove ${listed(left)}, run titan member remove ID for each while a majority of the members ` +
    "runs; if a majority is gone for good, see titan recover"
  return [
    ignored,
    ...(added.length > 0 ? [toAdd] : []),
    ...(left.length > 0 ? [toRemove] : []),
    `If the members are right, run titan member list and copy them into ${name("peers")}`,
    "To begin a new cluster without the data, stop all servers and empty their data directories"
  ].join(". ")
}

/**
 * Returns the warning for an ignored `join`. A server that has joined is normally restarted with
 * the same `join`, which may name a load balancer or servers that have left. So only a server that
 * is alone, or that has created its cluster, is warned.
 */
const joinText = (
  { servers }: Joining,
  configuration: Configuration.Configuration,
  hasBegun: boolean,
  name: Name
): string | undefined => {
  const isAlone = Configuration.members(configuration).length === 1
  const namesMember = [...configuration.addresses.values()].some((url) => servers.some((one) => isSame(one, url)))
  return namesMember || !(isAlone || hasBegun)
    ? undefined
    : `${name("join")} is ignored, because this server has data of a cluster in which no member has that URL. ` +
      `If you do not need that data, stop this server, empty its data directory, and start it again; ` +
      `otherwise leave out ${name("join")}`
}

/**
 * Returns true if this server has begun a cluster of one, and now lists further servers. Each of
 * them would be ready, and keep the only copy of its own writes. A cluster that has shrunk to one
 * server still has its first list, and a recovered directory has no name.
 */
const isAloneInList = ({ begins, urls }: Cluster, clusterId: string, members: number, hasBegun: boolean): boolean =>
  begins._tag === "Bootstrap" && begins.clusterId !== clusterId && urls.size > 1 && members === 1 && hasBegun

/** Warns or fails if this server, which already has data, ignores its `peers` or `join`. */
export const report = Effect.fnUntraced(function*(cluster: Cluster, directory: string) {
  const { clusterId, configuration, keptVoters } = yield* (yield* RaftNode).status
  if (Configuration.isUnknown(configuration)) return
  const { begins, id, urls } = cluster
  const name = yield* SettingNames
  const members = Configuration.members(configuration).toSorted()
  const hasBegun = (yield* ClusterName.read(directory)) !== undefined
  if (keptVoters === undefined && isAloneInList(cluster, clusterId, members.length, hasBegun)) {
    return yield* new ServerError({
      reason: "Directory",
      message:
        `${
          name("peers")
        } lists ${urls.size} servers, but ${directory} holds a cluster of only ${id}, so no other server `
        + `would have a copy. List only ${id}. To add the others, start each with an empty data directory, `
        + `${name("join")} ${cluster.url}, and only its own URL in ${name("peers")}`
    })
  }
  const text = begins._tag === "Bootstrap"
    ? peersText(cluster, members, keptVoters !== undefined, name)
    : joinText(begins, configuration, hasBegun, name)
  if (text === undefined) return
  const peers = [...urls.keys()].toSorted().join(" ")
  yield* Effect.annotateLogs(Effect.logWarning(text), { node: id, members: members.join(" "), peers, directory })
})
