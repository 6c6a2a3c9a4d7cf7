/** Sends the requests of `/v1/machines` to one server. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { Security } from "../../layers/client-protocol/RaftClientHttp.ts"
import { obstacleOf } from "../../layers/http/ConnectionErrors.ts"
import * as NodeHttpClient from "../../layers/http/platform/NodeHttpClient.ts"
import { describe } from "../../layers/peer/connections/PeerConnection.ts"
import { failureHeader, machinesPath } from "../../server/api/MachinesApi.ts"
import { rowOf } from "../../services/errors/ErrorTable.ts"
import { type Explanation, explanation, isRefusal } from "../../services/errors/Obstacle.ts"
import { withoutOutcome } from "../../services/errors/OutcomePrefix.ts"
import * as JsonText from "../../services/text/JsonText.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { propertiesOf } from "../../support/Properties.ts"
import type { Flags } from "../Client.ts"
import { askInTurn, FailedAttempt } from "../data/AnyServer.ts"
import { CommandFailed, failed, notMet, usage, usageError } from "../ExitCodes.ts"

export interface Server extends Security {
  readonly url: string
  readonly timeoutMs: number
}

export interface Answer {
  readonly status: number
  /** True if the answer is an error that the procedure declares, and not one of Titan's. */
  readonly isTyped: boolean
  /** The parsed body, or `undefined` if the body is not JSON. */
  readonly json: unknown
}

/**
 * Returns the path of a machine or a procedure. It refuses the names `.` and `..`, because a URL
 * would resolve them to another path.
 */
export const pathOf = (...names: ReadonlyArray<string>): Effect.Effect<string, CommandFailed> => {
  const invalid = names.find((name) => /^\.{0,2}$/.test(name))
  return invalid === undefined
    ? Effect.succeed([machinesPath, ...names.map(encodeURIComponent)].join("/"))
    : Effect.fail(usageError(`"${invalid}" is no name of a machine or a procedure; titan machine list shows them`))
}

/** Sends a `GET`, or a `POST` if there is a body. Fails unless a complete answer arrives. */
export const send = (
  { timeoutMs, tls, token, url }: Server,
  path: string,
  body?: string
): Effect.Effect<Answer, Explanation> =>
  Effect.scoped(Effect.gen(function*() {
    const client = yield* NodeHttpClient.make(tls?.ca === undefined ? {} : { ca: tls.ca })
    const target = new URL(url).origin + path
    const request = body === undefined
      ? HttpClientRequest.get(target)
      : HttpClientRequest.bodyText(HttpClientRequest.post(target), body, "application/json")
    const response = yield* client.execute(
      token === undefined ? request : HttpClientRequest.bearerToken(request, token)
    )
    const json = Result.getOrUndefined(JsonText.parse(yield* response.text))
    return { status: response.status, isTyped: response.headers[failureHeader] !== undefined, json }
  })).pipe(
    Effect.mapError((error) => explanation(describe(Cause.fail(error)), obstacleOf(error))),
    Effect.timeoutOrElse({
      duration: timeoutMs,
      orElse: () => Effect.fail<Explanation>({ reason: `no answer within ${timeoutMs} ms`, obstacle: "Timeout" })
    })
  )

export const toAttempt = (why: Explanation): FailedAttempt =>
  new FailedAttempt({ reason: why.reason, isPassing: !isRefusal(why) })

/**
 * Asks the servers one after the other until one answers. If all fail for permanent reasons, the
 * command exits with code 1 instead of the code for "cluster unavailable".
 */
export const askAny = <A>(
  flags: Flags,
  ask: (server: Server) => Effect.Effect<A, CommandFailed | FailedAttempt>
): Effect.Effect<A, CommandFailed> => {
  const { timeoutMs } = flags
  let isLasting = false
  const explain = (reasons: string, isPassing: boolean): string => {
    isLasting = !isPassing
    return `no server took the request: ${reasons}`
  }
  return Effect.mapError(
    askInTurn({ ...flags, waitMs: timeoutMs }, (url, security) => ask({ ...security, url, timeoutMs }), explain),
    (error) => isLasting ? new CommandFailed({ exitCode: failed, message: error.message }) : error
  )
}

const exitCodes: Readonly<Record<number, number>> = { 400: usage, 404: notMet, 500: failed }

/**
 * Converts a server's error response into an error. Call it only for a request that has changed
 * nothing, and is therefore safe to repeat. Returns a `FailedAttempt` if the caller should try the
 * next server, and a `CommandFailed` to end the command.
 */
export const refusalOf = ({ json, status }: Answer): CommandFailed | FailedAttempt => {
  const { _tag: tag, message = tag } = propertiesOf(json)
  const isPassing = status === 307 || (status >= 502 && status <= 504)
  if (typeof tag !== "string") return new FailedAttempt({ reason: `it answered ${status}`, isPassing })
  const reason = visible(withoutOutcome(String(message)))
  return isPassing
    ? new FailedAttempt({ reason, isPassing })
    : new CommandFailed({ exitCode: exitCodes[status] ?? rowOf(tag)?.exitCode ?? failed, message: reason, tag })
}

/**
 * The time limit for a `GET`. A server answers it without asking other servers, so after this time
 * it is better to try the next one.
 */
const describeMsMax = 2000

export const get = Effect.fnUntraced(function*<A>(server: Server, path: string, schema: Schema.Codec<A>) {
  const timeoutMs = Math.min(server.timeoutMs, describeMsMax)
  const answer = yield* Effect.mapError(send({ ...server, timeoutMs }, path), toAttempt)
  if (answer.status !== 200) return yield* refusalOf(answer)
  if (Schema.is(schema)(answer.json)) return answer.json
  return yield* new FailedAttempt({ reason: "it does not answer like a Titan server", isPassing: false })
})
