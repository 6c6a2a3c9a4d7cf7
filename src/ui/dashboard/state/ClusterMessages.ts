/** Adds the messages of a server to what the page knows about the cluster. */
import type { ClusterEvent, ClusterView, Limits } from "../../../server/ui/Protocol.ts"
import type { Role } from "../../../services/RaftNode.ts"
import type { RequestFailed, ServerSentEvent } from "./Requests.ts"

export interface Cluster {
  readonly view: ClusterView | undefined
  /** The events of the last 15 minutes, oldest first. */
  readonly events: ReadonlyArray<ClusterEvent>
  /** Why the page is not connected, or `undefined` while it is. */
  readonly problem: RequestFailed | undefined
  /** The token's role. `undefined` if the servers need no token, or haven't sent the role yet. */
  readonly role: Role | undefined
  /** The parts of the data to which the token is limited, if it is. */
  readonly limits: Limits | undefined
}

export const nothing: Cluster = { view: undefined, events: [], problem: undefined, role: undefined, limits: undefined }

const historyMs = 15 * 60_000

/**
 * Adds events, and drops those older than 15 minutes. The age is measured by the clock of the
 * server that sends the view, because other clocks may be wrong.
 */
const merge = ({ events, view }: Cluster, more: ReadonlyArray<ClusterEvent>): ReadonlyArray<ClusterEvent> => {
  const all = new Map([...events, ...more].map((event) => [event.id, event]))
  const sinceMs = (view?.timeMs ?? 0) - historyMs
  return [...all.values()].filter(({ timeMs }) => timeMs >= sinceMs).toSorted((a, b) => a.timeMs - b.timeMs)
}

export const receive = (before: Cluster, { data, event }: ServerSentEvent): Cluster => {
  const parsed = JSON.parse(data)
  switch (event) {
    case "access": {
      // `access` has the token's rights. It arrives again whenever the page reconnects, which it
      // does regularly. Keep the same `limits` object unless the rights have changed, so that the
      // components that use it keep their state.
      const isSame = JSON.stringify(parsed.limits) === JSON.stringify(before.limits)
      return isSame ? { ...before, role: parsed.role } : { ...before, role: parsed.role, limits: parsed.limits }
    }
    case "view":
      return { ...before, view: parsed, problem: undefined }
    case "timeline":
      // Replace all events, because the servers may have restarted with other data since the last
      // connection.
      return { ...before, events: merge({ ...before, events: [] }, parsed) }
    case "events":
      return { ...before, events: merge(before, parsed) }
    default:
      return before
  }
}
