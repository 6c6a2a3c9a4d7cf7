/** Derives who led when, and which servers were down, from the events of the cluster. */
import type { ClusterEvent, ClusterView } from "../../../server/ui/Protocol.ts"

export interface Span {
  readonly fromMs: number
  readonly toMs: number
}

export interface Period extends Span {
  readonly server: string
}

/** The time in which a server led. */
export interface Reign extends Period {
  readonly term: number
  readonly isOver: boolean
}

/** Returns the server that an event is about. */
export const subjectOf = ({ about, server }: ClusterEvent): string => about ?? server

/** Returns the first leader event of each term, because several servers may record it. */
const findElected = (events: ReadonlyArray<ClusterEvent>): ReadonlyArray<ClusterEvent> => {
  const byTerm = new Map<number, ClusterEvent>()
  for (const event of events) if (event.kind === "Leader" && !byTerm.has(event.term)) byTerm.set(event.term, event)
  return [...byTerm.values()].toSorted((a, b) => a.term - b.term)
}

const isEndOf = (leader: string, { about, kind, server }: ClusterEvent): boolean =>
  kind === "LeaderLost"
    ? about === undefined || about === leader
    : kind === "Unreachable"
    ? about === leader
    : kind === "Started" && server === leader

/** Returns the last moment at which a former leader still led, as far as the events say. */
const endOf = (leader: string, events: ReadonlyArray<ClusterEvent>, fromMs: number, untilMs: number): number =>
  events.find((event) => event.timeMs > fromMs && event.timeMs <= untilMs && isEndOf(leader, event))?.timeMs ?? untilMs

/**
 * Returns the period of a leader whose election is older than all known events. Only a `LeaderLost`
 * event before `untilMs` reveals such a leader. Without one, the result is empty.
 */
const findEarlier = (events: ReadonlyArray<ClusterEvent>, untilMs: number): ReadonlyArray<Reign> => {
  const lost = events.find(({ about, kind, timeMs }) =>
    kind === "LeaderLost" && about !== undefined && timeMs < untilMs
  )
  return lost?.about === undefined
    ? []
    : [{ server: lost.about, term: lost.term, fromMs: -Infinity, toMs: lost.timeMs, isOver: true }]
}

/**
 * Returns the period of each leader, oldest first. `fromMs` is -Infinity for a leader that was
 * elected before the oldest known event.
 */
export const findReigns = (events: ReadonlyArray<ClusterEvent>, view: ClusterView): ReadonlyArray<Reign> => {
  const elected = findElected(events)
  const reigns = elected.map((event, i): Reign => {
    const server = subjectOf(event)
    const next = elected[i + 1]
    const isOver = next !== undefined || view.leader !== server
    const toMs = isOver ? endOf(server, events, event.timeMs, next?.timeMs ?? view.timeMs) : view.timeMs
    return { server, term: event.term, fromMs: event.timeMs, toMs, isOver }
  })
  const all = [...findEarlier(events, elected[0]?.timeMs ?? view.timeMs), ...reigns]
  const last = all.at(-1)
  if (view.leader === null || (last !== undefined && last.server === view.leader && !last.isOver)) return all
  const term = view.servers.find(({ id }) => id === view.leader)?.status?.term ?? last?.term ?? 0
  return [...all, { server: view.leader, term, fromMs: last?.toMs ?? -Infinity, toMs: view.timeMs, isOver: false }]
}

/** Returns the periods without a leader, in which nobody could write. */
export const findGaps = (reigns: ReadonlyArray<Reign>, view: ClusterView): ReadonlyArray<Span> =>
  reigns.flatMap(({ isOver, toMs }, i) => {
    const untilMs = reigns[i + 1]?.fromMs ?? view.timeMs
    return isOver && untilMs > toMs ? [{ fromMs: toMs, toMs: untilMs }] : []
  })

/** Returns the periods in which a server did not answer. */
export const findOutages = (events: ReadonlyArray<ClusterEvent>, view: ClusterView): ReadonlyArray<Period> => {
  const since = new Map<string, number>()
  const ended: Array<Period> = []
  for (const event of events) {
    const server = subjectOf(event)
    if (event.kind === "Unreachable" && !since.has(server)) since.set(server, event.timeMs)
    const fromMs = since.get(server)
    if (fromMs === undefined || (event.kind !== "Reachable" && event.kind !== "Started")) continue
    since.delete(server)
    ended.push({ server, fromMs, toMs: event.timeMs })
  }
  for (const { id, problem, silentMs } of view.servers) {
    if (problem === null) since.delete(id)
    else if (!since.has(id)) since.set(id, silentMs === null ? -Infinity : view.timeMs - silentMs)
  }
  return [...ended, ...Array.from(since, ([server, fromMs]) => ({ server, fromMs, toMs: view.timeMs }))]
}
