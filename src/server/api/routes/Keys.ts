/** The routes of keys and of sessions: `/v1/kv`, `/v1/sessions`. */
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as RequestBody from "../../../layers/http/RequestBody.ts"
import type { Tokens } from "../../../layers/http/Tokens.ts"
import type { KeyAnswer, KeyResult } from "../../../layers/kv/client/StoreAccess.ts"
import * as AccessControl from "../AccessControl.ts"
import * as Api from "../Api.ts"
import * as Conditions from "../Conditions.ts"
import * as RequestOptions from "../RequestOptions.ts"
import { answerErrors, discardBody, errorAnswer, type Request, type Urls } from "../Responses.ts"
import * as ConditionalWrites from "./ConditionalWrites.ts"
import * as Ranges from "./Ranges.ts"

export interface Options extends Urls {
  /** The longest accepted value, in bytes. */
  readonly valueBytesMax: number
  readonly tokens?: Tokens | undefined
}

type Unchanged = Api.RevisionMismatch | Api.BadRequest

const unchanged = (result: KeyResult): Effect.Effect<never, Unchanged> => {
  if (result._tag === "RevisionMismatch") return Effect.fail(new Api.RevisionMismatch({ revision: result.revision }))
  return result._tag === "Invalid" ? RequestOptions.bad(result.message.trimEnd()) : RequestOptions.otherWrite
}

const onPut = (result: KeyResult) =>
  result._tag === "Written"
    ? Effect.succeed(HttpApiSchema.withHeaders({
      body: { revision: result.revision },
      headers: { etag: Conditions.formatTag(result.revision) }
    }))
    : unchanged(result)

const onDelete = (
  result: KeyResult
): Effect.Effect<{ readonly revision: number; readonly deleted: boolean }, Unchanged> =>
  result._tag === "Deleted"
    ? Effect.succeed({ revision: result.revision, deleted: result.deleted })
    : unchanged(result)

const onGet = (request: Request) => ([answer, staleness]: RequestOptions.Read<KeyAnswer>) => {
  if (answer._tag === "Missing") {
    return Effect.succeed(errorAnswer(new Api.KeyNotFound({ revision: answer.revision }), staleness))
  }
  if (answer._tag !== "Found") return Effect.die(new Error(`the store answered ${answer._tag}`))
  const { revision, value, version } = answer
  const headers = {
    etag: Conditions.formatTag(revision),
    "titan-revision": String(revision),
    "titan-version": String(version),
    ...staleness
  }
  const status = Conditions.statusOfRead(request, revision)
  if (status === 412) {
    const message = `if-match: the key's entity tag is ${headers.etag}`
    return Effect.succeed(errorAnswer(new Api.PreconditionFailed({ message, revision }), headers))
  }
  return Effect.succeed(
    status === 304
      ? HttpServerResponse.empty({ status, headers })
      : HttpServerResponse.uint8Array(value, { headers })
  )
}

/** Returns the body of a put. */
const readValue = Effect.fnUntraced(function*(
  request: Request,
  limitBytes: number
): Effect.fn.Return<Uint8Array, Api.LengthRequired | Api.TooLarge> {
  const body = yield* Effect.orDie(RequestBody.read(request, limitBytes))
  if (body._tag === "NoLength") return yield* new Api.LengthRequired({ message: RequestBody.noLength })
  if (body._tag === "Read") return body.bytes
  return yield* new Api.TooLarge({ message: `a value has at most ${limitBytes} bytes`, limitBytes })
})

const openSession = Effect.fnUntraced(function*(node: RequestOptions.Node) {
  const session = yield* node.openSession
  const { timeline } = yield* node.status
  return timeline === undefined ? { session } : { session, timeline }
})

export const group = (options: Options) =>
  HttpApiBuilder.group(Api.Api, "kv", (handlers) =>
    Effect.gen(function*() {
      const nodeOf = yield* AccessControl.nodes(options.tokens)
      return handlers
        .handleRaw("put", ({ headers, params: { key }, query, request }) =>
          Effect.gen(function*() {
            const value = yield* readValue(request, options.valueBytesMax)
            const put = { _tag: "Put", key, value } as const
            const command = query.lease === undefined ? put : { ...put, lease: Number(query.lease) }
            return yield* onPut(yield* ConditionalWrites.write(nodeOf(request), { headers, query, request }, command))
          }).pipe(answerErrors(options, request)))
        .handle("get", ({ params: { key }, query: { revision, ...mode }, request }) => {
          const found = revision === undefined
            ? Ranges.getPresent(nodeOf(request), key, mode)
            : Ranges.getPast(nodeOf(request), key, Number(revision), mode)
          return answerErrors(options, request)(Effect.flatMap(found, onGet(request)))
        })
        .handle("delete", ({ headers, params: { key }, query, request }) =>
          Effect.gen(function*() {
            yield* discardBody(request)
            const command = { _tag: "Delete", key } as const
            return yield* onDelete(
              yield* ConditionalWrites.write(nodeOf(request), { headers, query, request }, command)
            )
          }).pipe(answerErrors(options, request)))
        .handle("list", ({ query, request }) => answerErrors(options, request)(Ranges.list(nodeOf(request), query)))
        .handle("deleteRange", ({ headers, query, request }) =>
          Effect.gen(function*() {
            yield* discardBody(request)
            yield* Conditions.refuseAll(request)
            return yield* Ranges.deleteRange(nodeOf(request), headers, query)
          }).pipe(answerErrors(options, request)))
        .handle(
          "openSession",
          ({ request }) =>
            answerErrors(options, request)(Effect.andThen(discardBody(request), openSession(nodeOf(request))))
        )
    }))
