/**
 * The membership of a cluster (paper §6, thesis §4): its voters, its learners and their addresses.
 * "Configuration" always means membership; tuning options are in `Settings`.
 *
 * @since 0.1.0
 */
import { addressCharactersMax } from "./Address.ts"
import { type Configuration, configurationBytes } from "./ConfigurationData.ts"
import { isNodeId, type NodeId, nodeIdRule } from "./NodeId.ts"

export type { Configuration } from "./ConfigurationData.ts"
export { at, type InForce, type Situated } from "./ConfigurationHistory.ts"
export type { NodeId } from "./NodeId.ts"

type Given = Pick<Configuration, "voters"> & Partial<Configuration>

/**
 * Creates the configuration with the given members. Lists that are left out are empty.
 *
 * **Gotchas**
 *
 * This function checks nothing. Use `problem` to validate a configuration, as `RaftNode.layer`
 * does.
 *
 * **Example** (One voter and one learner)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * const configuration = Configuration.make({ voters: ["n1"], learners: ["n2"] })
 *
 * Configuration.members(configuration) // => ["n1", "n2"]
 * Configuration.isVoter(configuration, "n2") // => false
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (given: Given): Configuration => ({
  voters: given.voters,
  learners: given.learners ?? [],
  joining: given.joining ?? [],
  outgoing: given.outgoing ?? [],
  addresses: given.addresses ?? new Map()
})

/**
 * Creates the configuration of the given voters, without any other members.
 *
 * **Details**
 *
 * `addresses` holds the URL of each server. Transports that find servers by name, like the
 * in-memory transport, need no addresses.
 *
 * **Example** (Three voters)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * Configuration.ofVoters(["n1", "n2", "n3"]).voters // => ["n1", "n2", "n3"]
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const ofVoters = (
  voters: ReadonlyArray<NodeId>,
  addresses: ReadonlyMap<NodeId, string> = new Map()
): Configuration => make({ voters, addresses })

/**
 * The configuration of a server that waits to be added to a cluster.
 *
 * **When to use**
 *
 * Use it as `RaftNode.Options.configuration` for a new server of an existing cluster. The server
 * waits until the leader of that cluster sends it the data.
 *
 * **Example** (A fourth server)
 *
 * ```ts
 * import { Configuration, type RaftClient, RaftNode } from "titan-raft"
 *
 * const Waiting = RaftNode.layer({ configuration: Configuration.unknown })
 *
 * // In a client of the existing cluster:
 * const joined = (client: RaftClient.RaftClient["Service"]) =>
 *   client.reconfigure([{ _tag: "Add", id: "n4", address: "http://10.0.0.4:7100", becomes: "Voter" }])
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const unknown: Configuration = ofVoters([])

/**
 * Returns true for the configuration of a server that waits to be added: it has no voters.
 *
 * **Example** (A waiting server, and a cluster)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * Configuration.isUnknown(Configuration.unknown) // => true
 * Configuration.isUnknown(Configuration.ofVoters(["n1"])) // => false
 * ```
 *
 * @category predicates
 * @since 0.1.0
 */
export const isUnknown = (configuration: Configuration): boolean => configuration.voters.length === 0

/**
 * Returns true while several voters are changed at once (paper §6: C_old,new).
 *
 * **Example** (While two servers are replaced)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * const during = Configuration.make({ voters: ["n3", "n4", "n5"], outgoing: ["n1", "n2", "n3"] })
 *
 * Configuration.isJoint(during) // => true
 * Configuration.isJoint(Configuration.ofVoters(during.voters)) // => false
 * ```
 *
 * @category predicates
 * @since 0.1.0
 */
export const isJoint = (configuration: Configuration): boolean => configuration.outgoing.length > 0

/**
 * Returns true if the vote and the acknowledgements of the server `id` count. In a joint
 * configuration, that holds for both the old and the new voters.
 *
 * **Example** (A server that is being replaced still votes)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * const during = Configuration.make({ voters: ["n2"], outgoing: ["n1"], learners: ["n3"] })
 *
 * Configuration.isVoter(during, "n1") // => true
 * Configuration.isVoter(during, "n3") // => false
 * ```
 *
 * @category predicates
 * @since 0.1.0
 */
export const isVoter = ({ outgoing, voters }: Configuration, id: NodeId): boolean =>
  voters.includes(id) || outgoing.includes(id)

/**
 * Returns every server that receives the log: first the voters, then the outgoing voters, then the
 * learners.
 *
 * **Example** (The order of the members)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * const during = Configuration.make({ voters: ["n2"], outgoing: ["n1"], learners: ["n3"] })
 *
 * Configuration.members(during) // => ["n2", "n1", "n3"]
 * ```
 *
 * @category getters
 * @since 0.1.0
 */
export const members = ({ learners, outgoing, voters }: Configuration): ReadonlyArray<NodeId> =>
  learners.length + outgoing.length === 0 ? voters : [...new Set([...voters, ...outgoing, ...learners])]

/**
 * Returns true if this server receives the log, as a voter or as a learner.
 *
 * **Example** (A learner, and a server that is not a member)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * const configuration = Configuration.make({ voters: ["n1"], learners: ["n2"] })
 *
 * Configuration.isMember(configuration, "n2") // => true
 * Configuration.isMember(configuration, "n3") // => false
 * ```
 *
 * @category predicates
 * @since 0.1.0
 */
export const isMember = (configuration: Configuration, id: NodeId): boolean => members(configuration).includes(id)

/**
 * Maximum size of a configuration, in bytes. The header of a snapshot has no room for a larger one.
 * The limit also bounds the time of `problem`, which would need minutes to check as many server
 * names as fit into one message.
 */
const bytesMax = 1 << 19

/**
 * Matches an unpaired surrogate. Encoding as UTF-8 replaces it by another character, so a
 * configuration that contains one would differ after decoding.
 */
const halfCharacter = /\p{Surrogate}/u

const nameProblem = ({ addresses, joining, learners, outgoing, voters }: Configuration): string | undefined => {
  for (const id of [...voters, ...learners, ...joining, ...outgoing, ...addresses.keys()]) {
    if (!isNodeId(id)) {
      const quoted = JSON.stringify(id.slice(0, 64)).slice(0, 66)
      return `it names a server ${quoted}, and an id has ${nodeIdRule}`
    }
  }
  for (const [id, address] of addresses) {
    if (address.length > addressCharactersMax) {
      return `its address of ${id} has ${address.length} characters, and ${addressCharactersMax} are allowed`
    }
    if (halfCharacter.test(address)) return `its address of ${id} has half a character`
  }
  return undefined
}

/**
 * Returns why this configuration is not valid for a cluster, or `undefined` if it is valid.
 *
 * **Example** (A server that is named twice)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * Configuration.problem(Configuration.ofVoters(["n1", "n1"])) // => "a server is named twice: n1, n1"
 * Configuration.problem(Configuration.ofVoters(["n1", "n2"])) // => undefined
 * ```
 *
 * @category validation
 * @since 0.1.0
 */
export const problem = (configuration: Configuration): string | undefined => {
  const { addresses, joining, learners, outgoing, voters } = configuration
  const bytes = configurationBytes(configuration)
  if (bytes > bytesMax) return `it takes up to ${bytes} bytes, and a configuration may have ${bytesMax}`
  const name = nameProblem(configuration)
  if (name !== undefined) return name
  if (voters.length === 0) return "a cluster needs at least one voter"
  for (const all of [[...voters, ...learners], outgoing, joining]) {
    if (new Set(all).size !== all.length) return `a server is named twice: ${all.join(", ")}`
  }
  const stranger = joining.find((id) => !learners.includes(id))
  if (stranger !== undefined) return `${stranger} is to become a voter and is no learner`
  const all = members(configuration)
  const nobody = [...addresses.keys()].find((id) => !all.includes(id))
  return nobody === undefined ? undefined : `there is an address of ${nobody}, which is no member`
}

const isSameList = (a: ReadonlyArray<NodeId>, b: ReadonlyArray<NodeId>): boolean =>
  a.length === b.length && a.every((id, i) => id === b[i])

const lists = ["voters", "learners", "joining", "outgoing"] as const

/**
 * Returns true if two configurations have the same members, in the same order, at the same
 * addresses.
 *
 * **Example** (The order counts)
 *
 * ```ts
 * import { Configuration } from "titan-raft"
 *
 * const configuration = Configuration.ofVoters(["n1", "n2"])
 *
 * Configuration.isSame(configuration, Configuration.ofVoters(["n1", "n2"])) // => true
 * Configuration.isSame(configuration, Configuration.ofVoters(["n2", "n1"])) // => false
 * ```
 *
 * @category predicates
 * @since 0.1.0
 */
export const isSame = (a: Configuration, b: Configuration): boolean =>
  a === b || (lists.every((list) => isSameList(a[list], b[list]))
    && a.addresses.size === b.addresses.size
    && [...a.addresses].every(([id, address]) => b.addresses.get(id) === address))

/**
 * One requested change to the members of a cluster.
 *
 * **Details**
 *
 * - `Add`: the server joins as a learner. If it `becomes` a voter, it is promoted as soon as it has
 *   caught up.
 * - `Promote`: a learner becomes a voter.
 * - `Demote`: a voter becomes a learner.
 * - `Remove`: the server is no longer a member.
 *
 * **Gotchas**
 *
 * A new server may reuse the id of a removed one, once the removal is committed and the old server
 * has stopped. Start the new server with `Configuration.unknown`. A server that starts with its own
 * id in its configuration assumes that it is one of the cluster's first members.
 *
 * @category models
 * @since 0.1.0
 */
export type Change =
  | {
    readonly _tag: "Add"
    readonly id: NodeId
    readonly address: string | undefined
    readonly becomes: "Voter" | "Learner"
  }
  | { readonly _tag: "Promote"; readonly id: NodeId }
  | { readonly _tag: "Demote"; readonly id: NodeId }
  | { readonly _tag: "Remove"; readonly id: NodeId }
