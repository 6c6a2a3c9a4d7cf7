/**
 * Declares the route of SQL databases. Every server loads this module, so it imports nothing from
 * `features/sql`.
 */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Schema from "effect/Schema"
import * as Errors from "../Errors.ts"
import { mode, session } from "../Parameters.ts"
import { writes } from "../store/KeysApi.ts"

const ValueJson = Schema.Union([
  Schema.Null,
  Schema.String,
  Schema.Finite,
  Schema.Boolean,
  Schema.Struct({ base64: Schema.String }),
  Schema.Struct({ integer: Schema.String }),
  Schema.Struct({ real: Schema.String })
]).annotate({
  identifier: "SqlValue",
  description:
    "A blob is {base64}. A number beyond 2^53 is {integer} or {real}, with its digits, Infinity or -Infinity as text."
})

const bodyOf = <V extends Schema.Codec<unknown>>(values: V) => {
  const statement = { sql: Schema.String, values: Schema.optionalKey(values) }
  return Schema.Struct({
    sql: Schema.optionalKey(statement.sql),
    values: statement.values,
    statements: Schema.optionalKey(Schema.Array(Schema.Struct(statement)))
  })
}

/**
 * The request body. The statements' `values` are checked in `SqlJson.ts` instead of here, because
 * its error messages explain how to write a valid value.
 */
export const Body = bodyOf(Schema.Unknown)

const result = {
  columns: Schema.Array(Schema.String),
  rows: Schema.Array(Schema.Array(ValueJson)),
  changes: Schema.Int,
  lastInsertRowid: ValueJson
}

export const sql = HttpApiGroup.make("sql").add(
  HttpApiEndpoint.post("execute", "/v1/sql/:name", {
    params: { name: Schema.String },
    query: mode,
    headers: session,
    payload: bodyOf(Schema.Union([Schema.Array(ValueJson), Schema.Record(Schema.String, ValueJson)])),
    success: Schema.Union([
      Schema.Struct({ ...result, revision: Schema.Int }),
      Schema.Struct({ results: Schema.Array(Schema.Struct(result)), revision: Schema.Int })
    ]),
    error: [
      ...writes,
      ...Errors.databaseErrors,
      Errors.Behind,
      Errors.LengthRequired,
      Errors.Malformed,
      Errors.ReadUnconfirmed
    ]
  }).annotate(
    OpenApi.Description,
    "Runs one statement (sql and values), or several as one transaction (statements). One statement that only reads needs only the role read."
  )
).middleware(Errors.NamesParameter)
