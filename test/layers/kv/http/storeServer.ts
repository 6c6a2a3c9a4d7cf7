/**
 * A server with the store at feature level 1, and a client that reads server-sent events.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import * as Http from "node:http"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import type { Role } from "../../../../src/services/RaftNode.ts"
import * as FakeNode from "../../fakeNode.ts"
import * as HttpRequests from "../../httpRequests.ts"
import * as Coordinated from "../store/coordinated.ts"

export const start = (
  options: Parameters<typeof HttpRequests.start>[0] & Pick<Coordinated.Options, "level" | "historyBytesMax"> = {}
) =>
  Effect.gen(function*() {
    const { historyBytesMax = 64 << 20, level = 1, ...others } = options
    const store = Coordinated.make({ level, historyBytesMax })
    const node = FakeNode.make("n1", store.machine)
    const { url } = yield* HttpRequests.start({ node, ...others })
    /** Sends a request whose body and response are JSON. */
    const ask = (method: string, path: string, body?: unknown, headers: Record<string, string> = {}) =>
      Effect.map(
        HttpRequests.send(
          `${url}${path}`,
          method,
          body === undefined ? undefined : HttpRequests.bytes(typeof body === "string" ? body : JSON.stringify(body)),
          headers
        ),
        (reply) => [reply.status, HttpRequests.json(reply)] as const
      )
    return { url, node, store, ask }
  })

export const base64 = (text: string): string => Buffer.from(text).toString("base64")

/** An event as an `EventSource` sees it. `data` is parsed. */
export interface Event {
  readonly type: string
  readonly id: string
  readonly data: unknown
}

export interface Listener {
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  /** Everything that was received. */
  readonly text: () => string
  /** Returns the next event, or "end" after the last one, or "broken" if the connection broke. */
  readonly next: Effect.Effect<Event | "end" | "broken">
  readonly close: () => void
  readonly response: Http.IncomingMessage
}

const parse = (block: string, lastId: string): Event | undefined => {
  const fields = new Map(
    block.split("\n").filter((line) => !line.startsWith(":")).map((line) => {
      const at = line.indexOf(": ")
      return [line.slice(0, at), line.slice(at + 2)] as const
    })
  )
  const data = fields.get("data")
  return data === undefined
    ? undefined
    : { type: fields.get("event") ?? "message", id: fields.get("id") ?? lastId, data: JSON.parse(data) }
}

/** Opens an event stream until the scope closes. */
export const listen = (
  url: string,
  headers: Record<string, string> = {}
): Effect.Effect<Listener, Error, Scope.Scope> =>
  Effect.gen(function*() {
    const events = yield* Queue.unbounded<Event | "end" | "broken">()
    let text = ""
    let unread = ""
    let lastId = ""
    const onText = (chunk: string): void => {
      text += chunk
      unread += chunk
      for (let end = unread.indexOf("\n\n"); end !== -1; end = unread.indexOf("\n\n")) {
        const event = parse(unread.slice(0, end), lastId)
        unread = unread.slice(end + 2)
        if (event === undefined) continue
        lastId = event.id
        Queue.offerUnsafe(events, event)
      }
    }
    const response = yield* Effect.acquireRelease(
      Effect.callback<Http.IncomingMessage, Error>((resume) => {
        Http.get(url, { headers, agent: false }, (got) => resume(Effect.succeed(got)))
          .on("error", (error) => resume(Effect.fail(error)))
      }),
      (got) => Effect.sync(() => got.destroy())
    )
    response.setEncoding("utf8").on("data", onText)
      .on("end", () => Queue.offerUnsafe(events, "end"))
      .on("error", () => Queue.offerUnsafe(events, "broken"))
    return {
      status: response.statusCode ?? 0,
      headers: response.headers,
      text: () => text,
      next: Queue.take(events),
      close: () => response.destroy(),
      response
    }
  })

/** Returns the tokens of a server, and the header for each of them. */
export const tokensFor = (...roles: ReadonlyArray<Role>) => {
  const created = roles.map((role) => Tokens.create(role, role))
  const entries = Tokens.parse(created.map(({ line }) => line).join("\n"))
  if ("problem" in entries) throw new Error(entries.problem)
  return {
    tokens: new Tokens.Tokens(entries),
    headers: created.map(({ token }) => ({ authorization: `Bearer ${token}` }))
  }
}
