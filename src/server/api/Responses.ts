/** Responses that several routes share. */
import * as Effect from "effect/Effect"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import type * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as Schema from "effect/Schema"
import * as RequestBody from "../../layers/http/RequestBody.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import type * as ErrorTable from "../../services/errors/ErrorTable.ts"
import { Forbidden } from "../../services/errors/RaftErrors.ts"
import { missingRoleText } from "../../services/errors/Refusal.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import * as Api from "./Errors.ts"
import { describeSchemaError } from "./SchemaProblem.ts"

/** Finds the base URL of a server, for redirects and status. */
export interface Urls {
  readonly urlOf: UrlOf
}

export type Request = HttpServerRequest.HttpServerRequest
export type Answer = HttpServerResponse.HttpServerResponse

/** Returns true for requests that change nothing, so that their outcome is never unknown. */
export const isRead = ({ method }: Pick<Request, "method">): boolean => method === "GET" || method === "HEAD"

/** Returns advice for a client of libSQL whose URL has a wrong path, or else "". */
export const libsqlHint = ({ url }: Request): string =>
  /^(?!\/v1\/sql\/[^/]+\/v[23]\/).*\/v[23]\/(?:pipeline|cursor)$/.test(url)
    ? ". For libSQL, the URL must end with /v1/sql/NAME/"
    : ""

/** Returns the response to a request whose token lacks a role. */
export const forbiddenAnswer = (request: Request, { needed, part }: Forbidden): Answer =>
  ErrorResponse.json({
    _tag: "Forbidden",
    role: needed,
    part,
    outcome: ErrorResponse.refusedOutcome(request),
    message: missingRoleText({ needed, part }) + libsqlHint(request)
  })

type Answered = HttpServerRespondable.Respondable | Forbidden

const isAnswered = <E>(error: E): error is E & Answered =>
  error instanceof Forbidden || HttpServerRespondable.isRespondable(error)

/**
 * Turns the errors of the node and of the store into their responses. The errors of this API
 * (`Errors.ts`) remain failures, because `Api.ts` declares them for each route.
 */
export const answerErrors =
  ({ urlOf }: Urls, request: Request) =>
  <A, E, R>(
    handled: Effect.Effect<A, E, R>
  ): Effect.Effect<A | Answer, Exclude<E, Answered>, R> =>
    Effect.catchIf(
      handled,
      isAnswered<E>,
      (error: Answered) =>
        error instanceof Forbidden
          ? Effect.succeed(forbiddenAnswer(request, error))
          : ErrorResponse.responseTo(request, urlOf, error)
    ) as Effect.Effect<A | Answer, Exclude<E, Answered>, R>

/**
 * Builds the response for an error of `Errors.ts` by hand. Use it outside a route's handler, or to
 * add `headers`. Otherwise a handler can just fail with the error.
 */
export const errorAnswer = (
  error: Error & { readonly _tag: ErrorTable.Tag },
  headers?: Readonly<Record<string, string>>
): Answer =>
  // An error's `message` is not enumerable, so the spread alone would drop it.
  ErrorResponse.json(error.message === "" ? { ...error } : { ...error, message: error.message }, headers)

/**
 * Reads and discards the body of a request that needs none. Fails with `BadRequest` if the body is
 * too long. Call this before executing the request, so that a request whose body breaks off has no
 * effect.
 */
export const discardBody = (request: Request): Effect.Effect<void, Api.BadRequest> =>
  Effect.flatMap(
    RequestBody.unread(request),
    (problem) => problem === undefined ? Effect.void : Effect.fail(new Api.BadRequest({ message: problem }))
  )

/**
 * Converts a Schema error into a `BadRequest` whose message begins with the name of the parameter.
 */
export const badRequest = (error: Schema.SchemaError): Api.BadRequest =>
  new Api.BadRequest({ message: describeSchemaError(error) })
