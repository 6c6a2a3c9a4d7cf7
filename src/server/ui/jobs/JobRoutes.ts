/** The routes of the pages "Scheduled jobs" and "Queues". */
import type * as Effect from "effect/Effect"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import type * as Scope from "effect/Scope"
import { requestPath } from "../../../layers/http/RequestUrl.ts"
import type { KeyValueClient } from "../../../layers/kv/KeyValueClient.ts"
import type { Role } from "../../../services/RaftNode.ts"
import type { Answer, Request } from "../../api/Responses.ts"
import * as CronRoutes from "./CronRoutes.ts"
import * as JobActivity from "./JobActivity.ts"
import * as NewJobs from "./NewJobs.ts"
import * as Queued from "./QueueRoutes.ts"

type Handler = Effect.Effect<Answer, never, KeyValueClient | HttpServerRequest.HttpServerRequest | Scope.Scope>

export interface Route {
  /** The role that the request needs. */
  readonly role: Role
  readonly handler: Handler
}

const reads: ReadonlyMap<string, Handler> = new Map([
  ["/ui/jobs", CronRoutes.list],
  ["/ui/jobs/runs", CronRoutes.runs],
  ["/ui/queues", Queued.list],
  ["/ui/queues/jobs", Queued.jobs],
  ["/ui/queues/job", Queued.job],
  ["/ui/queues/schedules", Queued.schedules],
  ["/ui/queues/activity", JobActivity.get]
])

const changes: ReadonlyMap<string, Handler> = new Map([
  ["/ui/jobs/run", CronRoutes.change("run")],
  ["/ui/jobs/pause", CronRoutes.change("pause")],
  ["/ui/jobs/resume", CronRoutes.change("resume")],
  ["/ui/jobs/delete", CronRoutes.change("delete")],
  ["/ui/queues/add", NewJobs.add],
  ["/ui/queues/retry", Queued.changeJob("retry")],
  ["/ui/queues/restart", Queued.changeJob("restart")],
  ["/ui/queues/remove", Queued.changeJob("remove")],
  ["/ui/queues/pause", Queued.changeQueue("pause")],
  ["/ui/queues/resume", Queued.changeQueue("resume")],
  ["/ui/queues/drain", Queued.removeJobs("drain")],
  ["/ui/queues/delete", Queued.removeJobs("delete")],
  ["/ui/queues/retry-failed", Queued.retryFailed],
  ["/ui/queues/retry-delayed", Queued.changeAll("retry", "delayed")],
  ["/ui/queues/remove-failed", Queued.changeAll("remove", "failed")]
])

/** The methods and paths of all these routes. */
export const all: ReadonlyArray<string> = [
  ...[...reads.keys()].map((path) => `GET ${path}`),
  ...[...changes.keys()].map((path) => `POST ${path}`)
]

/** Returns the route of a request, or `undefined` if it is not one of these. */
export const find = (request: Request): Route | undefined => {
  const isChange = request.method === "POST"
  if (!isChange && request.method !== "GET") return undefined
  const handler = (isChange ? changes : reads).get(requestPath(request))
  return handler === undefined ? undefined : { role: isChange ? "write" : "read", handler }
}
