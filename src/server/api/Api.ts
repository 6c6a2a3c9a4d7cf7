/**
 * Declares the HTTP API: the content of `/openapi.json`, and the schemas that decode requests.
 * `KeyValueHttp.ts` implements it.
 */
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Schema from "effect/Schema"
import { changesMax } from "../../domain/ConfigurationChanges.ts"
import { isNodeId, nodeIdRule } from "../../domain/NodeId.ts"
import { serverUrlProblem } from "../../layers/http/RequestUrl.ts"
import { ServerEvent } from "../../services/status/ServerEvent.ts"
import { Member, ServerStatus, version } from "../../services/status/ServerStatus.ts"
import { SnapshotReport } from "../../services/status/SnapshotReport.ts"
import {
  BadRequest,
  ChangeRefused,
  Forbidden,
  LengthRequired,
  NamesParameter,
  NoLeader,
  NotAlive,
  NotLeader,
  NotReady,
  OutcomeUnknown,
  Overloaded,
  ReadUnconfirmed,
  SnapshotFailed,
  Stopped
} from "./Errors.ts"
import { machines } from "./MachinesApi.ts"
import { text } from "./Parameters.ts"
import { sql } from "./sql/SqlApi.ts"
import { bytes, described, keys } from "./store/KeysApi.ts"
import { store } from "./store/StoreApi.ts"

export * from "./Errors.ts"

const serverId = text((value) => isNodeId(value) ? undefined : `must have ${nodeIdRule}`)
  .annotate({ description: "A server's id, such as n4." })
const serverUrl = text(serverUrlProblem).annotate({
  description: "The address at which other servers and clients reach it, such as http://127.0.0.1:7104."
})
const becomes = Schema.optionalKey(
  Schema.Literals(["voter", "learner"]).annotate({
    message: "must be voter or learner",
    description:
      "voter (default): votes as soon as it has caught up. learner: gets the log, but never counts toward a majority."
  })
)

export const NewMember = Schema.Struct({ id: serverId, url: serverUrl, becomes })

/** A list of changes that are made together. */
export const Changes = Schema.Struct({
  changes: Schema.NonEmptyArray(Schema.Union([
    Schema.Struct({ change: Schema.Literal("add"), ...NewMember.fields }),
    Schema.Struct({ change: Schema.Literals(["promote", "demote", "remove"]), id: serverId })
  ])).check(Schema.isMaxLength(changesMax))
})

export const Successor = Schema.Struct({ to: Schema.optionalKey(serverId) })

/** The configuration in force on the server that answers. */
export const Members = Schema.Struct({
  clusterId: Schema.String,
  /**
   * The index of the configuration's log entry, or 0 for the first configuration. Once `committed`
   * is true, that entry cannot be rolled back.
   */
  index: Schema.Int,
  committed: Schema.Boolean,
  members: Schema.Array(Member)
})

const faultTolerance = Schema.Struct({
  voters: Schema.Array(Schema.String),
  learners: Schema.Array(Schema.String),
  quorum: Schema.Int.annotate({ description: "Number of voters that must be up for writes to succeed." }),
  mayFail: Schema.Int.annotate({ description: "Number of voters that may fail at the same time." })
})

const Preview = Schema.Struct({
  dryRun: Schema.Literal(true),
  before: faultTolerance,
  after: faultTolerance.annotate({
    description: "Learners that will become voters automatically are counted as voters."
  }),
  joint: Schema.Boolean.annotate({ description: "True if several voters change together, by joint consensus." })
})

const changing = {
  query: {
    "dry-run": Schema.optionalKey(
      Schema.Literals(["true", "false"]).annotate({
        message: "must be true or false",
        description: "true: returns the result of the change, or why it would be refused, and changes nothing."
      })
    )
  },
  success: [Members, Preview],
  error: [
    BadRequest,
    LengthRequired,
    Forbidden,
    ChangeRefused,
    NotLeader,
    NoLeader,
    Overloaded,
    Stopped,
    OutcomeUnknown
  ]
} as const

const cluster = HttpApiGroup.make("cluster").add(
  HttpApiEndpoint.get("members", "/v1/members", { success: Members }).annotateMerge(
    described("The members according to this server. A later change has a higher index.")
  ),
  HttpApiEndpoint.post("add", "/v1/members", { ...changing, payload: NewMember }).annotateMerge(
    described("Adds a server. It joins as a learner, and the response is sent as soon as it has joined.")
  ),
  HttpApiEndpoint.delete("remove", "/v1/members/:id", { ...changing, params: { id: serverId } }),
  HttpApiEndpoint.post("promote", "/v1/members/:id/promote", { ...changing, params: { id: serverId } }).annotateMerge(
    described("Promotes a learner that has caught up to a voter.")
  ),
  HttpApiEndpoint.post("demote", "/v1/members/:id/demote", { ...changing, params: { id: serverId } }).annotateMerge(
    described("Demotes a voter to a learner.")
  ),
  HttpApiEndpoint.post("reconfigure", "/v1/configuration", { ...changing, payload: Changes }).annotateMerge(
    described("Makes several changes together, all or none. Uses joint consensus if more than one voter changes.")
  ),
  HttpApiEndpoint.post("transfer", "/v1/leadership", {
    payload: Successor,
    success: Schema.Struct({
      leader: Schema.NullOr(Schema.Struct({ id: Schema.String, url: Schema.NullOr(Schema.String) })),
      term: Schema.Int
    }),
    error: changing.error
  }).annotateMerge(
    described(
      "Transfers the leadership to the voter `to`, or to the best suited one. `leader` is null if the new leader is not known within a second."
    )
  )
).middleware(NamesParameter)

const disk = ServerStatus.fields.disk.annotate({
  description: "full: the server answers reads, but accepts no more data while it leads."
})

const verbose = {
  verbose: Schema.optionalKey(
    Schema.String.annotate({
      description: "If present, the response is text, with a line and the result for each check."
    })
  )
}

export const snapshotPath = "/v1/snapshot"
export const uploadPath = "/v1/archive/snapshot"

export const UploadedSnapshot = Schema.Struct({ location: Schema.String, index: Schema.Int, sizeBytes: Schema.Int })

const node = HttpApiGroup.make("node").add(
  HttpApiEndpoint.get("status", "/v1/status", { success: ServerStatus }),
  HttpApiEndpoint.get("events", "/v1/events", {
    success: Schema.Struct({ events: Schema.Array(ServerEvent) })
  }).annotate(
    OpenApi.Description,
    "Recent events that this server has recorded since it started, oldest first: elections, leaders, members that ceased to answer, snapshots and changes of members."
  ),
  HttpApiEndpoint.post("snapshot", snapshotPath, {
    success: SnapshotReport,
    error: [BadRequest, Forbidden, SnapshotFailed, Stopped]
  }).annotate(
    OpenApi.Description,
    "Takes a snapshot on this server only, because each server takes its own. Responds once it is on disk."
  ),
  HttpApiEndpoint.get("backup", snapshotPath, {
    query: {
      consistency: Schema.optionalKey(
        Schema.Literals(["follower", "stale"]).annotate({
          message: "must be follower or stale",
          description: "follower (default): includes everything that was written before the request, on any server. " +
            "stale: includes what this server has applied, even if no leader is known."
        })
      )
    },
    success: HttpApiSchema.WithHeaders(bytes, { "titan-snapshot-index": Schema.String }),
    error: [BadRequest, Forbidden, NoLeader, Overloaded, ReadUnconfirmed, SnapshotFailed, Stopped]
  }).annotate(
    OpenApi.Description,
    "A backup of all keys and sessions at one index of this server's log. It is the file that titan snapshot save writes. Its last four bytes " +
      "are a checksum of all others."
  ).middleware(NamesParameter),
  HttpApiEndpoint.post("upload", uploadPath, {
    success: UploadedSnapshot,
    error: [BadRequest, Forbidden, NoLeader, Overloaded, ReadUnconfirmed, SnapshotFailed, Stopped]
  }).annotate(
    OpenApi.Description,
    "Uploads a snapshot with all acknowledged writes to this server's archive. Responds once it is stored."
  ),
  HttpApiEndpoint.get("livez", "/livez", {
    query: verbose,
    success: Schema.Struct({ status: Schema.Literal("ok") }),
    error: NotAlive
  }).annotate(
    OpenApi.Description,
    "503 if only a restart can help this server. The status does not depend on whether there is a leader."
  ),
  HttpApiEndpoint.get("readyz", "/readyz", {
    query: verbose,
    success: Schema.Struct({
      status: Schema.Literal("ok"),
      leader: Schema.NullOr(Schema.String),
      disk,
      store: Schema.optionalKey(Schema.Literal("full")).annotate({
        description: "Present if the store is full: it refuses writes that need more room than is left."
      }),
      stalled: Schema.optionalKey(Schema.String).annotate({
        description:
          "The commands or the query at which the state machine has stalled, and for how long. Absent if it has not stalled."
      })
    }),
    error: NotReady
  }).annotate(
    OpenApi.Description,
    "503, with the reason, if clients should use another server. During a short election the server is ready and leader is null."
  )
)

/**
 * Declares the token as optional on every route, because only the operator knows whether the
 * servers require one.
 */
const withTokens = (spec: Record<string, unknown>): Record<string, unknown> => ({
  ...spec,
  components: { ...Object(spec["components"]), securitySchemes: { token: { type: "http", scheme: "bearer" } } },
  security: [{ token: [] }, {}]
})

/** The routes that work with every state machine. */
export class ServerApi
  extends HttpApi.make("titan").add(machines).add(cluster).add(node).annotateMerge(OpenApi.annotations({
    title: "Titan",
    version,
    description: "A server of a Raft cluster: its status, its members and its backups.",
    transform: withTokens
  }))
{}

export class Api
  extends HttpApi.make("titan").add(keys).add(store).add(sql).add(machines).add(cluster).add(node).annotateMerge(
    OpenApi.annotations({
      title: "Titan",
      version,
      description:
        "A linearizable key-value store, replicated with Raft. Every server answers. Requests that only the leader can handle are redirected to it. " +
        "Servers that were started with --tokens require one for everything except /livez and /readyz: role read for GET except backups, write for keys and sessions, " +
        "admin for the rest. A token that is limited to parts of the data may use keys, transactions, watches, leases, sessions, databases and machines within its rights, " +
        "and read the store's description, the status and the members. Servers may then also answer 401 Unauthenticated or 403 Forbidden. After a redirect the client has to send its token again.",
      transform: withTokens
    })
  )
{}
