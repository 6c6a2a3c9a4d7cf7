/**
 * Asks every server of a cluster for its status: first the servers of `--endpoint`, then the other
 * members that their answers list.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { type ClusterAnswers, decidingStatus, type Found, isRemoved } from "../../server/health/ClusterHealth.ts"
import { type Explanation, explanation } from "../../services/errors/Obstacle.ts"
import { type EndpointStatus, RaftClient } from "../../services/RaftClient.ts"
import type { Member, ServerStatus } from "../../services/status/ServerStatus.ts"
import * as Client from "../Client.ts"
import type { CommandFailed } from "../ExitCodes.ts"

export interface Survey extends ClusterAnswers {
  /** The answer of every endpoint. */
  readonly endpoints: ReadonlyArray<EndpointStatus>
}

const allAnswers = (endpoints: ReadonlyArray<EndpointStatus>): ReadonlyArray<ServerStatus> =>
  endpoints.flatMap((endpoint) => endpoint._tag === "Up" ? [endpoint.status] : [])

/**
 * Returns the statuses of the servers that have answered. Leaves out servers that were removed from
 * the cluster, because a new member may now have the same id.
 */
const answers = (endpoints: ReadonlyArray<EndpointStatus>): ReadonlyArray<ServerStatus> =>
  allAnswers(endpoints).filter((status) => !isRemoved(status))

/**
 * Returns the leader, unless a server of the same cluster has a later term. Terms of other clusters
 * don't count, such as that of a server which was restored from a backup.
 */
const leaderAmong = (endpoints: ReadonlyArray<EndpointStatus>): ServerStatus | undefined =>
  answers(endpoints).toSorted((a, b) => b.term - a.term).find(({ clusterId, role, term }, _, all) =>
    role === "Leader" && !all.some((one) => one.clusterId === clusterId && one.term > term)
  )

/**
 * Returns the members according to the leader or, without one, to the server with the latest
 * configuration.
 */
export const membersIn = (endpoints: ReadonlyArray<EndpointStatus>): ReadonlyArray<Member> =>
  decidingStatus(answers(endpoints), leaderAmong(endpoints))?.members ?? []

const urlOrigin = (url: string): string => URL.parse(url)?.origin ?? url

/** Returns the URLs of members that weren't asked yet. */
const notYetAsked = (endpoints: ReadonlyArray<EndpointStatus>): ReadonlyArray<string> => {
  const asked = new Set(endpoints.map(({ url }) => urlOrigin(url)))
  const known = new Set(answers(endpoints).map(({ id }) => id))
  // If only servers that were removed from the cluster have answered, ask the members that they
  // still list. Those members may know who belongs to the cluster now.
  const members = known.size > 0 ? membersIn(endpoints) : decidingStatus(allAnswers(endpoints))?.members ?? []
  return members.flatMap(({ id, url }) => url === null || known.has(id) || asked.has(urlOrigin(url)) ? [] : [url])
}

const explainSilence = (endpoints: ReadonlyArray<EndpointStatus>, url: string | null): Explanation => {
  if (url === null) return { reason: "its URL is unknown", obstacle: "NotAsked" }
  const asked = endpoints.find((endpoint) => urlOrigin(endpoint.url) === urlOrigin(url))
  if (asked === undefined) return { reason: "not asked", obstacle: "NotAsked" }
  return asked._tag === "Down"
    ? explanation(asked.reason, asked.obstacle)
    : { reason: `another server, ${asked.status.id}, answers at its URL`, obstacle: "OtherServer" }
}

/**
 * Combines the answers: the members first, then other servers, then endpoints that don't answer.
 * `areNamed` is false if the endpoints are default URLs, which the user didn't name. Those that
 * don't answer are then left out, provided that any server has answered.
 */
export const makeSurvey = (endpoints: ReadonlyArray<EndpointStatus>, areNamed: boolean): Survey => {
  const members = membersIn(endpoints)
  const up = endpoints.flatMap((endpoint) => endpoint._tag === "Up" ? [endpoint] : [])
  const ofMembers = members.map(({ id, role, url }): Found => {
    const found = up.find(({ status }) => status.id === id && !isRemoved(status))
    return found === undefined
      ? { id, url: url ?? undefined, member: role, answer: explainSilence(endpoints, url) }
      : { id, url: found.url, member: role, answer: { status: found.status } }
  })
  const seen = new Set(members.map(({ id }) => id))
  const others = up.flatMap(({ status, url }): ReadonlyArray<Found> => {
    const name = isRemoved(status) ? `${status.id} (removed)` : status.id
    if (seen.has(name)) return []
    seen.add(name)
    return [{ id: status.id, url, member: undefined, answer: { status } }]
  })
  const places = new Set(members.flatMap(({ url }) => url === null ? [] : [urlOrigin(url)]))
  const unanswered = endpoints.flatMap((endpoint): ReadonlyArray<Found> =>
    endpoint._tag === "Up" || places.has(urlOrigin(endpoint.url)) || (!areNamed && up.length > 0)
      ? []
      : [{
        id: undefined,
        url: endpoint.url,
        member: undefined,
        answer: explanation(endpoint.reason, endpoint.obstacle)
      }]
  )
  return { servers: [...ofMembers, ...others, ...unanswered], leader: leaderAmong(endpoints), endpoints }
}

const statuses = Effect.flatMap(RaftClient, (client) => client.status)

/** Compares ids as well as URLs, because a load balancer may lead to another server each time. */
const isSameServer = (a: EndpointStatus, b: EndpointStatus): boolean =>
  a._tag === "Up" && b._tag === "Up" && a.url === b.url && a.status.id === b.status.id

/** Members that are discovered near the end of the time limit still get this long to answer. */
const leastMs = 1000

/**
 * Asks the endpoints, then the members that they know, until every member has been asked. The time
 * limit applies to all of that together.
 */
export const take = (flags: Client.Flags): Effect.Effect<Survey, CommandFailed> =>
  Effect.gen(function*() {
    const untilMs = (yield* Clock.currentTimeMillis) + flags.timeoutMs
    let endpoints = yield* Client.withClient(flags, statuses)
    for (let more = notYetAsked(endpoints); more.length > 0; more = notYetAsked(endpoints)) {
      const leftMs = untilMs - (yield* Clock.currentTimeMillis)
      const timeoutMs = Math.min(flags.timeoutMs, Math.max(leastMs, leftMs))
      // Ask the servers that have already answered once more. If a newly found member hangs, their
      // fresh statuses can show that this member doesn't answer its peers either.
      const again = endpoints.flatMap(({ _tag, url }) => _tag === "Up" ? [url] : [])
      const found = yield* Client.atMembers({ ...flags, timeoutMs }, [...again, ...more], statuses)
      endpoints = [
        ...endpoints.map((one) => found.find((newer) => isSameServer(one, newer)) ?? one),
        ...found.filter(({ url }) => !again.includes(url))
      ]
    }
    return makeSurvey(endpoints, flags.endpoints.length > 0)
  })
