/**
 * The parameters and answers of the routes for scheduled jobs and queues. The name of a job or a
 * queue is passed as a parameter and not in the path. With a name such as `..`, a browser would
 * shorten the path `/ui/jobs/../run` to `/ui/run`.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Schema from "effect/Schema"
import * as RequestBody from "../../../layers/http/RequestBody.ts"
import { KeyValueClient } from "../../../layers/kv/KeyValueClient.ts"
import { statusOf } from "../../../services/errors/ErrorResponse.ts"
import { BadRequest } from "../../api/Errors.ts"
import { describeSchemaError } from "../../api/SchemaProblem.ts"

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

const previewMax = 200

/** Returns the start of a long text. */
export const preview = (text: string): string =>
  text.length > previewMax ? `${text.slice(0, previewMax).replace(/\p{Cs}$/u, "")}…` : text

const headers = { "cache-control": "no-store" }

/** Returns true if the caller's token has no right for a part of the data that a request needs. */
const isBeyondRights = (error: { readonly _tag: string }): boolean =>
  error._tag === "Unauthorized" && "part" in error && error.part !== undefined

/**
 * Runs `handled` and answers with its result as JSON. An error's JSON has its `_tag`, a message for
 * the user and, if the error has one, the `outcome` that says whether a change took effect.
 */
export const answer = <E extends Error & { readonly _tag: string }, R>(
  handled: Effect.Effect<object, E, R>
): Effect.Effect<HttpServerResponse.HttpServerResponse, never, R> =>
  Effect.match(handled, {
    onSuccess: (value) => HttpServerResponse.jsonUnsafe(value, { headers }),
    onFailure: (error) => {
      const [_tag, status] = isBeyondRights(error)
        ? ["Forbidden", 403] as const
        : [error._tag, statusOf(error)] as const
      const outcome = "outcome" in error ? { outcome: error.outcome } : {}
      return HttpServerResponse.jsonUnsafe({ _tag, message: error.message, ...outcome }, { status, headers })
    }
  })

/**
 * Answers a dashboard page that polls for changes. Each answer has a `tag`, which the page sends
 * back as `since`. If the store has not changed in between, the answer is just `isUnchanged`.
 * `validUntil` returns the time at which an answer becomes outdated even without a change in the
 * store.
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
