/** Checks the id and address of a new server, and makes the command that starts it. */
import { isNodeId, nodeIdRule } from "../../../domain/NodeId.ts"
import { serverUrlProblem } from "../../../layers/http/RequestUrl.ts"
import { keepingFlags } from "../../../server/health/FlagValues.ts"
import type { KeptVoters } from "../../../services/status/KeptVoters.ts"
import type { Member } from "../../../services/status/ServerStatus.ts"
import { shellWord } from "../../../services/text/Wording.ts"

export interface NewServer {
  readonly id: string
  readonly url: string
  readonly becomes: "voter" | "learner"
}

/** The settings of the cluster that the command line of a new server must repeat. */
export interface Needs {
  readonly databases: ReadonlyArray<string>
  readonly hasTokens: boolean
  readonly keptVoters?: KeptVoters | undefined
}

/** Returns what is wrong with the input, or `undefined`. */
export const problemOf = ({ id, url }: NewServer, members: ReadonlyArray<Member>): string | undefined => {
  if (id === "") return "Give the new server an id, such as n4."
  if (!isNodeId(id)) return `The id must have ${nodeIdRule}.`
  if (members.some((member) => member.id === id)) return `${id} is a member already. Choose an id that was never used.`
  if (url === "") return "Give the address at which the other servers reach it."
  const problem = serverUrlProblem(url)
  if (problem !== undefined) return `${url}: ${problem}`
  const other = members.find((member) => member.url === new URL(url).origin)
  return other === undefined ? undefined : `${other.id} has this address already.`
}

/**
 * Suggests an id for a new server, such as n4 after n1 to n3. If all members run on one host, it
 * also suggests an address there, with the next higher port.
 */
export const suggest = (members: ReadonlyArray<Member>): NewServer => {
  const ids = members.map(({ id }) => /^(.*?)([0-9]+)$/.exec(id))
  const [first] = ids
  const prefix = first?.[1]
  const isNumbered = prefix !== undefined && ids.every((match) => match?.[1] === prefix)
  const id = isNumbered ? `${prefix}${Math.max(...ids.map((match) => Number(match?.[2]))) + 1}` : ""
  const urls = members.flatMap(({ url }) => url === null || !URL.canParse(url) ? [] : [new URL(url)])
  const hosts = new Set(urls.map(({ hostname, protocol }) => `${protocol}//${hostname}`))
  const [host] = hosts
  const isOneMachine = hosts.size === 1 && members.length > 1
  const port = Math.max(...urls.map((url) => Number(url.port))) + 1
  return { id, url: isOneMachine && port > 1 && port < 65536 ? `${host}:${port}` : "", becomes: "voter" }
}

/**
 * The most `--join` flags in the start command. The command names several members, in case one of
 * them is down.
 */
const joinMax = 3

const isAddress = (hostname: string): boolean => /^[0-9.]+$|^\[|^localhost$/.test(hostname)

const isLoopback = (hostname: string): boolean => /^127\.|^\[::1\]$|^localhost$/.test(hostname)

/**
 * Returns the command that starts the new server. `members` are the candidates for its `--join`
 * flags, best first.
 */
export const startCommand = (
  { becomes, id, url }: NewServer,
  members: ReadonlyArray<Member>,
  { databases, hasTokens, keptVoters }: Needs
): string => {
  const { hostname, origin, port, protocol } = new URL(url)
  const isSecure = protocol === "https:"
  const ownPort = port === "" ? String(isSecure ? 443 : 80) : port
  const targets = members.flatMap((member) => member.url === null || member.id === id ? [] : [member.url])
  return [
    "titan",
    "serve",
    "--id",
    id,
    // For a host name, listen on all interfaces: the name by which others reach a server may not be
    // an address of its own machine.
    ...(isAddress(hostname)
      ? ["--listen", `${hostname}:${ownPort}`]
      : ["--listen", `0.0.0.0:${ownPort}`, "--peer", `${id}=${origin}`]),
    "--data-dir",
    `./${id}`,
    ...targets.slice(0, joinMax).flatMap((target) => ["--join", target]),
    ...(becomes === "learner" ? ["--learner"] : []),
    ...(keptVoters === undefined ? [] : keepingFlags(keptVoters)),
    ...databases.flatMap((name) => ["--database", name]),
    ...(hasTokens ? ["--tokens", "tokens", "--token-file", "operator.token"] : []),
    ...(isSecure ? ["--tls-cert", `${id}.crt`, "--tls-key", `${id}.key`, "--tls-ca", "ca.crt"] : []),
    ...(isSecure || isLoopback(hostname) ? [] : ["--allow-plaintext-from-anywhere"])
  ].map(shellWord).join(" ")
}
