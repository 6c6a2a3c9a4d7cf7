/** Converts the payloads, results and errors of a procedure from and to JSON. */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import * as LongNumbers from "../../../services/machine/encoding/LongNumbers.ts"
import * as FilledFields from "../../../services/machine/keys/FilledFields.ts"
import { payloadDigitsMax } from "../../../services/machine/Limits.ts"
import { strictCodec } from "../../../services/procedures/PayloadChecks.ts"
import { constructorOf } from "../../../services/procedures/Payloads.ts"
import {
  type AnyReply,
  type AnyRequest,
  isStruct,
  plain,
  type Procedure
} from "../../../services/procedures/Procedures.ts"
import { listed } from "../../../services/text/Wording.ts"
import { nearest } from "../../../support/KnownOptions.ts"
import { propertiesOf } from "../../../support/Properties.ts"
import * as Errors from "../Errors.ts"
import * as JsonBody from "../JsonBody.ts"
import { failureStatus, type ProcedureDescription } from "../MachinesApi.ts"
import { bad } from "../RequestOptions.ts"

type AnySchema = Schema.Codec<unknown, unknown>

export interface Outcome {
  /** 200 for a success, and 400 or above for a declared error. */
  readonly status: number
  readonly json: unknown
}

export interface ProcedureJson {
  readonly decode: (json: unknown) => Effect.Effect<AnyRequest, Errors.BadRequest>
  readonly encode: (reply: AnyReply) => Effect.Effect<Outcome, Schema.SchemaError>
  readonly describe: () => Pick<ProcedureDescription, "error" | "payload" | "success">
}

const shownMax = 100

/** Returns a message such as `shop has no procedure "Stok"; did you mean Stock?`. */
export const lacks = (owner: string, kind: string, given: string, names: ReadonlyArray<string>): string => {
  const shown = given.slice(0, shownMax)
  const meant = nearest(shown, names)
  const advice = meant === undefined
    ? `it has ${listed(names) || "none"}. A new ${kind} works once every server runs the new program. `
      + "If a release has renamed or removed it, a call from before that may have been applied"
    : `did you mean ${meant}?`
  return `${owner} has no ${kind} ${JSON.stringify(shown)}; ${advice}`
}

/**
 * Makes the fields with a constructor default optional, so that JSON may leave them out. The new
 * struct loses the checks that apply to the payload as a whole, but `decoderOf` later passes the
 * payload to its constructor, which runs them.
 */
const withOptionalDefaults = (schema: AnySchema): AnySchema => {
  if (!isStruct(schema)) return schema
  const fields: Record<string, AnySchema> = schema.fields
  const loose = Record.map(fields, (field, name): AnySchema => {
    const inner = withOptionalDefaults(field)
    return field.ast.context?.constructorDefault === undefined || name === "_tag" ? inner : Schema.optionalKey(inner)
  })
  return Object.keys(fields).every((name) => loose[name] === fields[name]) ? schema : Schema.Struct(loose)
}

const jsonSchemaOf = (schema: AnySchema): Record<string, unknown> => {
  const { definitions, schema: root } = Schema.toJsonSchemaDocument(strictCodec(schema), { onExcessProperty: "error" })
  return Object.keys(definitions).length === 0 ? root : { ...root, $defs: definitions }
}

const annotatedStatus = (ast: SchemaAST.AST, error: unknown): unknown => {
  const member = ast._tag === "Union" ? ast.types.find((one) => Schema.is(Schema.make(one))(error)) : undefined
  const all = [SchemaAST.resolve(ast), ast.annotations, ast.context?.annotations]
  return (member && annotatedStatus(member, error)) ?? all.find((one) => one?.httpApiStatus)?.httpApiStatus
}

/**
 * Returns the HTTP status that an error's schema names, if it is from 400 to 599. Clients and the
 * gateway would take a lower one for a success or a redirect.
 */
const statusOf = ({ ast }: AnySchema, error: unknown): number => {
  const status = Number(annotatedStatus(ast, error))
  return status >= 400 && status < 600 ? status : failureStatus
}

/**
 * Matches a run of too many digits. The lookbehind lets a match start only at the first digit of a
 * run, which keeps the search linear.
 */
const longNumber = new RegExp(`(?<!\\d)\\d{${payloadDigitsMax + 1}}`)

/**
 * Refuses long numbers while they are still text, since parsing millions of digits takes seconds.
 */
const numberProblem = (json: object): string | undefined =>
  longNumber.test(JSON.stringify(json)) ? `body: ${LongNumbers.problemOf(payloadDigitsMax)}` : undefined

const decoderOf = (procedure: Procedure, payload: AnySchema | undefined): ProcedureJson["decode"] => {
  const { _tag } = procedure
  const names = Object.keys(propertiesOf(payload).fields ?? {})
  const codec = strictCodec(payload ?? Schema.Struct({}))
  const construct = constructorOf(procedure) ?? Effect.succeed
  const mayStall = LongNumbers.areIn(codec.ast)
  return Effect.fnUntraced(function*(json) {
    if (!Predicate.isObject(json)) return yield* bad(`body: must be a JSON object with the payload of ${_tag}`)
    const unknown = Object.keys(json).find((name) => !names.includes(name))
    if (unknown !== undefined) return yield* bad(lacks(`the payload of ${_tag}`, "field", unknown, names))
    const tooLong = mayStall ? numberProblem(json) : undefined
    if (tooLong !== undefined) return yield* bad(tooLong)
    const decoded = yield* JsonBody.decode(codec, json)
    const made = yield* Effect.mapError(
      construct(propertiesOf(decoded)),
      ({ message }) => new Errors.BadRequest({ message: withoutOutcome(message) })
    )
    return FilledFields.tagged(made, _tag)
  })
}

export const make = (given: Procedure): ProcedureJson => {
  const procedure = plain(given)
  const { errorSchema, payloadSchema, successSchema } = procedure
  const payload = payloadSchema.ast._tag === "Void" ? undefined : withOptionalDefaults(payloadSchema)
  const encodeSuccess = Schema.encodeEffect(Schema.toCodecJson(successSchema))
  const encodeError = Schema.encodeEffect(Schema.toCodecJson(errorSchema))
  // A reply holds the error in its encoded form, which need not be JSON. So the error is decoded
  // before it is converted to JSON.
  const decodeError = Schema.decodeEffect(errorSchema)
  return {
    decode: decoderOf(procedure, payload),
    encode: Effect.fnUntraced(function*(reply) {
      if (!("error" in reply)) return { status: 200, json: yield* encodeSuccess(reply.value) }
      const error = yield* decodeError(reply.error)
      return { status: statusOf(errorSchema, error), json: yield* encodeError(error) }
    }),
    describe: () => ({
      payload: payload === undefined ? null : jsonSchemaOf(payload),
      success: jsonSchemaOf(successSchema),
      error: errorSchema.ast._tag === "Never" ? null : jsonSchemaOf(errorSchema)
    })
  }
}
