/**
 * Records what has happened at a server since it started, so that operators can see why the leader
 * has changed. It finds the events by comparing successive readings of the status (`Outline`).
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import { type Outline, outlineOf } from "../status/Outline.ts"
import type { ServerEvent } from "../status/ServerEvent.ts"
import { listMembers, type Member } from "../status/ServerStatus.ts"
import * as Housekeeping from "../time/Housekeeping.ts"
import type { RaftNode } from "./NodeService.ts"

/** An event before it is recorded, and how many milliseconds ago it happened. */
export interface Found extends Pick<ServerEvent, "kind" | "text" | "about" | "index" | "isTransfer"> {
  readonly agoMs?: number | undefined
}

const compareEveryMs = 500

/**
 * After an election, the status is compared again after this delay. A transfer of leadership begins
 * like the loss of a leader, so comparing at once would record a failure that isn't one.
 */
const afterElectionMs = 50

/**
 * The number of events that are kept of each kind. Each kind has its own limit, so that frequent
 * snapshots never displace elections.
 */
const keptOfKind = 64

const findLeader = (before: Outline, now: Outline): ReadonlyArray<Found> => {
  const { id, leaderId, leaderless, role, term } = now
  const agoMs = leaderless?.forMs
  const isNewTerm = term !== before.term
  if (leaderId !== undefined && (leaderId !== before.leaderId || isNewTerm)) {
    const cause = now.transfer === undefined ? {} : { isTransfer: true }
    return leaderId === id
      ? [{ kind: "Leader", text: `${id} was elected and leads`, ...cause }]
      : [{ kind: "Leader", about: leaderId, text: `${id} follows ${leaderId}`, ...cause }]
  }
  const lost = leaderId === undefined && before.leaderId !== undefined
    ? before.leaderId === id
      ? [{ kind: "LeaderLost" as const, agoMs, text: `${id} leads no more` }]
      : [{
        kind: "LeaderLost" as const,
        agoMs,
        about: before.leaderId,
        text: `${id} hears nothing from its leader ${before.leaderId}`
      }]
    : []
  return role === "Candidate" && (before.role !== role || isNewTerm)
    ? [...lost, { kind: "Election", text: `${id} asks the others for their votes` }]
    : lost
}

/**
 * Finds members that have stopped answering, or that answer again. `silent` holds the members that
 * were already reported as unreachable. A member that has never answered isn't reported, because it
 * may not have started yet.
 */
const findContacts = ({ id, leaderId, peers }: Outline, before: Outline, silent: Set<string>): ReadonlyArray<Found> =>
  peers.flatMap((peer): ReadonlyArray<Found> => {
    const { ageMs, id: about, problem } = peer
    if (problem === undefined) {
      return silent.delete(about) ? [{ kind: "Reachable", about, text: `${about} answers ${id} again` }] : []
    }
    if (ageMs === undefined || silent.has(about)) return []
    silent.add(about)
    const who = about === (before.leaderId ?? leaderId) ? `${about}, the leader,` : about
    return [{ kind: "Unreachable", about, agoMs: ageMs, text: `${who} stopped answering` }]
  })

const changeOf = (id: string, before: Member["role"] | undefined, now: Member["role"] | undefined): string => {
  if (now === undefined) return `${id} was removed from the cluster`
  if (now === "voter") return before === undefined ? `${id} joined as a voter` : `${id} votes now`
  return now === "leaving" ? `${id} is being removed` : before === "voter" || before === "leaving"
    ? `${id} no longer votes`
    : `${id} joined, and does not vote yet`
}

const findMembers = (before: Outline, now: Outline): ReadonlyArray<Found> => {
  const { configurationIndex: index } = now
  if (index === before.configurationIndex) return []
  const [earlier, later] = [before, now].map(({ configuration }) =>
    new Map(listMembers(configuration, () => undefined).map(({ id, role }) => [id, role]))
  )
  if (earlier === undefined || later === undefined || earlier.size === 0) return []
  return [...new Set([...earlier.keys(), ...later.keys()])]
    .filter((id) => earlier.get(id) !== later.get(id))
    .map((id) => ({ kind: "Members", index, text: changeOf(id, earlier.get(id), later.get(id)) }))
}

const findSnapshot = (before: Outline, { id, snapshot: { last: { index } } }: Outline): ReadonlyArray<Found> => {
  if (index <= before.snapshot.last.index) return []
  const from = before.receiving?.from
  return [{
    kind: "Snapshot",
    index,
    text: from === undefined ? `${id} took a snapshot` : `${id} received a snapshot from ${from}`
  }]
}

/** Returns what has happened between two statuses of a server. */
export const compare = (before: Outline, now: Outline, silent: Set<string>): ReadonlyArray<Found> => [
  ...findContacts(now, before, silent),
  ...findLeader(before, now),
  ...findMembers(before, now),
  ...findSnapshot(before, now)
]

/** The recent events of this server. A server that doesn't record them has none. */
export const RecentEvents = Context.Reference<Effect.Effect<ReadonlyArray<ServerEvent>>>(
  "titan/services/RecentEvents",
  { defaultValue: () => Effect.succeed([]) }
)

interface Recorded {
  readonly node: RaftNode["Service"]
  readonly events: Effect.Effect<ReadonlyArray<ServerEvent>>
}

class Recorder {
  #events: ReadonlyArray<ServerEvent> = []
  #count = 0
  readonly #startedMs: number

  constructor(startedMs: number) {
    this.#startedMs = startedMs
  }

  get events(): ReadonlyArray<ServerEvent> {
    return this.#events
  }

  add({ id: server, term, timeMs: nowMs }: Outline, { agoMs = 0, ...found }: Found): void {
    const id = `${server}-${this.#startedMs}-${++this.#count}`
    const event: ServerEvent = { id, server, timeMs: nowMs - Math.round(agoMs), term, ...found }
    const same = this.#events.filter(({ kind }) => kind === found.kind)
    const oldest = same.length < keptOfKind ? undefined : same[0]
    this.#events = [...this.#events.filter((one) => one !== oldest), event]
  }
}

/**
 * Records the events of a node until the scope closes. Returns the events, and a wrapper of the
 * node whose status includes the latest event.
 */
export const record = Effect.fnUntraced(
  function*(node: RaftNode["Service"]): Effect.fn.Return<Recorded, never, Scope.Scope> {
    const recorder = new Recorder(yield* Clock.currentTimeMillis)
    const silent = new Set<string>()
    const outline = outlineOf(node)
    let before = yield* outline
    recorder.add(before, { kind: "Started", text: `${before.id} started` })
    const look = Effect.map(outline, (now) => {
      if (!now.isStopped) { for (const found of compare(before, now, silent)) recorder.add(now, found) }
      before = now
    })
    const { counts } = yield* node.measures
    const election = Latch.makeUnsafe()
    let seen = 0
    yield* node.watching?.watch(() => {
      if (counts.elections + counts.leaderChanges !== seen) election.openUnsafe()
      seen = counts.elections + counts.leaderChanges
    }) ?? Effect.void
    const afterElection = election.await.pipe(
      Effect.andThen(Effect.sleep(afterElectionMs)),
      Effect.andThen(election.close),
      Effect.andThen(look)
    )
    yield* Effect.forkScoped(Effect.forever(afterElection))
    yield* Effect.forkScoped(Housekeeping.every(compareEveryMs, look))
    const status = Effect.map(node.status, (status) => {
      const lastEvent = recorder.events.at(-1)?.id
      return lastEvent === undefined ? status : { ...status, lastEvent }
    })
    return { node: { ...node, status }, events: Effect.sync(() => recorder.events) }
  }
)
