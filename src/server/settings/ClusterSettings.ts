/**
 * Parses the settings that describe a cluster: `--id`, `--listen` and `--peer ID=URL` for a new
 * one, `--join URL` to join an existing one. Finds invalid combinations before anything is opened.
 */
import { createHash } from "node:crypto"
import { addressProblem } from "../../domain/Address.ts"
import { isNodeId, type NodeId, nodeIdRule } from "../../domain/NodeId.ts"
import { isPortTooHigh, serverUrlProblem } from "../../layers/http/RequestUrl.ts"
import * as SettingNames from "./SettingNames.ts"

export interface Place {
  readonly host: string
  readonly port: number
}

export interface Cluster {
  readonly id: NodeId
  readonly listen: Place
  /** The address for the etcd v3 protocol, if the server speaks it. */
  readonly etcd?: Place
  /** The URL at which other servers and clients reach this server. */
  readonly url: string
  /** The URLs of the servers that the flags name. */
  readonly urls: ReadonlyMap<NodeId, string>
  /**
   * The way a server without data starts: as a member of a new cluster, or by joining an existing
   * one.
   */
  readonly begins: { readonly _tag: "Bootstrap"; readonly clusterId: string } | Joining
}

export interface Joining {
  readonly _tag: "Join"
  /** The base URLs of the servers that this one asks to join their cluster. */
  readonly servers: ReadonlyArray<string>
}

export type Parsed<A> = { readonly value: A } | { readonly problem: string }

const portMax = 65_535

/** Returns the URL at which clients of etcd reach this server. */
export const etcdUrl = ({ etcd, url }: Pick<Cluster, "etcd" | "url">): string | undefined => {
  if (etcd === undefined) return undefined
  const { hostname, protocol } = new URL(url)
  const own = `${protocol}//${placeText(etcd)}`
  return addressProblem(own) === undefined ? own : `${protocol}//${hostname}:${etcd.port}`
}

/** Formats a host and port as users write them, such as `[::]:7100`. */
export const placeText = ({ host, port }: Place): string => `${host.includes(":") ? `[${host}]` : host}:${port}`

/** Parses the address to listen on, such as `127.0.0.1:7101`. */
const parsePlace = (text: string, setting: string, example = "127.0.0.1:7101"): Parsed<Place> => {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]/\s]+)):(\d{1,5})$/.exec(text)
  const port = Number(match?.[3])
  const host = match?.[1] ?? match?.[2]
  return host === undefined || !(port >= 1 && port <= portMax)
    ? { problem: `${setting} ${text}: expected HOST:PORT, such as ${example}` }
    : { value: { host, port } }
}

const explicitPort = (url: URL): number => url.port === "" ? (url.protocol === "https:" ? 443 : 80) : Number(url.port)

const parsePeer = (text: string, name: SettingNames.Name): Parsed<{ readonly id: NodeId; readonly url: URL }> => {
  const peer = name("peers")
  const at = text.indexOf("=")
  const id = text.slice(0, Math.max(at, 0))
  const expected = "expected ID=URL, such as n1=http://127.0.0.1:7101"
  if (at < 1) return { problem: `${peer} ${text}: ${expected}` }
  if (!isNodeId(id)) return { problem: `${peer} ${text}: an id has ${nodeIdRule}` }
  if (isPortTooHigh(text.slice(at + 1))) return { problem: `${peer} ${text}: the port must be at most ${portMax}` }
  const url = URL.parse(text.slice(at + 1))
  if (url === null || !/^https?:$/.test(url.protocol) || url.hostname === "") {
    return { problem: `${peer} ${text}: "${text.slice(at + 1)}" is not a URL; ${expected}` }
  }
  const port = explicitPort(url)
  if (addressProblem(url.href) !== undefined) {
    return {
      problem:
        `${peer} ${text}: ${url.hostname} stands for every address of a machine, so others cannot connect to it: give the host name or IP address at which they `
        + `reach ${id}, such as ${peer} ${id}=${url.protocol}//10.0.0.1:${port}; to listen on every address, add ${
          name("listen")
        } ${url.hostname}:${port} on ${id}`
    }
  }
  return serverUrlProblem(url.href) === undefined
    ? { value: { id, url } }
    : { problem: `${peer} ${text}: a URL without path, query or user is needed` }
}

/**
 * Returns the id of a new cluster. It is the same on every server that has the same cluster name
 * and list of servers, in any order.
 */
export const deriveClusterId = (name: string, urls: ReadonlyMap<NodeId, string>): string => {
  const servers = Array.from(urls, ([id, url]) => `${id}=${url}`).toSorted()
  return createHash("sha256").update(JSON.stringify([name, servers])).digest("hex").slice(0, 16)
}

const parsePeers = (
  peers: ReadonlyArray<string>,
  name: SettingNames.Name
): Parsed<ReadonlyMap<NodeId, URL>> => {
  const urls = new Map<NodeId, URL>()
  const places = new Map<string, NodeId>()
  for (const text of peers) {
    const parsed = parsePeer(text, name)
    if ("problem" in parsed) return parsed
    const { id, url } = parsed.value
    if (urls.has(id)) return { problem: `${name("peers")}: ${id} is named twice` }
    const other = places.get(url.origin)
    if (other !== undefined) return { problem: `${name("peers")}: ${other} and ${id} have the same URL, ${url.origin}` }
    urls.set(id, url)
    places.set(url.origin, id)
  }
  return { value: urls }
}

export interface Given {
  readonly id: string
  readonly listen?: string | undefined
  readonly etcdListen?: string | undefined
  readonly peers: ReadonlyArray<string>
  readonly cluster: string
  readonly join: ReadonlyArray<string>
  /** True if the cluster uses TLS. Either all of its servers do, or no server does. */
  readonly isTls?: boolean
  /** The names of the settings in messages. Default: the flags. */
  readonly name?: SettingNames.Name
}

type Named = Given & { readonly name: SettingNames.Name }

/**
 * Returns the address to listen on: `listen`, or the host and port of the server's own URL. The two
 * ports may differ, because a container's port can be published as another one.
 */
const chooseListen = (own: URL, { listen, name }: Named): Parsed<Place> =>
  parsePlace(listen ?? `${own.hostname}:${explicitPort(own)}`, name("listen"))

const bootstrap = (given: Named, peers: ReadonlyMap<NodeId, URL>): Parsed<Cluster> => {
  const { cluster, id, name } = given
  if (peers.size === 0) {
    return {
      problem:
        `${
          name("peers")
        }: missing; give the id and URL of every server of a new cluster, including this one, such as ` +
        `n1=http://127.0.0.1:7101, or join an existing cluster with ${name("join")}`
    }
  }
  const own = peers.get(id)
  if (own === undefined) {
    return { problem: `${name("peers")}: ${id} itself is missing; given are ${[...peers.keys()].join(", ")}` }
  }
  const place = chooseListen(own, given)
  if ("problem" in place) return place
  const urls = new Map(Array.from(peers, ([peer, url]) => [peer, url.origin] as const))
  const begins = { _tag: "Bootstrap" as const, clusterId: deriveClusterId(cluster, urls) }
  return { value: { id, listen: place.value, url: own.origin, urls, begins } }
}

/** Returns the URL at which the other servers will reach a joining server. */
const ownUrl = ({ id, isTls, listen, name }: Named, peers: ReadonlyMap<NodeId, URL>): Parsed<URL> => {
  const other = [...peers.keys()].find((peer) => peer !== id)
  if (other !== undefined) {
    return {
      problem:
        `${name("peers")} ${other}=…: a joining server gets the members from the cluster; with ${name("join")}, ${
          name("peers")
        } only gives the URL at which ` +
        `the others reach ${id}`
    }
  }
  const own = peers.get(id)
  if (own !== undefined) return { value: own }
  if (listen === undefined) return { problem: `${name("listen")} HOST:PORT is needed with ${name("join")}` }
  const place = parsePlace(listen, name("listen"))
  if ("problem" in place) return place
  const { host, port } = place.value
  const scheme = isTls === true ? "https" : "http"
  const url = URL.parse(`${scheme}://${placeText({ host, port })}`)
  if (url !== null && addressProblem(url.href) !== undefined) {
    return {
      problem: `${name("listen")} ${listen} is not an address at which the others can reach ${id}: add ${
        name("peers")
      } ${id}=${scheme}://HOST:${port}`
    }
  }
  return url === null
    ? { problem: `${name("listen")} ${listen}: expected HOST:PORT, such as 127.0.0.1:7101` }
    : { value: url }
}

const joining = (given: Named, peers: ReadonlyMap<NodeId, URL>): Parsed<Cluster> => {
  const { id, join, name } = given
  for (const server of join) {
    const problem = serverUrlProblem(server)
    if (problem !== undefined) return { problem: `${name("join")} ${server}: ${problem}` }
  }
  const own = ownUrl(given, peers)
  if ("problem" in own) return own
  const place = chooseListen(own.value, given)
  if ("problem" in place) return place
  const url = own.value.origin
  const servers = join.map((server) => new URL(server).origin).filter((server) => server !== url)
  if (servers.length === 0) {
    return {
      problem: `${name("join")} ${join.join(", ")}: this is ${id} itself; give the URL of a server of the cluster`
    }
  }
  const begins = { _tag: "Join" as const, servers }
  return { value: { id, listen: place.value, url, urls: new Map([[id, url]]), begins } }
}

/**
 * Finds a URL that doesn't match this server's use of TLS, because all servers of a cluster must
 * use TLS or none.
 */
const tlsProblem = ({ isTls = false, join, name, peers }: Named): string | undefined => {
  const urls = [
    ...peers.map((text) => [`${name("peers")} ${text}`, text.slice(text.indexOf("=") + 1)] as const),
    ...join.map((text) => [`${name("join")} ${text}`, text] as const)
  ]
  const other = urls.find(([, url]) => URL.parse(url)?.protocol === (isTls ? "http:" : "https:"))
  if (other === undefined) return undefined
  return isTls
    ? `${other[0]}: with ${name("certificate")} the URLs of all servers begin with https://`
    : `${other[0]}: an https:// URL needs ${name("certificate")}, ${name("key")} and ${name("ca")}, on this server too`
}

/**
 * Returns the cluster that the settings describe. Without `listen` the server listens on the host
 * of its own URL.
 */
export const parse = (settings: Given): Parsed<Cluster> => {
  const given = { ...settings, name: settings.name ?? SettingNames.flag }
  const { id, join, name } = given
  if (!isNodeId(id)) return { problem: `${name("id")} ${JSON.stringify(id)}: an id has ${nodeIdRule}` }
  const peers = parsePeers(given.peers, name)
  if ("problem" in peers) return peers
  const mixed = tlsProblem(given)
  if (mixed !== undefined) return { problem: mixed }
  const found = join.length > 0 ? joining(given, peers.value) : bootstrap(given, peers.value)
  if ("problem" in found || given.etcdListen === undefined) return found
  const etcd = parsePlace(given.etcdListen, name("etcdListen"), "127.0.0.1:2379")
  if ("problem" in etcd) return etcd
  const { listen } = found.value
  return etcd.value.port === listen.port && etcd.value.host === listen.host
    ? { problem: `${name("etcdListen")} ${given.etcdListen}: the server's own API uses this port; choose another one` }
    : { value: { ...found.value, etcd: etcd.value } }
}
