/**
 * Derives the schemas of `StateMachine.make` from procedures. Logs and snapshots store these forms:
 *
 * ```text
 * request = { _tag: "Withdraw", ...payload }
 * reply   = { _tag: "Withdraw", value } | { _tag: "Withdraw.Failed", error }
 * ```
 *
 * Requests, replies and errors are unions even with one member, and SchemaBinary identifies members
 * by their tags. So adding or reordering procedures or tagged errors changes no existing bytes.
 */
import * as PrimaryKey from "effect/PrimaryKey"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaGetter from "effect/SchemaGetter"
import { propertiesOf } from "../../support/Properties.ts"
import { allParts } from "../machine/encoding/SchemaLayout.ts"
import * as FilledFields from "../machine/keys/FilledFields.ts"

/**
 * A result of `Rpc.make` whose payload has fields or is absent, and whose schemas need no service.
 *
 * @category models
 * @since 0.5.0
 */
export interface Procedure extends Rpc.Any {
  readonly payloadSchema: Schema.Codec<object | void, unknown>
  readonly successSchema: Schema.Codec<unknown, unknown>
  readonly errorSchema: Schema.Codec<unknown, unknown>
}

/**
 * A call as a value, for timers, conversions and simulations: the tag and the payload's fields.
 *
 * @category models
 * @since 0.5.0
 */
export type Request<P extends Procedure> = P extends unknown
  ? { readonly _tag: P["_tag"] } & (P["payloadSchema"]["Type"] extends object ? P["payloadSchema"]["Type"] : unknown)
  : never

/**
 * The stored outcome of a call, which the invariants of a simulation get as `result`.
 *
 * @category models
 * @since 0.5.0
 */
export type Reply<P extends Procedure> = P extends unknown ?
    | { readonly _tag: P["_tag"]; readonly value: P["successSchema"]["Type"] }
    | { readonly _tag: `${P["_tag"]}.Failed`; readonly error: P["errorSchema"]["Encoded"] }
  : never

export type AnyRequest = Request<Procedure>
export type AnyReply = Reply<Procedure>

export const failedTag = ({ _tag }: Procedure): `${string}.Failed` => `${_tag}.Failed`

/**
 * Returns true if the procedure has the option `primaryKey`. `Rpc.make` then turns its payload into
 * a class, which this recognizes by its identifier. A program's own class doesn't count.
 */
export const hasKey = ({ payloadSchema }: Procedure): boolean => {
  const { identifier, prototype } = propertiesOf(payloadSchema)
  return PrimaryKey.isPrimaryKey(prototype) && String(identifier).startsWith("effect/rpc/Rpc/")
}

/**
 * With the option `primaryKey`, `Rpc.make` turns the payload's struct into a class. This function
 * turns it back into a struct. Otherwise adding a key would look like a change of the schema.
 */
export const plain = (procedure: Procedure): Procedure => {
  if (!hasKey(procedure)) return procedure
  const payload = (procedure.payloadSchema as Schema.Struct<{}>).mapFields((all) => all, { unsafePreserveChecks: true })
  return (procedure as unknown as Rpc.Rpc<string>).setPayload(payload)
}

export const isStruct = (schema: Schema.Top): schema is Schema.Struct<{}> =>
  schema.ast._tag === "Objects" && schema.ast.encoding === undefined && "mapFields" in schema

export const requestOf = ({ _tag, payloadSchema }: Procedure): Schema.Codec<AnyRequest, unknown> =>
  isStruct(payloadSchema)
    ? payloadSchema.mapFields((fields) => ({ _tag: Schema.tag(_tag), ...fields }), { unsafePreserveChecks: true })
    : Schema.TaggedStruct(_tag, {})

const repliesOf = (procedure: Procedure): ReadonlyArray<Schema.Codec<AnyReply, unknown>> => {
  const { _tag, errorSchema, successSchema } = procedure
  // Wrap a single literal in a union. SchemaBinary would otherwise treat it as a part of the
  // reply's tag, and a later release could add no second literal.
  const value = successSchema.ast._tag === "Literal" ? Schema.Union([successSchema]) : successSchema
  const success = Schema.TaggedStruct(_tag, { value })
  if (errorSchema.ast._tag === "Never") return [success]
  // Keep the error in its encoded form, so that decoding a reply builds no `Error` with a stack.
  const error = Schema.Union([Schema.toEncoded(errorSchema)])
  return [success, Schema.TaggedStruct(failedTag(procedure), { error })]
}

export const requests = (all: ReadonlyArray<Procedure>): Schema.Codec<AnyRequest, unknown> =>
  Schema.Union(all.map(requestOf))

export const replies = (all: ReadonlyArray<Procedure>): Schema.Codec<AnyReply, unknown> =>
  Schema.Union(all.flatMap(repliesOf))

/**
 * Makes an RPC client send a command's payload as `[version, payload]`. Otherwise a call from an
 * RPC client, such as a browser, wouldn't state the machine's version, and a server would take an
 * old command without converting it. The version isn't a field of the payload, because an old
 * server would ignore an unknown field, whereas it refuses a pair.
 */
const paired = (payloadSchema: Procedure["payloadSchema"], version: number): Procedure["payloadSchema"] =>
  Schema.Tuple([Schema.Literal(version), payloadSchema]).pipe(
    Schema.decodeTo(Schema.toType(payloadSchema), {
      decode: SchemaGetter.transform(([, payload]) => payload),
      encode: SchemaGetter.transform((payload) => [version, payload] as const)
    })
  )

/**
 * Returns a command's procedure as it travels over RPC. `RpcClient` fills in defaults, which can
 * differ in each call, such as a generated id. A repeated call would then look like another payload
 * under the same idempotency key. So a payload with a key and such a default also lists the fields
 * that were filled in (`FilledFields.ts`). An old server ignores that list. Other payloads have no
 * list, because Effect's option `fingerprintPayloads` refuses a peer with another layout.
 */
export const marked = (procedure: Procedure, version: number | undefined): Procedure => {
  const { payloadSchema } = plain(procedure)
  const withPayload = (schema: Procedure["payloadSchema"]): Procedure =>
    (procedure as unknown as Rpc.Rpc<string>).setPayload(schema)
  if (!hasKey(procedure) || !isStruct(payloadSchema) || !allParts(payloadSchema.ast).some(FilledFields.isGenerated)) {
    return version === undefined ? procedure : withPayload(paired(payloadSchema, version))
  }
  const list = { [FilledFields.listName]: Schema.optionalKey(Schema.Array(Schema.String)) }
  // This struct leaves out the checks of the whole payload, because they might count the list of
  // filled fields as a field. They still run in `make`, and again in the server's own client.
  const listing = Schema.Struct({ ...payloadSchema.fields, ...list })
  const make = (given: object): object => {
    const made = payloadSchema.make(given)
    const filled = FilledFields.find(payloadSchema.ast, given, made)
    return filled.length === 0 ? made : { ...made, [FilledFields.listName]: filled }
  }
  const sent = version === undefined ? listing : paired(listing, version)
  return withPayload(Object.defineProperty(sent, "make", { value: make, enumerable: true }))
}

/**
 * Returns the error message for a payload check, such as `isMaxProperties`, that also counts the
 * field `_tag` that Titan adds. Servers can't just hide `_tag` from checks, because they would then
 * apply a log differently than earlier releases.
 */
export const countedTag = (tag: string): string =>
  `a check of the payload of ${tag} would also count the field _tag, which the log adds; `
  + "replace it with a Schema.makeFilter that names the fields"

const keyChecksIn = (check: SchemaAST.Check<object>): ReadonlyArray<SchemaAST.Filter<object>> => {
  if (check._tag === "FilterGroup") return check.checks.flatMap(keyChecksIn)
  return /^effect\/schema\/is(\w+Properties|PropertyNames)$/.test(
      String(propertiesOf(check.annotations?.representation).id)
    )
    ? [check]
    : []
}

/**
 * Returns true if a check such as `isMaxProperties` would refuse every valid payload once Titan
 * adds the field `_tag`.
 */
const refusesAll = ({ ast, fields }: Schema.Struct<{}>): boolean => {
  const checks = ast.checks?.flatMap(keyChecksIn) ?? []
  const passes = (keys: ReadonlyArray<string>): boolean =>
    checks.every((check) => check.run(Object.fromEntries(keys.map((key) => [key, true])), ast, {}) === undefined)
  const valid = [[], ...Object.keys(fields).map((_, i, names) => names.slice(i))].filter(passes)
  return valid.length > 0 && !valid.some((keys) => passes([...keys, "_tag"]))
}

const clientMembers = new Set(["events", "position", "watch", "withPosition"])

const problemOf = (procedure: Procedure, all: ReadonlyArray<Procedure>): string | undefined => {
  const { _tag, payloadSchema, successSchema } = procedure
  if (all.filter((other) => other._tag === _tag).length > 1) return `two procedures are named ${_tag}; rename one`
  if (clientMembers.has(_tag) || _tag.endsWith(".Failed")) return `the name ${_tag} is reserved; choose another one`
  if (RpcSchema.isStreamSchema(successSchema)) return `${_tag} is a stream; make it a plain query, and watch it`
  if (Reflect.get(procedure, "middlewares").size > 0) {
    return `${_tag} has middleware, which the machine's client would skip; add it to the machine's protocol, or use roles`
  }
  if (payloadSchema.ast._tag === "Void") return undefined
  if (isStruct(payloadSchema) && refusesAll(payloadSchema)) return countedTag(_tag)
  return isStruct(payloadSchema) && !("_tag" in payloadSchema.fields)
    ? undefined
    : `the payload of ${_tag} must be plain fields without _tag, such as payload: { order: Order }`
}

/** Returns the reason why no machine can have these procedures, if there is one. */
export const problem = (commands: ReadonlyArray<Procedure>, queries: ReadonlyArray<Procedure>): string | undefined => {
  if (![commands, queries].every((list) => Array.isArray(list) && list.length > 0 && list.every(Rpc.isRpc))) {
    return "commands and queries must each list at least one result of Rpc.make"
  }
  const all = [...commands, ...queries].map(plain)
  return all.map((procedure) => problemOf(procedure, all)).find((found) => found !== undefined)
}
