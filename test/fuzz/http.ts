/**
 * Fuzzes a live server with HTTP requests, each on its own connection, and compares the results
 * with a map. A valid request must have its effect. Any other one must be refused with an error of
 * the API and change nothing.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import type { Refusal } from "../../src/layers/http/ConnectionLimits.ts"
import * as Api from "../../src/server/api/Api.ts"
import { boundary, type Tally, wrong } from "./Fuzz.ts"
import * as LiveServer from "./LiveServer.ts"
import { whole } from "./Mutation.ts"
import * as RawSocket from "./RawSocket.ts"
import { type Asked, askedOf, keys, Request } from "./requests.ts"

const Key = whole(0, keys.length - 1)

const Input = Schema.Struct({
  keys: Schema.Tuple([Key, Key]),
  requests: Schema.Array(Request).check(Schema.isMaxLength(6))
})
type Input = typeof Input.Type

/** The error tags of the API, and the refusals of a connection before it reaches a route. */
const connectionRefusals: ReadonlyArray<Refusal> = ["TooManyConnections", "Overloaded"]
const tags: ReadonlySet<unknown> = new Set([
  ...connectionRefusals,
  ...Object.entries<unknown>(Api).flatMap(([name, exported]) =>
    Schema.isSchema(exported) && exported.ast.annotations?.["httpApiStatus"] !== undefined ? [name] : []
  )
])

interface Reply {
  readonly status: number
  readonly headers: string
  readonly body: Buffer
}

const unchunked = (bytes: Buffer): Buffer => {
  const chunks: Array<Buffer> = []
  for (let at = 0;;) {
    const end = bytes.indexOf("\r\n", at)
    const length = Number.parseInt(bytes.toString("latin1", at, end), 16)
    if (end === -1 || Number.isNaN(length)) return wrong("a chunked answer ends early")
    if (length === 0) return Buffer.concat(chunks)
    chunks.push(bytes.subarray(end + 2, end + 2 + length))
    at = end + 2 + length + 2
  }
}

/**
 * Returns the final answer in the received bytes, without interim ones, or `undefined` if there is
 * none.
 */
const replyIn = (received: Buffer, method: string): Reply | undefined => {
  const headBytes = received.indexOf("\r\n\r\n")
  if (headBytes === -1) return undefined
  const headers = received.toString("latin1", 0, headBytes)
  const status = Number(
    /^HTTP\/1\.1 (\d{3})/.exec(headers)?.[1] ?? wrong(`the answer is not HTTP: ${RawSocket.shown(received)}`)
  )
  const rest = received.subarray(headBytes + 4)
  if (status < 200) return replyIn(rest, method)
  const length = /\r\ncontent-length: (\d+)/i.exec(headers)?.[1]
  const isChunked = /\r\ntransfer-encoding: chunked/i.test(headers)
  if (length !== undefined && method !== "HEAD" && rest.length < Number(length)) {
    wrong(`an answer of ${length} bytes ends after ${rest.length}`)
  }
  const body = method === "HEAD"
    ? Buffer.alloc(0)
    : isChunked
    ? unchunked(rest)
    : rest.subarray(0, Number(length ?? rest.length))
  return { status, headers, body }
}

const parsed = ({ body, status }: Reply): Record<string, unknown> => {
  try {
    return Object(JSON.parse(body.toString()))
  } catch {
    return wrong(`${status} with a body that is not JSON: ${RawSocket.shown(body)}`)
  }
}

/** The status codes of API errors that the client does not cause. */
const failures: ReadonlySet<number> = new Set([503, 504, 507])

/**
 * Checks that a refusal has an error tag of the API. An endpoint that requires a protocol upgrade
 * answers 426 in plain text.
 */
const judgeRefusal = (reply: Reply, { method }: Asked): string => {
  const { status } = reply
  if (status >= 500 && !failures.has(status)) wrong(`${status}: ${RawSocket.shown(reply.body)}`)
  if (method === "HEAD") return String(status)
  if (status === 426) return String(status)
  const { _tag } = parsed(reply)
  if (!tags.has(_tag)) wrong(`${status} with the tag ${JSON.stringify(_tag)}: ${RawSocket.shown(reply.body)}`)
  return `${status} ${String(_tag)}`
}

interface Held {
  readonly value: Buffer
  readonly revision: number
}

/** The expected content of the store for the keys of one input. */
type Model = Map<string, Held>

const expected = (asked: Asked, model: Model): number => {
  const held = model.get(asked.key ?? "")
  if (asked.method === "GET") return held === undefined ? 404 : 200
  if (asked.method === "PUT" && asked.body.length > Protocol.valueBytesMaxDefault) return 413
  // The body of a delete has no meaning, but its length is limited.
  if (asked.method === "DELETE" && asked.body.length > 64 << 10) return 400
  const { ifRevision } = asked
  const revision = held?.revision ?? 0
  return ifRevision === undefined || ifRevision === "REVISION" || Number(ifRevision) === revision ? 200 : 409
}

const judgeSound = (reply: Reply, asked: Asked, model: Model): void => {
  const wanted = expected(asked, model)
  // An unknown session counts as expired.
  if (reply.status === 410 && asked.method !== "GET") return
  if (reply.status !== wanted) {
    wrong(`${asked.method} ${JSON.stringify(asked.key?.slice(0, 99))}: ${reply.status}, not ${wanted}`)
  }
  if (reply.status !== 200) return
  const key = asked.key ?? ""
  if (asked.method === "GET") {
    if (model.get(key)?.value.equals(reply.body) !== true) wrong("a read returned a different value")
    return
  }
  const revision = Number(parsed(reply)["revision"])
  if (!(revision > Math.max(0, ...[...model.values()].map((held) => held.revision)))) {
    wrong(`revision ${revision} is not new`)
  }
  if (asked.method === "PUT") model.set(key, { value: asked.body, revision })
  else if (parsed(reply)["deleted"] !== model.delete(key)) wrong("a delete reported wrongly whether the key existed")
}

/** Returns the state that only a successful request may change. */
const stateOf = Effect.fnUntraced(function*(live: LiveServer.LiveServer) {
  const store = Protocol.wire.on(live.node)
  const missing = yield* store.read({ _tag: "Get", key: "\u0000nowhere" })
  const { members, term } = yield* LiveServer.protectedStatus(live)
  return JSON.stringify([missing._tag === "Missing" ? missing.revision : missing._tag, members, term])
})

/** Sends one request and checks its effect. `isKnown`: the model matches the store. */
const ask = Effect.fnUntraced(function*(
  live: LiveServer.LiveServer,
  asked: Asked,
  model: Model,
  isKnown: boolean,
  tally: Tally
) {
  const before = yield* stateOf(live)
  const socket = yield* RawSocket.open(live.port)
  socket.send(asked.bytes(model.get(asked.key ?? "")?.revision ?? 0))
  if (asked.kind === "noHttp") {
    socket.finish()
    yield* socket.closed("the server keeps a finished connection open")
    // This write completes after all commands that the bytes may have caused.
    yield* Protocol.wire.on(live.node).propose({ _tag: "Delete", key: "none", ifRevision: 1 })
    if (!asked.isMutated && (yield* stateOf(live)) !== before) {
      wrong(`${asked.method}: not HTTP, but the state has changed`)
    }
    return tally.refuse("no HTTP")
  }
  const received = yield* socket.closed(`${asked.method} has no answer`)
  const reply = replyIn(received, asked.method)
  if (reply === undefined) return wrong(`${asked.method}: closed without an answer`)
  if (asked.kind === "bad" && reply.status !== 400) wrong(`${asked.method}: ${reply.status} for a bad request`)
  if (asked.kind === "page" && reply.status !== 403) wrong(`${asked.method}: ${reply.status} for a web page`)
  if (reply.status >= 300) tally.refuse(judgeRefusal(reply, asked))
  else tally.accept(`${asked.method} ${asked.kind === "sound" ? "key" : asked.kind}`)
  if (asked.kind === "sound" && isKnown) judgeSound(reply, asked, model)
  const mayChange = reply.status < 300 && asked.method !== "GET" && asked.method !== "HEAD"
  if (!mayChange && (yield* stateOf(live)) !== before) {
    wrong(`${asked.method}: ${reply.status}, but the state has changed`)
  }
}, Effect.scoped)

const property = (live: LiveServer.LiveServer) => {
  let inputs = 0
  return Effect.fnUntraced(function*({ keys: [first, second], requests }: Input, tally: Tally) {
    const prefix = `${++inputs}-`
    const model: Model = new Map()
    const all = requests.map((request) => askedOf(request, [`${prefix}${keys[first]}`, `${prefix}${keys[second]}`]))
    // The meaning of mutated bytes is unknown, so the model is no longer valid after them.
    let isKnown = true
    for (const asked of all) {
      yield* ask(live, asked, model, isKnown, tally)
      isKnown &&= !asked.isMutated
    }
    LiveServer.noErrors(live)
    const listed = yield* Protocol.wire.on(live.node).read({ _tag: "List", prefix, limit: 1000 })
    if (listed._tag !== "Listed") return wrong(`a list is answered ${listed._tag}`)
    if (!isKnown) return
    const held = new Map(listed.items.map(({ key, revision }) => [key, revision]))
    const isSame = held.size === model.size && [...model].every(([key, { revision }]) => held.get(key) === revision)
    if (!isSame) wrong(`the store has ${JSON.stringify([...held])} and should have ${JSON.stringify([...model])}`)
  })
}

export const http = boundary({
  name: "http",
  claim:
    "a request does what it says or is refused with an error of the API and changes nothing, and always gets an answer",
  casesInTest: 150,
  isLive: true,
  weight: 2,
  sees: [
    "PUT key",
    "GET key",
    "DELETE key",
    "400 BadRequest",
    "403 Forbidden",
    "404 KeyNotFound",
    "409 RevisionMismatch",
    "no HTTP"
  ],
  inputs: Arbitrary.schema(Input),
  open: Effect.map(LiveServer.make, property)
})
