/**
 * Makes sure that a client only uses servers of the cluster that its endpoints belong to. A cluster
 * reports its members' URLs as they are valid inside the servers' network. For a client behind a
 * tunnel or a proxy, the same URLs may lead to another cluster.
 *
 * Besides its id, a cluster is recognized by its *timeline*, an id that changes when the cluster is
 * restored or recovered.
 */
import * as Effect from "effect/Effect"
import { explainFailure } from "../../../services/client/ClientRoute.ts"
import { type Connect, type Connection, Unreachable } from "../../../services/RaftClient.ts"
import type { ServerStatus } from "../../../services/status/ServerStatus.ts"
import { isAlias } from "./Aliases.ts"

const originOf = (url: string): string => URL.parse(url.replace(/^ws/, "http"))?.origin ?? url

const placeOf = (url: string): string => originOf(url).replace(/\/\/localhost(?=:|$)/, "//127.0.0.1")

/**
 * Returns true if `url`, at which a server has answered, is also that server's URL in the cluster's
 * list of members.
 */
export const isAtOwnUrl = (url: string, { id, members }: ServerStatus): boolean =>
  members.some((member) => member.id === id && member.url !== null && placeOf(member.url) === placeOf(url))

const statusOf = ({ status }: Connection): Effect.Effect<ServerStatus, Unreachable> =>
  Effect.mapError(status, (failure) => new Unreachable(explainFailure(failure)))

export class OwnCluster {
  readonly #endpoints: ReadonlyArray<string>
  readonly #connect: Connect
  /** The latest status from an endpoint. */
  #status: ServerStatus | undefined
  /** The URL that the cluster has for the server behind each endpoint. */
  readonly #ownUrls = new Map<string, string>()
  /**
   * True once an endpoint's URL has proved to be the one that the cluster uses for that server. The
   * client is then taken to be inside the servers' network.
   */
  isInside = false

  /** Without endpoints, the client runs in a server, and trusts every URL. */
  constructor(endpoints: ReadonlyArray<string>, connect: Connect) {
    this.#endpoints = endpoints
    this.#connect = connect
  }

  /**
   * True if the cluster has reported its timeline, or its disk marks (the last characters of its
   * members' disk ids). The cluster id alone does not identify it, because clusters that begin with
   * the same servers have the same id.
   */
  get hasIdentity(): boolean {
    return (this.#status?.timeline ?? this.#status?.diskMarks) !== undefined
  }

  /**
   * Returns true if `url` is one of the client's endpoints. For a client without endpoints, it is
   * true for every URL.
   */
  isGiven(url: string): boolean {
    return this.#endpoints.length === 0 || this.#endpoints.some((one) => originOf(one) === originOf(url))
  }

  #ask(): Effect.Effect<void, Unreachable> {
    return Effect.asVoid(Effect.raceAll(this.#endpoints.map((url) => Effect.flatMap(this.#connect(url), statusOf))))
  }

  /** Waits until an endpoint has described its cluster. */
  readonly known: Effect.Effect<void, Unreachable> = Effect.suspend(() => this.#status ? Effect.void : this.#ask())

  #has({ clusterId, diskMarks, term, timeline }: ServerStatus): boolean {
    const own = this.#status
    if (clusterId !== own?.clusterId) return false
    if (timeline !== undefined && own.timeline !== undefined) return timeline === own.timeline
    if (diskMarks && own.diskMarks) return diskMarks.some((mark) => own.diskMarks?.includes(mark))
    // A cluster without the store has no timeline, and a program's own transport may report no disk
    // marks. So compare the terms, which count from the creation of a cluster (`Numbering.ts`). Two
    // clusters rarely have the same one.
    return this.isInside || (timeline === own.timeline && term === own.term)
  }

  /**
   * Returns true if the given server's cluster was created by running `titan recover` on a member
   * of the client's cluster. The id of such a cluster begins with the last eight characters of that
   * member's former disk id.
   */
  #isRecovered({ clusterId }: ServerStatus): boolean {
    return this.#status?.diskMarks?.some((mark) => clusterId?.slice(0, 8) === mark.slice(-8)) === true
  }

  #note(url: string, status: ServerStatus): ServerStatus {
    this.isInside ||= isAtOwnUrl(url, status)
    const own = status.members.find(({ id }) => id === status.id)?.url
    if (own) this.#ownUrls.set(url, own)
    return this.#status = status
  }

  /**
   * Resolves host names to learn whether an endpoint is another name for its server's URL in the
   * cluster. If so, sets `isInside`. Returns `isInside`. This can be slow, so it is a last resort.
   */
  readonly findsAlias: Effect.Effect<boolean> = Effect.suspend(() =>
    Effect.map(
      Effect.forEach(this.#ownUrls, ([url, own]) => isAlias(url, own)),
      (answers) => this.isInside ||= answers.includes(true)
    )
  )

  #observed(url: string, connection: Connection): Connection {
    return { ...connection, status: Effect.map(connection.status, (status) => this.#note(url, status)) }
  }

  /** Checks a new connection, before it carries any request of the caller. */
  admit(url: string, connection: Connection): Effect.Effect<Connection, Unreachable> {
    return Effect.gen({ self: this }, function*() {
      if (this.isGiven(url)) return this.#observed(url, connection)
      const status = yield* statusOf(connection)
      // Accept a cluster that was recovered from ours, unless the client may be behind a tunnel.
      // The URL could then lead to an unrelated server that runs a recovered copy of a member's
      // directory.
      if (this.#isRecovered(status) && (this.isInside || (yield* this.findsAlias))) return connection
      // Ask the endpoints for their status again before refusing the server. Their cluster may have
      // been restored since they last answered.
      if (!this.#has(status)) yield* Effect.ignore(this.#ask())
      if (this.#has(status)) return connection
      const reason = "not asked, because the server there is not of the cluster at this client's endpoints"
      return yield* new Unreachable({ reason, obstacle: "NotAsked" })
    })
  }
}
