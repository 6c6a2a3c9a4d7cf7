/** Decodes the JSON bodies of requests that change something. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as RequestBody from "../../layers/http/RequestBody.ts"
import { exceeds } from "../../services/machine/encoding/Nesting.ts"
import * as Conditions from "./Conditions.ts"
import * as Errors from "./Errors.ts"
import { jsonDepthMax, jsonValuesMax } from "./Limits.ts"
import { badRequest, type Request } from "./Responses.ts"

/**
 * Decodes `value`, and refuses unknown properties. If a misspelled one were ignored, a request
 * could make a change that the property was meant to prevent.
 */
export const decode = <A>(schema: Schema.Codec<A, unknown>, value: unknown): Effect.Effect<A, Errors.BadRequest> =>
  Effect.mapError(Schema.decodeUnknownEffect(schema)(value, { onExcessProperty: "error" }), badRequest)

/** Reads a short body. A missing one counts as `{}`. */
export const read = Effect.fnUntraced(function*<A>(
  request: Request,
  schema: Schema.Codec<A, unknown>
): Effect.fn.Return<A, Errors.BadRequest | Errors.LengthRequired> {
  const parsed = yield* RequestBody.json(request)
  yield* Conditions.refuseAll(request)
  if (parsed === "NoLength") return yield* new Errors.LengthRequired({ message: RequestBody.noLength })
  if ("problem" in parsed) return yield* new Errors.BadRequest({ message: parsed.problem })
  return yield* decode(schema, parsed.value)
})

/**
 * Reads a body that may be large, such as a transaction with its values. `items` names the body's
 * contents in the error for a body that has too many of them.
 */
export const readLong = Effect.fnUntraced(function*<A>(
  request: Request,
  schema: Schema.Codec<A, unknown>,
  limitBytes: number,
  items: string = "operations"
): Effect.fn.Return<A, Errors.BadRequest | Errors.LengthRequired | Errors.TooLarge> {
  const body = yield* Effect.orDie(RequestBody.read(request, limitBytes))
  yield* Conditions.refuseAll(request)
  if (body._tag === "NoLength") return yield* new Errors.LengthRequired({ message: RequestBody.noLength })
  if (body._tag === "TooLong") {
    return yield* new Errors.TooLarge({
      message: `the body of this request has at most ${limitBytes} bytes`,
      limitBytes
    })
  }
  const parsed = RequestBody.parseJson(body.bytes, { hasExactNumbers: true })
  if ("problem" in parsed) return yield* new Errors.BadRequest({ message: parsed.problem })
  if (exceeds(parsed.value, { valuesMax: jsonValuesMax, depthMax: jsonDepthMax })) {
    return yield* new Errors.BadRequest({
      message:
        `body: has too many ${items}, or nests them too deeply; it may have ${jsonValuesMax} JSON values and ${jsonDepthMax} levels`
    })
  }
  return yield* decode(schema, parsed.value)
})
