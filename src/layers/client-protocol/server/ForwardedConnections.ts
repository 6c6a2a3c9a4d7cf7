/**
 * Forwards a client's connection to a member that the client can't reach. The request for the
 * upgrade travels like any forwarded request, with the caller's token. After that, this server only
 * copies bytes, so the member's own checks, sessions and back-pressure apply from end to end.
 */
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { IncomingMessage } from "node:http"
import type { Socket } from "node:net"
import { pipeline } from "node:stream"
import * as Configuration from "../../../domain/Configuration.ts"
import type { Service } from "../../../services/node/NodeService.ts"
import type { UrlOf } from "../../../services/status/ServerStatus.ts"
import type { MemberRequests } from "../../http/MemberRequests.ts"
import * as NodeHttpServerRequest from "../../http/platform/NodeHttpServerRequest.ts"
import { usesTls } from "../../http/RequestUrl.ts"
import { clientPath, memberHeader, releaseHeader } from "../../http/RpcPaths.ts"
import { completedBytes, type Forward } from "../../http/WebSocketRoute.ts"

/** The time in which the member must accept the connection, in milliseconds. */
const upgradeMs = 5000

type Message = Pick<IncomingMessage, "headers" | "socket">

const handshakeOf = ({ headers }: Message): ReadonlyArray<readonly [string, string]> =>
  Object.entries(headers).flatMap(([name, value]) =>
    name === releaseHeader || /^(?:authorization|connection|upgrade|sec-websocket-.*)$/.test(name)
      ? [[name, String(value)] as const]
      : []
  )

const refusal = (status: number, text: string): HttpServerResponse.HttpServerResponse =>
  HttpServerResponse.text(`${text}\n`, { status })

/** Copies bytes in both directions, until one side closes its connection. */
const join = (client: Socket, accepted: Message): Effect.Effect<void> =>
  Effect.callback<void>((resume) => {
    const lines = handshakeOf(accepted).map(([name, value]) => `${name}: ${value}\r\n`)
    client.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join("")}\r\n`)
    const member = accepted.socket.setNoDelay(true)
    // The two pipelines add more listeners than Node expects.
    for (const socket of [client, member]) socket.setMaxListeners(0)
    const end = (): void => resume(Effect.void)
    pipeline(client, member, end)
    pipeline(member, client, end)
    // `ConnectionLimits.ts` limits the memory for partly received messages. Report that this
    // connection has none, because such a message waits in the member's memory, and not in this
    // server's.
    client.on("data", () => completedBytes.set(client, client.bytesRead))
  }).pipe(Effect.ensuring(Effect.sync(() => client.destroy())))

const forwardTo = (
  members: MemberRequests,
  id: string,
  url: string,
  request: Message
): Effect.Effect<HttpServerResponse.HttpServerResponse> =>
  Effect.acquireUseRelease(
    members.send({ id, url, path: clientPath, headers: Object.fromEntries(handshakeOf(request)) }).pipe(
      Effect.timeout(upgradeMs),
      Effect.interruptible
    ),
    (response) =>
      response.statusCode === 101 && !request.socket.destroyed
        ? Effect.as(join(request.socket, response), HttpServerResponse.empty())
        : Effect.succeed(refusal(response.statusCode ?? 502, `${url} refuses the connection`)),
    ({ socket }) => Effect.sync(() => socket.destroy())
  ).pipe(Effect.orElseSucceed(() => refusal(502, `this server cannot reach ${url}`)))

/**
 * Returns the function that forwards a connection. The URL in the request's header only selects a
 * member. This server then connects to the URL that `urlOf` returns for that member.
 */
export const make = (node: Service, urlOf: UrlOf, members: MemberRequests): Forward =>
  Effect.fnUntraced(function*(request) {
    const { configuration, id: ownId, leaderId = ownId } = yield* node.status
    const isAsked = (url: string | undefined): boolean =>
      url !== undefined && URL.parse(url)?.origin === (request.headers[memberHeader] ?? "")
    // Search the leader too, because a new server knows its leader before it knows the members.
    const id = [...Configuration.members(configuration), leaderId].find((one) =>
      isAsked(urlOf(one)) || isAsked(configuration.addresses.get(one))
    )
    if (id === ownId) return undefined
    const url = id === undefined ? undefined : urlOf(id)
    // Answer 502 and not 404. A client takes 404 to mean that this server cannot forward, and would
    // then try the URL directly.
    if (id === undefined || url === undefined) {
      return refusal(502, `${memberHeader}: no member of this cluster has this URL`)
    }
    const message = NodeHttpServerRequest.toIncomingMessage(request)
    if ("encrypted" in message.socket && !usesTls(url)) return refusal(502, `${url} would expose the token`)
    return yield* forwardTo(members, id, url, message)
  })
