/**
 * The JSON requests of libSQL's protocol Hrana, versions 2 and 3. Clients may send further fields,
 * which are ignored.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import { describeSchemaError } from "../api/SchemaProblem.ts"
import { type LibsqlError, problem } from "./Errors.ts"
import { conditionDepthMax } from "./Limits.ts"

const maybe = <S extends Schema.Top>(schema: S) => Schema.optionalKey(Schema.NullOr(schema))

const typed = <const T extends string, F extends Schema.Struct.Fields>(type: T, fields: F) =>
  Schema.Struct({ type: Schema.Literal(type), ...fields })

const pieceLength = 64 << 10

/**
 * Returns true if a text is base64. Checks it piece by piece, because one regular expression over a
 * long text would block the event loop and delay heartbeats.
 */
const isBase64 = (text: string): boolean => {
  let at = 0
  for (; at + pieceLength + 2 < text.length; at += pieceLength) {
    const piece = text.slice(at, at + pieceLength)
    if (piece.endsWith("=") || Buffer.from(piece, "base64").toString("base64") !== piece) return false
  }
  return /^[A-Za-z\d+/]*={0,2}$/.test(text.slice(at))
}

const Value = Schema.Union([
  typed("null", {}),
  typed("integer", { value: Schema.String.check(Schema.isPattern(/^-?\d{1,19}$/)) }),
  // @effect-diagnostics-next-line schemaNumber:off
  typed("float", { value: Schema.Number }),
  typed("text", { value: Schema.String }),
  typed("blob", { base64: maybe(Schema.String.check(Schema.makeFilter(isBase64, { expected: "base64" }))) })
])
export type Value = typeof Value.Type

const text = { sql: maybe(Schema.String), sql_id: maybe(Schema.Int) }

const Stmt = Schema.Struct({
  ...text,
  args: maybe(Schema.Array(Value)),
  named_args: maybe(Schema.Array(Schema.Struct({ name: Schema.String, value: Value }))),
  want_rows: maybe(Schema.Boolean)
})
export type Stmt = typeof Stmt.Type

export type Condition =
  | { readonly type: "ok" | "error"; readonly step: number }
  | { readonly type: "not"; readonly cond: Condition }
  | { readonly type: "and" | "or"; readonly conds: ReadonlyArray<Condition> }
  | { readonly type: "is_autocommit" }

const conditionOf = (depth: number): Schema.Codec<Condition> => {
  const simple = [typed("ok", { step: Schema.Int }), typed("error", { step: Schema.Int }), typed("is_autocommit", {})]
  if (depth === 0) return Schema.Union(simple)
  const cond = conditionOf(depth - 1)
  const conds = Schema.Array(cond)
  return Schema.Union([...simple, typed("not", { cond }), typed("and", { conds }), typed("or", { conds })])
}

const Step = Schema.Struct({ condition: maybe(conditionOf(conditionDepthMax)), stmt: Stmt })
export type Step = typeof Step.Type

const batch = Schema.Struct({ steps: Schema.Array(Schema.Unknown) })

const Head = Schema.Union([
  typed("execute", { stmt: Stmt }),
  typed("batch", { batch }),
  typed("sequence", text),
  typed("describe", text),
  typed("store_sql", { sql_id: Schema.Int, sql: Schema.String }),
  typed("close_sql", { sql_id: Schema.Int }),
  typed("get_autocommit", {}),
  typed("close", {})
])

export type Request =
  | Exclude<typeof Head.Type, { readonly type: "batch" }>
  | { readonly type: "batch"; readonly steps: ReadonlyArray<Step> }

const baton = maybe(Schema.String)
export const Pipeline = Schema.Struct({ baton, requests: Schema.Array(Schema.Unknown) })
export const Cursor = Schema.Struct({ baton, batch })

export const decode = <A>(schema: Schema.Codec<A>, json: unknown, place: string): Effect.Effect<A, LibsqlError> =>
  Effect.mapError(
    Schema.decodeUnknownEffect(schema)(json),
    (error) => problem("PROTOCOL_ERROR", `not applied: ${place}: ${describeSchemaError(error)}`)
  )

/**
 * Decodes a list, and yields now and then, because thousands of items at once would delay the
 * leader's heartbeats.
 */
const decodeEach = <A>(schema: Schema.Codec<A>, items: ReadonlyArray<unknown>, place: string) =>
  Effect.forEach(
    items,
    (item, i) => Effect.tap(decode(schema, item, `${place} ${i}`), i % 200 === 199 ? Effect.yieldNow : Effect.void)
  )

export const decodeAll = (requests: ReadonlyArray<unknown>): Effect.Effect<Array<Request>, LibsqlError> =>
  Effect.flatMap(
    decodeEach(Head, requests, "request"),
    Effect.forEach((head): Effect.Effect<Request, LibsqlError> =>
      head.type === "batch"
        ? Effect.map(decodeEach(Step, head.batch.steps, "step"), (steps) => ({ type: "batch", steps }))
        : Effect.succeed(head)
    )
  )
