/** The states of jobs as the page shows them, and links to their lists. */
import type { JobState } from "../../../features/queue/JobQueue.ts"
import { escape, unescape } from "../../../layers/kv/ReservedPrefixes.ts"
import type { QueuedJobView, QueueView } from "../../../server/ui/jobs/Messages.ts"
import { count } from "../overview/Numbers.ts"
import { linkTo } from "../state/Route.ts"

export const states: ReadonlyArray<{ readonly state: JobState; readonly title: string; readonly color: string }> = [
  { state: "waiting", title: "Waiting", color: "" },
  { state: "running", title: "Running", color: "" },
  { state: "delayed", title: "Delayed", color: "" },
  { state: "failed", title: "Failed", color: "fail" },
  { state: "completed", title: "Done", color: "" }
]

/**
 * Returns the number of jobs in a state. Done jobs are labelled "kept", because the store counts
 * only those that it still has, and a bare number would look like a total.
 */
export const countText = (queue: QueueView, state: JobState): string => {
  if (state !== "completed") return count(queue[state])
  return `${queue.completed === 0 ? "none" : count(queue.completed)} kept`
}

export const keepHint =
  "A job that is done disappears, unless it was added with an id or with the option keep, such as “1 hour”."

/**
 * Returns true for a completed job of which the queue has kept only the id, so that the job can't
 * be added again. Jobs of Effect's `PersistedQueue` end this way. (`isCut` means that a payload or
 * result exists, but is too long for the list.)
 */
export const hasOnlyId = ({ isCut, payload, state }: Pick<QueuedJobView, "isCut" | "payload" | "state">): boolean =>
  state === "completed" && payload === null && !isCut

export const linkToQueue = (name: string, state: JobState = "waiting"): string => linkTo("queues", `${state}/${name}`)

export const linkToJob = (queue: string, id: string): string => linkTo("queues", `job/${escape(id)}/${queue}`)

export interface QueueRoute {
  readonly name: string
  readonly state: JobState
  /** The id of a job to look up and show when the page opens. */
  readonly id?: string
}

/** Reads the part of the URL that `linkToQueue` and `linkToJob` write. */
export const parseRoute = (rest: string): QueueRoute => {
  const [, id, name] = /^job\/([^/]+)\/(.+)$/s.exec(rest) ?? []
  if (id !== undefined && name !== undefined) return { name, state: "waiting", id: unescape(id) }
  const at = rest.indexOf("/")
  const state = states.find((one) => one.state === rest.slice(0, at))?.state
  return state === undefined ? { name: rest, state: "waiting" } : { name: rest.slice(at + 1), state }
}
