/**
 * Serves Hrana, the protocol of libSQL, over HTTP. The statements run through a client of the
 * cluster that uses the caller's token. A stream is Hrana's equivalent of one connection to SQLite,
 * and a baton is the text with which a client continues a stream in its next request.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import type * as Scope from "effect/Scope"
import * as Access from "../../features/sql/client/Access.ts"
import { nameProblem } from "../../features/sql/model/Limits.ts"
import { TextCache } from "../../features/sql/model/TextCache.ts"
import type { LocalDatabase } from "../../features/sql/server/reads/LocalDatabase.ts"
import * as MemberRequests from "../../layers/http/MemberRequests.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import { tokenOf } from "../api/AccessControl.ts"
import type { Answer, Request } from "../api/Responses.ts"
import type { Options as ApiOptions } from "../api/routes/Transactions.ts"
import * as SqlBodies from "../api/sql/SqlBodies.ts"
import { list, object, respond } from "../api/store/SlicedJson.ts"
import { Batons, expired, parse } from "./Batons.ts"
import { Connection } from "./Connection.ts"
import { type LibsqlError, problem } from "./Errors.ts"
import { passOn } from "./Forwarding.ts"
import { drainMs, idleMs } from "./Limits.ts"
import { linkOf } from "./Presence.ts"
import * as Requests from "./Requests.ts"
import { cursorText } from "./Responses.ts"
import { Stream } from "./Stream.ts"

export interface Options extends ApiOptions {
  readonly id: string
  readonly urlOf: UrlOf
  readonly databases: ReadonlyMap<string, LocalDatabase>
  /** Registers an effect that a planned stop must wait for. */
  readonly beforeStop: (drain: Effect.Effect<void>) => void
  readonly tls: MemberRequests.Tls
  readonly clientOf: (token: string | undefined) => Layer.Layer<RaftClient, SettingsError>
}

export type Libsql = (
  request: Request,
  database: string,
  isCursor: boolean
) => Effect.Effect<Answer, never, Scope.Scope>

const readBody = Effect.fnUntraced(function*(request: Request, isCursor: boolean) {
  const json = yield* SqlBodies.read(request)
  if (json._tag !== "Read") {
    const code = json._tag === "TooLarge" ? "SQLITE_TOOBIG" : json._tag === "NoRoom" ? "SQLITE_BUSY" : "PROTOCOL_ERROR"
    return yield* problem(code, `not applied: ${json.problem}`)
  }
  const { bytes } = json
  if (!isCursor) return { bytes, ...yield* Requests.decode(Requests.Pipeline, json.value, "body") }
  const { batch, baton } = yield* Requests.decode(Requests.Cursor, json.value, "body")
  return { bytes, baton, requests: [{ type: "batch", batch }] }
})

const refusal = ({ code, message }: LibsqlError): Effect.Effect<Answer> =>
  Effect.succeed(
    HttpServerResponse.jsonUnsafe(
      { message, code },
      { status: code === "OUTCOME_UNKNOWN" ? 504 : code === "SQLITE_TOOBIG" ? 413 : 400 }
    )
  )

/**
 * Waits until each stream that exists at the call has ended its transaction, and has sent its
 * response.
 */
const drain = Effect.fnUntraced(function*(batons: Batons, answering: ReadonlySet<{ readonly stream: Stream }>) {
  const busy = (): Array<Stream> => Array.from(answering, ({ stream }) => stream)
  for (const stream of [...batons.streams, ...busy()]) {
    while (!stream.connection.isAutocommit || busy().includes(stream)) yield* Effect.sleep(10)
  }
})

export const make = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<Libsql, never, Scope.Scope> {
  const members = yield* MemberRequests.make(options.tls)
  const batons = new Batons(options.id)
  yield* Effect.forkScoped(batons.expire)
  const answering = new Set<{ readonly stream: Stream }>()
  let isStopping = false
  options.beforeStop(Effect.suspend(() => {
    isStopping = true
    return Effect.asVoid(Effect.timeoutOption(Effect.interruptible(drain(batons, answering)), drainMs))
  }))
  const callers = yield* RcMap.make({
    // Keep an unused client of the cluster for longer than any of its streams can stay idle.
    idleTimeToLive: idleMs +
      Math.max(idleMs, ...Array.from(options.databases.values(), (one) => one.transactionIdleMs)),
    lookup: (token: string) =>
      Effect.map(Effect.orDie(Layer.build(Layer.fresh(options.clientOf(token || undefined)))), (services) => {
        const client = Context.get(services, RaftClient)
        const known = new TextCache<Access.Access>()
        return (database: string) => known.get(database) ?? known.set(database, Access.make(client, database))
      })
  })
  return Effect.fnUntraced(function*(request, database, isCursor) {
    const body = yield* readBody(request, isCursor)
    const invalid = nameProblem(database)
    const baton = parse(body.baton ?? undefined)
    if (invalid !== undefined) {
      return yield* problem("SQLITE_CANTOPEN", `the URL must end with /v1/sql/NAME/, including the slash: ${invalid}`)
    }
    if (baton === undefined) return yield* problem("PROTOCOL_ERROR", "not applied: the baton is not from Titan")
    const { server, state } = baton
    if (server !== "" && server !== options.id) {
      return yield* passOn(members, server, options.urlOf(server), request, body.bytes)
    }
    const requests = yield* Requests.decodeAll(body.requests)
    const owner = { database, token: options.tokens === undefined ? "" : tokenOf(request) }
    const accessTo = yield* RcMap.get(callers, owner.token)
    const host = { database: () => options.databases.get(database), isStopping: () => isStopping }
    const stream = server === ""
      ? new Stream(new Connection(accessTo(database), state, host))
      : batons.take(owner, body.baton ?? "")
    if (stream === undefined) return yield* expired()
    stream.presence.onRequest(linkOf(request))
    const use = { stream }
    yield* Effect.acquireRelease(Effect.sync(() => answering.add(use)), () => Effect.sync(() => answering.delete(use)))
    stream.connection.responseBytes = 0
    const text = Effect.gen(function*() {
      if (isCursor && requests[0]?.type === "batch") {
        const endings = yield* stream.batch(requests[0].steps)
        return cursorText(yield* batons.put(owner, stream), endings)
      }
      const results = yield* stream.answerAll(requests, typeof body.baton !== "string")
      const next = stream.isClosed ? ["null"] : yield* batons.put(owner, stream)
      return object({ baton: next, base_url: ["null"], results: list(results, (one) => one) })
    })
    return yield* respond(yield* Effect.onError(text, () => stream.connection.close))
  }, Effect.catchTag("LibsqlError", refusal))
})
