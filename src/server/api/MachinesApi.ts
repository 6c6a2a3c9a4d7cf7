/**
 * Declares the routes that describe and call procedures. A procedure is a command or a query of a
 * state machine that a program has defined with `Machine.make`.
 */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Schema from "effect/Schema"
import { roles } from "../../services/errors/RaftErrors.ts"
import * as Errors from "./Errors.ts"
import { mode, session } from "./Parameters.ts"
import { writes } from "./store/KeysApi.ts"

export const machinesPath = "/v1/machines"

/**
 * This response header marks an error that the procedure itself declares. Clients need it because
 * such an error may have the same tag and status as one of Titan's errors.
 */
export const failureHeader = "titan-failure"

/** The HTTP status of a procedure's declared error, unless its schema sets `httpApiStatus`. */
export const failureStatus = 422

const running = { name: Schema.String, version: Schema.Int.annotate({ description: "The running version." }) }

export const MachineList = Schema.Struct({
  machines: Schema.Array(
    Schema.Struct({ ...running, commands: Schema.Array(Schema.String), queries: Schema.Array(Schema.String) })
  )
})

const JsonSchema = Schema.Record(Schema.String, Schema.Unknown).annotate({ description: "JSON Schema 2020-12." })

export const ProcedureDescription = Schema.Struct({
  name: Schema.String,
  kind: Schema.Literals(["command", "query"]),
  role: Schema.Literals(roles),
  hasKey: Schema.Boolean.annotate({ description: "True if the payload contains an idempotency key." }),
  payload: Schema.NullOr(JsonSchema),
  success: JsonSchema,
  error: Schema.NullOr(JsonSchema)
})
export type ProcedureDescription = typeof ProcedureDescription.Type

export const MachineDescription = Schema.Struct({ ...running, procedures: Schema.Array(ProcedureDescription) })

const Failure = Schema.Unknown.annotate({
  httpApiStatus: failureStatus,
  description: `The procedure's own error, with the header ${failureHeader}: typed. Its httpApiStatus replaces 422. `
    + "Without that header, Malformed with the reason KeyReused."
})

export const machines = HttpApiGroup.make("machines").add(
  HttpApiEndpoint.get("list", machinesPath, { success: MachineList }).annotate(
    OpenApi.Description,
    "The machines of Machine.make that the token may read."
  ),
  HttpApiEndpoint.get("describe", `${machinesPath}/:name`, {
    params: { name: Schema.String },
    success: MachineDescription,
    error: [Errors.Forbidden, Errors.NotFound]
  }).annotate(OpenApi.Description, "The procedures of the running version, with the JSON that each takes and gives."),
  HttpApiEndpoint.delete("drop", `${machinesPath}/:name`, {
    params: { name: Schema.String },
    success: Schema.Struct({ revision: Schema.Int.annotate({ description: "The revision of the drop." }) }),
    error: writes
  }).annotate(OpenApi.Description, "Deletes a machine with its data, for good. Safe to repeat. Needs the role admin."),
  HttpApiEndpoint.post("call", `${machinesPath}/:name/:procedure`, {
    params: { name: Schema.String, procedure: Schema.String },
    query: mode,
    headers: session,
    payload: Schema.Record(Schema.String, Schema.Unknown),
    success: Schema.Unknown,
    error: [
      ...writes,
      Errors.Behind,
      Errors.LengthRequired,
      Errors.Malformed,
      Errors.NotFound,
      Errors.ReadUnconfirmed,
      Failure
    ]
  }).annotate(OpenApi.Description, "Calls a command or a query, and returns its result. A query needs the role read.")
).middleware(Errors.NamesParameter)
