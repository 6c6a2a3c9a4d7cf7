/**
 * Turns the cluster's events into the lines below the timeline. It merges repeated reports, and
 * explains changes of the leader to readers who don't know Raft.
 */
import type { ClusterEvent, ClusterView } from "../../../server/ui/Protocol.ts"
import { duration } from "../../../services/text/Wording.ts"
import { findOutages, findReigns, type Period, type Reign, subjectOf } from "./History.ts"

export interface Line {
  readonly id: string
  readonly timeMs: number
  readonly kind: ClusterEvent["kind"]
  readonly text: string
  /** Explains a change of the leader. */
  readonly why: string | undefined
}

/**
 * A server's outage may be noticed late. So an outage that is reported up to this long after an
 * election may still have caused that election.
 */
const noticedMs = 5000

const outageOf = (leader: Reign, next: Reign, outages: ReadonlyArray<Period>): Period | undefined =>
  outages.findLast(({ fromMs, server, toMs }) =>
    server === leader.server && fromMs <= next.fromMs + noticedMs && toMs >= leader.toMs - noticedMs
  )

const explainReturn = ({ fromMs, server, toMs }: Period, nowMs: number): string =>
  toMs < nowMs
    ? `${server} came back after ${duration(toMs - fromMs)} and caught up.`
    : `${server} is still down; once it runs again, it catches up by itself.`

/** Explains why `next` leads instead of `leader`. */
const explainChange = (leader: Reign, next: Reign, outages: ReadonlyArray<Period>, nowMs: number): string => {
  const outage = outageOf(leader, next, outages)
  const pauseMs = next.fromMs - leader.toMs
  const pause = pauseMs >= 50 ? ` Writes had to wait for about ${duration(pauseMs)}.` : ""
  const kept = " Nothing that was saved is lost, because the other servers have it too."
  if (leader.server === next.server) {
    return `${next.server} led before, lost touch with the others for a moment, and was chosen again.${pause}`
  }
  if (outage === undefined) {
    return `${leader.server} led before and still runs. It handed over, or was too slow to answer.${pause}${kept}`
  }
  return `${leader.server} led before and stopped answering, so the others chose ${next.server}.${pause}${kept} ${
    explainReturn(outage, nowMs)
  }`
}

const explainFirst = ({ server }: Reign, isAlone: boolean): string =>
  isAlone
    ? `${server} decides the order of all writes. No other server could take over.`
    : `The servers chose ${server} to decide the order of all writes. The others keep copies, and one of them takes over if it fails.`

/**
 * Reports of the same event within this time become one line. Several servers report one event, and
 * elections often come in a row.
 */
const sameMs = 5000

interface Reports {
  readonly first: ClusterEvent
  readonly count: number
  readonly lastMs: number
}

/**
 * Returns true for a new server's own report that it has joined. `combine` merges this report with
 * those of the other servers however late it is, because the new server reports only once it has
 * received the log.
 */
const isOwnJoin = ({ kind, server, text }: ClusterEvent): boolean =>
  kind === "Members" && text.startsWith(`${server} joined`)

/**
 * Returns a key that is equal for all reports of the same event. For a membership change, the key
 * is the event's text, because one server can report several different changes.
 */
const keyOf = (event: ClusterEvent): string =>
  event.kind === "Members"
    ? `Members ${event.text}`
    : `${event.kind} ${subjectOf(event)} ${event.kind === "Leader" ? event.term : ""}`

/** Combines reports of the same event. */
const combine = (events: ReadonlyArray<ClusterEvent>): ReadonlyArray<Reports> => {
  const latest = new Map<string, Reports>()
  const all = new Map<ClusterEvent, Reports>()
  for (const event of events) {
    const key = keyOf(event)
    const before = latest.get(key)
    const reports = before !== undefined && (event.timeMs - before.lastMs < sameMs || isOwnJoin(event))
      ? { ...before, count: before.count + 1, lastMs: event.timeMs }
      : { first: event, count: 1, lastMs: event.timeMs }
    latest.set(key, reports)
    all.set(reports.first, reports)
  }
  return [...all.values()]
}

const explainNone = (leader: string): string =>
  `${leader} decided the order of all writes. Nobody can write until more than half of the servers run and choose a new leader. Everything that was saved is still there.`

/**
 * Returns the events, latest first. Reports of several servers about the same event are one line.
 */
export const tell = (events: ReadonlyArray<ClusterEvent>, view: ClusterView): ReadonlyArray<Line> => {
  const reigns = findReigns(events, view)
  const outages = findOutages(events, view)
  const last = reigns.at(-1)
  const loss = view.leader === null
    ? events.find(({ kind, timeMs }) => timeMs === last?.toMs && (kind === "LeaderLost" || kind === "Unreachable"))
    : undefined
  const explain = (event: ClusterEvent): string | undefined => {
    const { kind, term } = event
    if (event === loss && last !== undefined) return explainNone(last.server)
    const at = reigns.findIndex((reign) => reign.term === term && reign.fromMs > -Infinity)
    const before = reigns[at - 1]
    const reign = reigns[at]
    if (kind !== "Leader" || reign === undefined) return undefined
    if (event.isTransfer === true) {
      return `${before?.server ?? "The previous leader"} handed the leadership to ${reign.server}. No write is lost.`
    }
    return before === undefined
      ? explainFirst(reign, view.servers.length < 2)
      : explainChange(before, reign, outages, view.timeMs)
  }
  return combine(events).toReversed().map(({ count, first }) => ({
    id: first.id,
    timeMs: first.timeMs,
    kind: first.kind,
    text: first.kind === "Election" && count > 1 ? `${first.text} (${count} times)` : first.text,
    why: explain(first)
  }))
}
