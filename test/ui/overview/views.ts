/** Views of clusters for tests of the dashboard. */
import type { Survey } from "../../../src/cli/cluster/Survey.ts"
import type { ClusterView, ServerView } from "../../../src/server/ui/Protocol.ts"
import type { Obstacle } from "../../../src/services/errors/Obstacle.ts"
import { type Member, report, type ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import { toAnswers } from "../../../src/ui/dashboard/overview/Answers.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

export const timeMs = Date.UTC(2026, 5, 1)

export const status = (id: string, fields: Partial<ServerStatus> = {}): ServerStatus => ({
  ...report(FakeNode.make(id).status, () => undefined),
  role: "Follower",
  term: 7,
  prevLogIndex: 0,
  snapshotIndex: 40,
  lastLogIndex: 100,
  commitIndex: 100,
  lastApplied: 100,
  notReady: null,
  leaderlessMs: null,
  electionTimeoutMsMax: 300,
  timeMs,
  version: "0.7.0",
  ...fields
})

export const up = (id: string, fields: Partial<ServerStatus> = {}): ServerView => ({
  id,
  url: `http://${id}`,
  member: "voter",
  status: status(id, fields),
  problem: null,
  silentMs: 0
})

export const down = (id: string, silentMs: number | null, fields: Partial<ServerStatus> = {}): ServerView => ({
  ...up(id, fields),
  ...(silentMs === null ? { status: null } : {}),
  problem: "refuses connections",
  silentMs
})

const membersOf = (servers: ReadonlyArray<ServerView>): ReadonlyArray<Member> =>
  servers.flatMap(({ id, member, url }) => member === null ? [] : [{ id, url, role: member }])

/**
 * Returns the view of a cluster of `servers`, with `leader` in term 8 unless its status says
 * otherwise.
 */
export const view = (
  servers: ReadonlyArray<ServerView>,
  leader: string | null = "n1",
  fields: Partial<ClusterView> = {}
): ClusterView => {
  const members = membersOf(servers)
  const configuration = {
    voters: members.filter(({ role }) => role === "voter").map(({ id }) => id),
    learners: members.filter(({ role }) => role === "learner").map(({ id }) => id),
    joining: [],
    outgoing: []
  }
  const followers = servers.filter(({ id }) => id !== leader).map(({ id, silentMs, status }) => ({
    id,
    progress: "Replicate" as const,
    matchIndex: status?.lastLogIndex ?? 0,
    contactAgeMs: silentMs === null ? null : silentMs + 12,
    hasForgotten: servers.some((one) => one.status?.followers.some((known) => known.id === id && known.hasForgotten))
  }))
  const complete = (server: ServerView): ServerView =>
    server.status === null ? server : {
      ...server,
      status: {
        ...server.status,
        configuration,
        members,
        ...(server.id === leader ? { role: "Leader", term: 8, followers } : {})
      }
    }
  return {
    clusterId: "dev",
    viewedFrom: "n1",
    timeMs,
    leader,
    servers: servers.map(complete),
    writesPerSecond: 12,
    commitMs: 2.4,
    store: null,
    ...fields
  }
}

type Peer = NonNullable<ServerStatus["peers"]>[number]

export const peer = (id: string, fields: Partial<Peer> = {}): Peer => ({
  id,
  problem: null,
  reason: null,
  contactAgeMs: 0,
  roundTripMs: 1,
  ...fields
})

export const silent = (id: string, problem: string, silentMs = 60_000): ServerView => ({
  ...down(id, silentMs),
  problem
})

export const blocked = (id: string, obstacle: Obstacle): ServerView => ({ ...silent(id, "any wording"), obstacle })

export const leaderless = (id: string, ...peers: ReadonlyArray<Peer>): ServerView =>
  up(id, { leader: null, leaderlessMs: 9000, peers })

/** Returns the same answers as `titan status` and `titan doctor` get them. */
export const surveyOf = (cluster: ClusterView): Survey => {
  const { leader, servers } = toAnswers(cluster)
  return { leader, servers, endpoints: [] }
}
