/**
 * The parameters and answers of the routes for scheduled jobs and queues. Names are parameters and
 * no parts of a path, because browsers resolve a path such as `/ui/jobs/../run`.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Schema from "effect/Schema"
import { describeSchemaError } from "../../api/SchemaProblem.ts"
import { JobNotFound, JobRunning, QueueBusy } from "../../effect/queue/JobErrors.ts"
import * as RequestBody from "../../http/RequestBody.ts"
import { KeyValueClient } from "../../kv/Client.ts"

/** There is no job or no queue with this name. */
export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {
  message: Schema.String,
  outcome: Schema.tag("not-applied")
}) {}

/** The parameters of the request are not valid. */
export class BadRequest extends Schema.TaggedError<BadRequest>()("BadRequest", {
  message: Schema.String,
  outcome: Schema.tag("not-applied")
}) {}

const decode = <S extends Schema.Codec<unknown, unknown>>(
  schema: S,
  given: unknown
): Effect.Effect<S["Type"], BadRequest> =>
  Effect.mapError(
    Schema.decodeUnknownEffect(schema)(given),
    (error) => new BadRequest({ message: describeSchemaError(error) })
  )

/** Returns the parameters in the URL of the request. */
export const query = <S extends Schema.Codec<unknown, unknown>>(schema: S) =>
  Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ url }) => {
    const at = url.indexOf("?")
    return decode(schema, Object.fromEntries(new URLSearchParams(at === -1 ? "" : url.slice(at))))
  })

/** Returns the JSON in the body of the request. */
export const body = <S extends Schema.Codec<unknown, unknown>>(schema: S, bytesMax?: number) =>
  Effect.gen(function*() {
    const found = yield* RequestBody.json(yield* HttpServerRequest.HttpServerRequest, bytesMax)
    if (found === "NoLength") return yield* new BadRequest({ message: RequestBody.noLength })
    return "problem" in found
      ? yield* new BadRequest({ message: found.problem })
      : yield* decode(schema, found.value)
  })

const statusOf = (error: unknown): Effect.Effect<number> => {
  if (error instanceof BadRequest) return Effect.succeed(400)
  if (error instanceof NotFound || error instanceof JobNotFound) return Effect.succeed(404)
  if (error instanceof JobRunning || error instanceof QueueBusy) return Effect.succeed(409)
  const other = HttpServerResponse.empty({ status: 500 })
  return Effect.map(HttpServerRespondable.toResponseOrElse(error, other), ({ status }) => status)
}

/** Answers with JSON. Errors have a tag, a message for the user and the outcome of a change. */
export const answer = <E extends { readonly _tag: string; readonly message: string }, R>(
  handled: Effect.Effect<object, E, R>
): Effect.Effect<HttpServerResponse.HttpServerResponse, never, R> =>
  Effect.matchEffect(handled, {
    onSuccess: (value) =>
      Effect.succeed(HttpServerResponse.jsonUnsafe(value, { headers: { "cache-control": "no-store" } })),
    onFailure: (error) =>
      Effect.map(statusOf(error), (status) => {
        const { _tag, message } = error
        const outcome = "outcome" in error ? { outcome: error.outcome } : {}
        return HttpServerResponse.jsonUnsafe({ _tag, message, ...outcome }, {
          status,
          headers: { "cache-control": "no-store" }
        })
      })
  })

/**
 * Answers a page that asks again and again. As long as the store has not changed since `since`, the
 * answer says only that. `validUntil` returns the time at which the answer changes by itself.
 */
export const live = <A extends object, E, R>(
  since: string | undefined,
  read: Effect.Effect<A, E, R>,
  validUntil: (found: A, nowMs: number) => number = () => Infinity
) =>
  Effect.gen(function*() {
    const store = yield* KeyValueClient
    const { revision } = yield* store.describe
    const [known, until] = (since ?? "").split("-")
    const timeMs = yield* Clock.currentTimeMillis
    if (known === String(revision) && timeMs < Number(until)) return { isUnchanged: true }
    const found = yield* read
    return { ...found, tag: `${revision}-${validUntil(found, timeMs)}`, timeMs }
  })
