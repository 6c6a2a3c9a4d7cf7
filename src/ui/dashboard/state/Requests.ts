/**
 * Sends requests to the server that served this page. `/ui/v1` has the same routes as the public
 * API at `/v1`, but the server forwards requests to the leader if necessary.
 */
import { databaseReason } from "../../../features/sql/model/ReleasedTexts.ts"
import { unconfirmedAdvice, withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import * as Connection from "./Connection.ts"

/** Explains the errors that a server may send without a message. */
const reasons: Readonly<Record<string, string>> = {
  NoLeader: "the cluster has no leader, and more than half of its servers must run to elect one",
  NotLeader: "the leader has just changed",
  Overloaded: "the server has too many requests at the moment",
  ReadUnconfirmed: "the leader could not confirm that it still leads",
  Stopped: "the server is shutting down",
  Behind: "the server has not caught up with the cluster yet",
  OutcomeUnknown: "no majority of the servers has confirmed the change in time",
  Unreachable: "the server of this page does not answer"
}

/** An answer that is an error. `outcome` says whether a change may have been made. */
export class RequestFailed extends Error {
  override readonly name = "RequestFailed"
  readonly status: number
  readonly tag: string
  readonly outcome: "not-applied" | "unknown" | undefined
  /** True if a SQL statement was refused because it writes, but was sent as read-only. */
  readonly wouldWrite: boolean

  constructor(
    status: number,
    { _tag = "Unreachable", header, message = "", outcome }: {
      readonly _tag?: string
      readonly header?: string
      readonly message?: string
      readonly outcome?: "not-applied" | "unknown"
    }
  ) {
    super(message || (reasons[_tag] ?? `the request has failed with the error ${_tag}`))
    this.status = status
    this.tag = _tag
    this.outcome = outcome
    this.wouldWrite = databaseReason({ _tag, header, message }) === "ReadOnly"
  }

  /**
   * The message without the note on whether the request took effect. It is for sentences that state
   * the outcome themselves, and say whether the request may be repeated.
   */
  get reason(): string {
    return withoutOutcome(withoutOutcome(this.message, "unknown")).replace(unconfirmedAdvice, "")
  }
}

export const toFailure = (error: unknown): RequestFailed =>
  error instanceof RequestFailed ? error : new RequestFailed(0, { message: String(error) })

const tokenItem = "titan-token"

/**
 * A copy of the access token in memory, for browsers whose settings forbid `sessionStorage`. In
 * these browsers, any access to `sessionStorage` throws.
 */
let unstored = ""

/** The token is kept until the tab is closed. */
export const token = {
  get: (): string => {
    try {
      return sessionStorage.getItem(tokenItem) ?? unstored
    } catch {
      return unstored
    }
  },
  set: (value: string): void => {
    // Replace characters other than printable ASCII with "?". The browser may refuse to send them
    // in a header, and a mistyped token would then look like an unreachable server.
    unstored = value.trim().replaceAll(/[^!-~]/g, "?")
    try {
      sessionStorage.setItem(tokenItem, unstored)
    } catch {
      // Storage is forbidden, so only `unstored` has the token, until the page is reloaded.
    }
  }
}

const authorization = (): Record<string, string> => token.get() === "" ? {} : { authorization: `Bearer ${token.get()}` }

const unreachable = (method: string): RequestFailed =>
  new RequestFailed(0, method === "GET" ? {} : { outcome: "unknown" })

/** Throws `RequestFailed` for an answer that is an error. */
export const check = async (response: Response): Promise<Response> => {
  if (response.ok) return response
  const { status } = response
  const body: unknown = await response.json().catch(() => undefined)
  const fields: object = typeof body === "object" && body !== null ? body : {}
  if ("_tag" in fields) throw new RequestFailed(status, fields as object)
  // Other answers usually come from a proxy, which may have passed the request on before it failed.
  throw new RequestFailed(status, {
    message: `the server of this page, or a proxy before it, has answered with HTTP status ${status}`,
    ...(status >= 500 ? { outcome: "unknown" } : {}),
    ...fields
  })
}

export interface RequestOptions {
  readonly method?: "GET" | "POST" | "PUT" | "DELETE"
  readonly body?: BodyInit
  readonly headers?: Record<string, string>
  readonly signal?: AbortSignal
}

/** Works like `send`, but returns a response with an error status instead of throwing. */
export const request = (path: string, options: RequestOptions = {}): Promise<Response> => {
  const method = options.method ?? "GET"
  const headers = {
    ...authorization(),
    // The server accepts changes only with this header, which other sites can't send.
    ...(method === "GET" ? {} : { "titan-changes": "enabled" }),
    ...options.headers
  }
  return fetch(`ui/${path}`, { ...options, method, headers }).catch(() => {
    options.signal?.throwIfAborted()
    throw unreachable(method)
  })
}

/**
 * Sends a request. `path` begins after `/ui/`, such as `v1/kv/greeting`. Throws `RequestFailed`.
 */
export const send = async (path: string, options: RequestOptions = {}): Promise<Response> =>
  check(await request(path, options))

/** Sends `body` as JSON, and returns the JSON of the answer. */
export const json = async <A>(
  path: string,
  method: NonNullable<RequestOptions["method"]> = "GET",
  body?: unknown
): Promise<A> => {
  const sent = body === undefined ? {} : {
    body: JSON.stringify(body),
    headers: { "content-type": "application/json" }
  }
  const response = await send(path, { method, ...sent })
  return response.json().catch(() => {
    // The connection was lost before the end of the answer.
    throw unreachable(method)
  })
}

export interface ServerSentEvent {
  readonly event: string
  readonly id: string | undefined
  readonly data: string
}

/**
 * Effect's `Sse.makeParser` doesn't fit here. It repeats the last id for an event without one, but
 * `subscribe` must know that such an event has only a part of a revision.
 */
const parseEvent = (block: string): ServerSentEvent | undefined => {
  const fields = new Map<string, string>()
  for (const line of block.split("\n")) {
    const at = line.indexOf(":")
    if (at <= 0) continue
    const name = line.slice(0, at)
    const value = line.slice(at + 1).replace(/^ /, "")
    fields.set(name, name === "data" && fields.has(name) ? `${fields.get(name)}\n${value}` : value)
  }
  const data = fields.get("data")
  return data === undefined ? undefined : { event: fields.get("event") ?? "message", id: fields.get("id"), data }
}

/** Reads server-sent events until the server ends them or `connection` is closed. */
const read = async (
  path: string,
  { onEvent, onPause }: { readonly onEvent: (event: ServerSentEvent) => void; readonly onPause: () => void },
  { heard, signal }: Connection.Connection,
  lastEventId: string | undefined
): Promise<void> => {
  const position = lastEventId === undefined ? {} : { "last-event-id": lastEventId }
  const { body } = await send(path, { signal, headers: { accept: "text/event-stream", ...position } })
  if (body === null) return
  const reader = body.pipeThrough(new TextDecoderStream()).getReader()
  // Collect the chunks of an event, and join them only once it is complete. An event can have many
  // megabytes, so joining after each chunk would be slow.
  let pieces: Array<string> = []
  for (;;) {
    const { done, value } = await reader.read().catch(() => {
      signal.throwIfAborted()
      throw unreachable("GET")
    })
    if (done) return
    heard()
    const isSplit = value.startsWith("\n") && pieces.at(-1)?.endsWith("\n") === true
    pieces.push(value)
    if (!isSplit && !value.includes("\n\n")) continue
    const blocks = pieces.join("").split("\n\n")
    pieces = [blocks.pop() ?? ""]
    for (const event of blocks.map(parseEvent)) if (event !== undefined) onEvent(event)
    if (pieces[0] === "") onPause()
  }
}

/**
 * Returns how long a stream may be silent before it counts as lost. The state of the cluster
 * arrives twice a second, and a watch sends a keep-alive every 15 s.
 */
const silentMsMax = (path: string): number => path === "cluster" ? 10_000 : 40_000

const yieldMs = 300

/**
 * Reads server-sent events until the server ends them or `signal` aborts. It uses `fetch`, because
 * `EventSource` can't send a token. With `lastEventId`, the server continues after that event.
 *
 * The connection is closed while the page is hidden, and now and then so that other tabs can get
 * one. Each new connection continues after the last event.
 */
export const subscribe = async (
  path: string,
  take: (event: ServerSentEvent) => void,
  signal: AbortSignal,
  lastEventId?: string
): Promise<void> => {
  let position = lastEventId
  // True while only some events of a store revision have arrived. A watch may split one revision
  // over several events, and only the last has an id. So after a reconnect, the server sends all of
  // them again.
  let isPartial = false
  const onEvent = (event: ServerSentEvent) => {
    isPartial = event.id === undefined && position !== undefined
    position = event.id ?? position
    take(event)
  }
  for (;;) {
    await Connection.untilVisible(signal)
    const connection = Connection.open(signal, silentMsMax(path))
    try {
      const onPause = () => {
        if (!isPartial) connection.renew()
      }
      return await read(path, { onEvent, onPause }, connection, position)
    } catch (error) {
      if (connection.closed() === "silent") throw unreachable("GET")
      if (connection.closed() === undefined) throw error
      // Don't reconnect in the middle of a revision, because the caller would get its first events
      // twice. Return instead, so that the caller can discard them and subscribe again.
      if (isPartial) return
      // Wait before reconnecting. Otherwise this page would take the freed connection before a
      // waiting page can.
      if (connection.closed() === "renewed") await new Promise((resolve) => setTimeout(resolve, yieldMs))
    } finally {
      connection.release()
    }
  }
}
