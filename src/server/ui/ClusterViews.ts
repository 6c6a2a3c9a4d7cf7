/**
 * Collects the state of all servers for the dashboard. A *view* is that state at one moment, and a
 * *page* is an open browser tab. Access tokens differ in what they may see, so each token with an
 * open page has its own collector, which all pages with that token share.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { MemberRequests } from "../../layers/http/MemberRequests.ts"
import type { Description } from "../../layers/kv/KeyValueClient.ts"
import type * as RaftNode from "../../services/RaftNode.ts"
import type { ServerEvent } from "../../services/status/ServerEvent.ts"
import { type Member, report, type ServerStatus, type UrlOf } from "../../services/status/ServerStatus.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import { decidingStatus } from "../health/ClusterHealth.ts"
import { LeaderRates } from "./LeaderRates.ts"
import { MemberPolls, type Polled } from "./MemberPolls.ts"
import type { ClusterView, ServerView, StoreView } from "./Protocol.ts"
import { Timeline } from "./Timeline.ts"

export interface Options {
  readonly node: RaftNode.Service
  /** The status of this server, as far as the token may see it. */
  readonly status: RaftNode.Service["status"]
  /** The events of this server, or `undefined` if the token may not read events. */
  readonly recentEvents: Effect.Effect<ReadonlyArray<ServerEvent>> | undefined
  readonly urlOf: UrlOf
  /** The name that the operator has given to the cluster, if it is known. */
  readonly name: string | undefined
  readonly members: MemberRequests
  readonly headers: Readonly<Record<string, string>>
  /** Describes the key-value store, if the servers have it. */
  readonly describe: Effect.Effect<Description, unknown> | undefined
}

const viewEveryMs = 500
const storeEveryMs = 1000
const storeTimeoutMs = 2000

/** The interval at which this server's status is checked for a new leader, in milliseconds. */
const ownEveryMs = 50

const roleIn = (members: ReadonlyArray<Member>, id: string): Member["role"] | null =>
  members.find((member) => member.id === id)?.role ?? null

/** Returns the view of another server. */
const viewOf = (
  { id, obstacle, problem, seen, url }: Polled,
  own: ServerStatus,
  members: ReadonlyArray<Member>,
  nowMs: number
): ServerView => {
  // Measure the silence from the last answered poll or the last Raft contact, whichever is later.
  // Polling begins only when a page is opened, so a server that was already down then has never
  // answered a poll.
  const contactMs = own.peers?.find((peer) => peer.id === id)?.contactAgeMs ?? Infinity
  const silentMs = Math.min(seen === undefined ? Infinity : nowMs - seen.atMs, contactMs)
  return {
    id,
    url,
    member: roleIn(members, id),
    status: seen?.status ?? null,
    problem: problem ?? null,
    ...(obstacle === undefined ? {} : { obstacle }),
    silentMs: problem === undefined ? 0 : silentMs === Infinity ? null : Math.round(silentMs)
  }
}

/**
 * Returns the leader of the highest term in `all`, if a server in that term knows its leader.
 * Ignores statuses from another cluster than that of `own`.
 */
export const findLeader = (own: ServerStatus, all: ReadonlyArray<ServerStatus>): string | undefined => {
  const statuses = all.filter(({ clusterId }) => clusterId === own.clusterId)
  const term = Math.max(...statuses.map((status) => status.term))
  return statuses.flatMap((status) => status.term === term && status.leader !== null ? [status.leader.id] : [])[0]
}

const storeView = (description: Description | undefined, leader: ServerStatus | undefined): StoreView | null => {
  if (description === undefined || leader === undefined) return null
  const { bytes, compactedRevision, historyBytes, keys, leases, revision } = description
  const max = leader.limits?.find(({ name }) => name === "store-bytes")?.max
  return { revision, compactedRevision, keys, leases, bytes, historyBytes, bytesMax: max ?? null }
}

/**
 * A page's position in the stream of messages: the version of the last view that the page has
 * received, and the sequence number of the last change to the timeline of events.
 */
interface Position {
  readonly version: number
  readonly sequence: number
}

const message = (event: "view" | "timeline" | "events", data: unknown): string =>
  `event: ${event}\ndata: ${JSON.stringify(data)}\n\n`

class Collector {
  readonly #options: Options
  readonly #polls: MemberPolls
  readonly #rates = new LeaderRates()
  #wake = Deferred.makeUnsafe<void>()
  #published = Deferred.makeUnsafe<void>()
  readonly #timeline = new Timeline()
  /** Events of other servers that are not in the timeline yet. */
  #events: ReadonlyArray<ServerEvent> = []
  #store: Description | undefined
  #view: ClusterView | undefined
  #version = 0

  constructor(options: Options, polls: MemberPolls) {
    this.#options = options
    this.#polls = polls
  }

  /** Wakes the collector, so that it makes the next view now instead of after its pause. */
  readonly wake = (): void => {
    Deferred.doneUnsafe(this.#wake, Exit.void)
  }

  /** Makes a view of what is known now, and publishes it. */
  readonly collect = Effect.gen({ self: this }, function*() {
    const { name, recentEvents = Effect.succeed([]), urlOf } = this.#options
    const own = report(yield* this.#options.status, urlOf)
    const events = [...this.#events, ...yield* recentEvents]
    this.#events = []
    this.#timeline.add(events, own.timeMs ?? 0)
    const nowMs = yield* Effect.clockWith((clock) => Effect.sync(() => monotonicMs(clock)))
    const answering = this.#polls.all.flatMap(({ problem, seen }) => problem === undefined && seen ? [seen] : [])
    const statuses = [own, ...answering.map(({ status }) => status)]
    const members = decidingStatus(statuses)?.members ?? []
    yield* this.#polls.follow(
      new Map(members.flatMap(({ id, url }) => id === own.id || url === null ? [] : [[id, url]]))
    )
    // Don't publish the first view until each server's first poll has succeeded or failed.
    const isAsked = this.#polls.all.every(({ problem, seen }) => problem !== undefined || seen !== undefined)
    if (this.#view === undefined && !isAsked) return
    const leader = findLeader(own, statuses)
    const leading = [{ status: own, atMs: nowMs }, ...answering].find(({ status }) =>
      status.id === leader && status.role === "Leader"
    )
    const servers: ReadonlyArray<ServerView> = [
      {
        id: own.id,
        url: urlOf(own.id) ?? null,
        member: roleIn(members, own.id),
        status: own,
        problem: null,
        silentMs: 0
      },
      ...this.#polls.all.map((polled) => viewOf(polled, own, members, nowMs))
    ]
    this.#view = {
      clusterId: name ?? own.clusterId,
      viewedFrom: own.id,
      timeMs: own.timeMs ?? 0,
      leader: leader ?? null,
      servers: servers.toSorted((a, b) => a.id.localeCompare(b.id, "en", { numeric: true })),
      ...this.#rates.measure(leading && { leader: leading.status, atMs: leading.atMs }),
      store: storeView(this.#store, leading?.status)
    }
    this.#version++
    const published = this.#published
    this.#published = Deferred.makeUnsafe<void>()
    Deferred.doneUnsafe(published, Exit.void)
  })

  readonly tell = (events: ReadonlyArray<ServerEvent>): void => {
    this.#events = [...this.#events, ...events]
    this.wake()
  }

  readonly #views = Effect.forever(Effect.gen({ self: this }, function*() {
    this.#wake = Deferred.makeUnsafe<void>()
    yield* this.collect
    yield* Effect.timeoutOption(Deferred.await(this.#wake), viewEveryMs)
  }))

  /** Wakes the collector when this server's term, role or known leader changes. */
  readonly #leaders = Effect.gen({ self: this }, function*() {
    let before = ""
    for (;;) {
      const { leaderId, role, term } = yield* this.#options.node.status
      const now = `${term} ${leaderId} ${role}`
      if (now !== before) this.wake()
      before = now
      yield* Effect.sleep(ownEveryMs)
    }
  })

  readonly #describeStore = (describe: Effect.Effect<Description, unknown>) =>
    Effect.forever(Effect.gen({ self: this }, function*() {
      this.#store = yield* describe.pipe(
        Effect.timeout(storeTimeoutMs),
        Effect.orElseSucceed(() => undefined)
      )
      yield* Effect.sleep(storeEveryMs)
    }))

  readonly run: Effect.Effect<void, never, Scope.Scope> = Effect.gen({ self: this }, function*() {
    const { describe } = this.#options
    yield* Effect.forkScoped(this.#views)
    yield* Effect.forkScoped(this.#leaders)
    if (describe !== undefined) yield* Effect.forkScoped(this.#describeStore(describe))
  })

  /**
   * Waits for a view that is newer than position `after`. Returns the messages with that view and
   * the events since `after`, and the page's new position.
   */
  readonly next = (after: Position): Effect.Effect<readonly [string, Position]> =>
    Effect.gen({ self: this }, function*() {
      while (this.#view === undefined || this.#version <= after.version) yield* Deferred.await(this.#published)
      const events = this.#timeline.since(after.sequence)
      const isFirst = after.version === 0
      const more = isFirst ? message("timeline", events) : events.length === 0 ? "" : message("events", events)
      const text = message("view", this.#view) + more
      return [text, { version: this.#version, sequence: this.#timeline.sequence }]
    })
}

/**
 * Starts a collector that runs until the scope closes. A page that reads `messages` slowly skips
 * views, and gets the latest one each time.
 */
export const make = Effect.fnUntraced(
  function*(options: Options): Effect.fn.Return<{ readonly messages: Stream.Stream<string> }, never, Scope.Scope> {
    const waker: Pick<Collector, "wake" | "tell"> = { wake: () => undefined, tell: () => undefined }
    const polls = yield* MemberPolls.make({
      members: options.members,
      headers: options.headers,
      onChange: () => waker.wake(),
      onEvents: options.recentEvents === undefined ? undefined : (events) => waker.tell(events)
    })
    const collector = new Collector(options, polls)
    Object.assign(waker, { wake: collector.wake, tell: collector.tell })
    yield* collector.run
    return { messages: Stream.unfold({ version: 0, sequence: 0 }, collector.next) }
  }
)
