/**
 * The table of servers. Each has a bar that shows how much of its log is written, committed,
 * applied and in a snapshot. All bars share one axis.
 */
import type { CSSProperties, VNode } from "preact"
import * as ClusterHealth from "../../../server/health/ClusterHealth.ts"
import { findSpares } from "../../../server/health/SilentMembers.ts"
import type { ClusterView, ServerView } from "../../../server/ui/Protocol.ts"
import type { ServerStatus } from "../../../services/status/ServerStatus.ts"
import { wholeDuration } from "../../../services/text/Wording.ts"
import { toAnswers, toFound } from "./Answers.ts"
import { LogNumbers } from "./LogNumbers.tsx"
import { placeOf, type Positions, positionsOf, type Scale, scaleOf } from "./LogScale.ts"
import { count, tail, termColor } from "./Numbers.ts"
import { silentServers } from "./Problems.ts"

const roles = { Follower: "Follower", PreCandidate: "Seeks votes", Candidate: "Seeks votes", Leader: "Leader" } as const
const memberRoles = { voter: undefined, learner: "Learner", joining: "Joining", leaving: "Leaving" } as const

const describeRole = (view: ClusterView, { id, member, problem, status }: ServerView): string => {
  if (problem === null && status === null) return "Asking…"
  if (problem !== null || status === null) return status?.role === "Leader" ? "No answer; led before" : "No answer"
  if (status.role === "Leader") return id === view.leader ? "Leader" : "Former leader"
  if (findSpares(toAnswers(view)).includes(id)) return "Spare"
  return member === null ? "Not a member" : memberRoles[member] ?? roles[status.role]
}

/**
 * The parts of a bar in drawing order. The longest comes first, because each part is drawn on top
 * of the earlier ones.
 */
const parts: ReadonlyArray<readonly [part: keyof Positions, title: string, meaning: string]> = [
  ["last", "Written", "on this server's disk, but not yet confirmed"],
  ["committed", "Committed", "on most servers, so it can't be lost"],
  ["applied", "Applied", "in effect: readers see it"],
  ["snapshot", "Snapshot", "everything older, in one compact copy"]
]

const percent = (share: number): string => `${(100 * share).toFixed(3)}%`

/**
 * Describes a bar in words. It counts indices from the start of the axis, because the full numbers
 * are too long to compare.
 */
const describeBar = ({ start }: Scale, { applied, committed, last, snapshot }: Positions): string => {
  const after = (index: number): string => count(Math.max(0, index - start))
  return last === 0
    ? "The log is empty"
    : `Last entry ${after(last)}, committed ${after(committed)}, applied ${after(applied)}, snapshot ${after(snapshot)}`
}

/** If the axis has at most this many entries, each is drawn as a cell of its own. */
const cellsMax = 50

const Bar = ({ scale, status }: { readonly scale: Scale; readonly status: ServerStatus | null }): VNode => {
  const positions = status === null ? { snapshot: 0, applied: 0, committed: 0, last: 0 } : positionsOf(status)
  return (
    <div class="log" role="img" aria-label={describeBar(scale, positions)} title={describeBar(scale, positions)}>
      {parts.map(([part]) => (
        <span key={part} class={`part ${part}`} style={{ width: percent(placeOf(scale, positions[part])) }} />
      ))}
      {scale.span <= cellsMax && <span class="cells" style={{ backgroundSize: `${percent(1 / scale.span)} 100%` }} />}
    </div>
  )
}

const receivedShare = ({ receiving }: ServerStatus): string =>
  receiving === null || receiving.sizeBytes === 0
    ? "starting"
    : `receives a copy: ${Math.floor(100 * receiving.offset / receiving.sizeBytes)} %`

/**
 * Returns true if a lag of `entries` is normal. Under load, a follower is always a little behind.
 */
const keepsUp = (entries: number, writesPerSecond: number | null): boolean =>
  entries === 0 || entries < Math.min(1000, (writesPerSecond ?? 0) / 2)

const describeLag = (view: ClusterView, server: ServerView): string => {
  const { status } = server
  if (status !== null && server.problem === null && (status.receiving !== null || status.lastLogIndex === 0)) {
    return receivedShare(status)
  }
  const answers = toAnswers(view)
  // If the leader doesn't know the server's lag, compare the last indices of the two logs. That
  // happens if the server was already down when the leader was elected.
  const missing = status === null || answers.leader === undefined
    ? undefined
    : Math.max(0, answers.leader.lastLogIndex - status.lastLogIndex)
  const entries = ClusterHealth.memberLag(answers, toFound(server)) ?? missing
  if (entries === undefined) return "–"
  return keepsUp(entries, view.writesPerSecond) ? "up to date" : `${count(entries)} behind`
}

const describeContact = (view: ClusterView, server: ServerView): string => {
  const ageMs = ClusterHealth.findContactAge(toAnswers(view), toFound(server)) ?? 0
  if (server.problem !== null) return server.silentMs === null ? "never" : `${wholeDuration(server.silentMs)} ago`
  return ageMs < 1000 ? "now" : `${wholeDuration(ageMs)} ago`
}

const describeDisk = ({ disk, limits = [] }: ServerStatus): string => {
  const space = limits.find(({ name }) => name === "disk-bytes")
  if (disk === "full") return "full"
  return space === undefined ? "ok" : `${Math.floor(100 * space.used / space.max)} % used`
}

const Cell = ({ children, isBad = false, title }: {
  readonly title: string
  readonly isBad?: boolean
  readonly children: string
}): VNode => (
  <div role="cell" class={isBad ? "fact fail" : "fact"}>
    <span class="name">{title}</span> {children}
  </div>
)

const Row = ({ isSilent, scale, server, view }: {
  readonly view: ClusterView
  readonly server: ServerView
  readonly scale: Scale
  readonly isSilent: boolean
}): VNode => {
  const { id, problem, status } = server
  const role = describeRole(view, server)
  const leaderTerm = view.servers.find((one) => one.id === view.leader)?.status?.term
  const isOld = status !== null && leaderTerm !== undefined && status.term < leaderTerm
  const style = { "--term": termColor(status?.term ?? 0) } as CSSProperties
  return (
    <div role="row" class={`server ${problem === null ? "" : "silent"}`} style={style}>
      <div role="rowheader" class="identity">
        <strong>{id}</strong>
        <span class={role === "Leader" ? "role leads" : "role"}>{role}</span>
        {status !== null && (
          <span class={isOld ? "term old" : "term"} title={`Term ${status.term}`}>
            term {tail(status.term)}
            {isOld && ", over"}
          </span>
        )}
      </div>
      <div role="cell" class="place">
        <Bar scale={scale} status={status} />
      </div>
      <Cell title="Lag">{describeLag(view, server)}</Cell>
      <Cell title="Last contact" isBad={isSilent}>{describeContact(view, server)}</Cell>
      <Cell title="Disk" isBad={status?.disk === "full"}>{status === null ? "–" : describeDisk(status)}</Cell>
      <Cell title="Version">{status?.version ?? "–"}</Cell>
    </div>
  )
}

const Axis = ({ start, span }: Scale): VNode => (
  <div class="axis" aria-hidden="true">
    <span class="ticks">
      {[0, .5, 1].map((share) => <span key={share}>{share === 0 ? "0" : `+${count(share * span)}`}</span>)}
    </span>
    <span class="muted">entries after index {start}</span>
  </div>
)

const Legend = (): VNode => (
  <ul class="legend">
    {parts.toReversed().map(([part, title, meaning]) => (
      <li key={part}>
        <span class="log sample" aria-hidden="true">
          <span class={`part ${part}`} />
        </span>
        <span>
          <strong>{title}</strong> {meaning}
        </span>
      </li>
    ))}
  </ul>
)

export const Servers = ({ view }: { readonly view: ClusterView }): VNode => {
  const scale = scaleOf(view.servers.flatMap(({ status }) => status ?? []))
  const silent = silentServers(view)
  const term = Math.max(0, ...view.servers.map(({ status }) => status?.term ?? 0))
  const style = { "--term": termColor(term) } as CSSProperties
  return (
    <section class="panel" aria-labelledby="servers-title" style={style}>
      <h2 id="servers-title">Servers and their logs</h2>
      <p class="muted">
        Every write becomes an entry in the log of each server. The bars grow together while all keep up.
      </p>
      <div role="table" aria-labelledby="servers-title" class="servers">
        <div role="row" class="head">
          {["Server", "Log", "Lag", "Last contact", "Disk", "Version"].map((title) => (
            <span key={title} role="columnheader">{title}</span>
          ))}
        </div>
        {view.servers.map((server) => (
          <Row key={server.id} view={view} server={server} scale={scale} isSilent={silent.includes(server)} />
        ))}
        <Axis {...scale} />
      </div>
      <Legend />
      <LogNumbers view={view} />
    </section>
  )
}
