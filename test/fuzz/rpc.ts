/**
 * Fuzzes the client endpoint `/rpc` of a live server: payloads, the messages around them, and the
 * stream that carries them. An invalid call must fail alone; an unreadable stream must end only its
 * own connection.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import type { FromClientEncoded, FromServerEncoded } from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Schema from "effect/Schema"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as ClientRpc from "../../src/layers/client-protocol/ClientRpc.ts"
import { Draw } from "../layers/draw.ts"
import { formats } from "./formats.ts"
import { boundary, type Tally, wrong } from "./Fuzz.ts"
import * as LiveServer from "./LiveServer.ts"
import { mutate, Mutations, oddDoubles, Rarely, rarely, whole } from "./Mutation.ts"
import * as RawSocket from "./RawSocket.ts"

const tags = [
  "Propose",
  "ProposeInSession",
  "Read",
  "ReadStale",
  "OpenSession",
  "Reconfigure",
  "TransferLeadership",
  "Status",
  "TakeSnapshot"
] as const

/** The message around a payload; mostly the right one. */
const envelopes = [
  "sound",
  "sound",
  "sound",
  "sound",
  "otherTag",
  "noTag",
  "sameId",
  "textId",
  "oddId",
  "notification",
  "ack",
  "interrupt",
  "ping",
  "eof",
  "headers"
] as const

const Call = Schema.Struct({
  tag: Schema.Literals(tags),
  seed: whole(0, 2 ** 16),
  envelope: whole(0, envelopes.length - 1),
  odd: whole(0, oddDoubles.length - 1),
  /** Mutations of the encoded command or query. */
  question: Mutations,
  payload: Rarely
})
type Call = typeof Call.Type

const Input = Schema.Struct({
  calls: Schema.Array(Call).check(Schema.isMaxLength(5)),
  /** Mutations of all messages as one stream, and of the WebSocket frames around them. */
  stream: Rarely,
  frames: Rarely
})
type Input = typeof Input.Type

const payloadOf = ({ question, seed, tag }: Call): unknown => {
  const draw = new Draw(seed)
  const asked = (format: "command" | "query") =>
    ClientRpc.questions(
      Array.from({ length: 1 + draw.below(3) }, () => mutate(formats[format].sound(draw), question, new Uint8Array(9)))
    )
  switch (tag) {
    case "Propose":
      return { commands: asked("command") }
    case "ProposeInSession":
      return {
        commands: asked("command"),
        session: { id: draw.number(1, 2 ** 40), firstUnanswered: 1, sequences: draw.bytes().subarray(0, 18) }
      }
    case "Read":
      return { queries: asked("query"), consistency: draw.from(() => "linearizable", () => "lease", () => "follower") }
    case "ReadStale":
      return { query: mutate(formats.query.sound(draw), question, new Uint8Array(9)), minIndex: draw.below(3) }
    case "Reconfigure":
      return {
        changes: Array.from({ length: draw.below(4) }, () =>
          draw.from<unknown>(
            () => ({ _tag: "Add", id: draw.address(), address: draw.address(), becomes: "Voter" }),
            () => ({ _tag: "Remove", id: "n1" }),
            () => ({ _tag: "Demote", id: draw.address() })
          )),
        preview: draw.below(2) === 0
      }
    case "TransferLeadership":
      return draw.from<object>(() => ({}), () => ({ to: draw.address() }))
    default:
      return undefined
  }
}

type Serialization = RpcSerialization.RpcSerialization["Service"]

const encodePayload = (serialization: Serialization, tag: string, payload: unknown): Uint8Array => {
  const rpc = ClientRpc.ClientRpcs.requests.get(tag) ?? wrong(`there is no RPC named ${tag}`)
  const codec: Schema.Codec<unknown, unknown> = serialization.codecFor(rpc.payloadSchema)
  const encoded = Schema.encodeUnknownSync(codec)(payload)
  return encoded instanceof Uint8Array ? Uint8Array.from(encoded) : wrong("a payload has no bytes")
}

const messageOf = (serialization: Serialization, call: Call, id: number): FromClientEncoded => {
  const tag = call.tag === "ProposeInSession" ? "Propose" : call.tag
  const payload = mutate(encodePayload(serialization, tag, payloadOf(call)), rarely(call.payload), new Uint8Array(5))
  const request = { _tag: "Request", id, tag, payload, headers: [] } as const
  const odd = oddDoubles[call.odd] ?? 0
  switch (envelopes[call.envelope]) {
    case "otherTag":
      return { ...request, tag: "Status" }
    case "noTag":
      return { ...request, tag: "__proto__" }
    case "sameId":
      return { ...request, id: 1 }
    case "textId":
      return { ...request, id: "1" }
    case "oddId":
      return { ...request, id: odd }
    case "notification":
      return { ...request, id: "", isNotification: true }
    case "ack":
      return { _tag: "Ack", requestId: odd }
    case "interrupt":
      return { _tag: "Interrupt", requestId: odd }
    case "ping":
      return { _tag: "Ping" }
    case "eof":
      return { _tag: "Eof" }
    case "headers":
      return { ...request, headers: [["constructor", "x"], ["a\r\nb", "\u0000"]] }
    default:
      return request
  }
}

const exitsIn = (
  serialization: Serialization,
  received: Buffer
): ReadonlyArray<FromServerEncoded> => {
  const parser = serialization.makeUnsafe()
  return RawSocket.webSocketPayloads(received).flatMap((payload) => parser.decode(payload) as Array<FromServerEncoded>)
}

/**
 * The id of the last call on every intact connection. The server must answer it, whatever came
 * before.
 */
const lastId = 1_000_000

const property = (live: LiveServer.LiveServer, serialization: Serialization) =>
  Effect.fnUntraced(function*(input: Input, tally: Tally) {
    const parser = serialization.makeUnsafe()
    const encode = (message: FromClientEncoded): Uint8Array => {
      const encoded = parser.encode(message)
      return encoded instanceof Uint8Array ? Uint8Array.from(encoded) : wrong("a message has no bytes")
    }
    const messages = input.calls.map((call, i) => messageOf(serialization, call, i + 1))
    const payload = encodePayload(serialization, "Status", undefined)
    const last: FromClientEncoded = { _tag: "Request", id: lastId, tag: "Status", payload, headers: [] }
    const stream = rarely(input.stream)
    const frames = rarely(input.frames)
    const pieces = [...messages, last].map(encode)
    const bytes = stream.length === 0 ? pieces : [mutate(Buffer.concat(pieces), stream, pieces[0] ?? new Uint8Array())]
    const framed = Buffer.concat(bytes.map(RawSocket.webSocketFrame))
    const socket = yield* RawSocket.upgraded(live.port, ClientRpc.path, "websocket")
    socket.send(mutate(framed, frames, RawSocket.webSocketFrame(new Uint8Array(3))))
    if (stream.length > 0 || frames.length > 0) {
      socket.finish()
      yield* socket.closed("the server keeps a finished connection open")
      tally.refuse("cut")
    } else yield* answers(serialization, [...messages, last], socket, tally)
    LiveServer.noErrors(live)
    yield* stillServes(live)
  }, Effect.scoped)

const hasDefect = (received: ReadonlyArray<FromServerEncoded>): boolean =>
  received.some(({ _tag }) => _tag === "Defect")

/** Returns whether two calls share an id, or the client sends an end of stream. */
const breaksRules = (sent: ReadonlyArray<FromClientEncoded>): boolean => {
  const ids = sent.flatMap((one) => one._tag === "Request" && one.isNotification !== true ? [String(one.id)] : [])
  return sent.some(({ _tag }) => _tag === "Eof") || new Set(ids).size < ids.length
}

/**
 * Checks that all calls are answered. The server may close the connection only if the client breaks
 * the rules.
 */
const answers = Effect.fnUntraced(function*(
  serialization: Serialization,
  sent: ReadonlyArray<FromClientEncoded>,
  socket: RawSocket.Raw,
  tally: Tally
) {
  const ids = new Set(
    sent.flatMap((one) => one._tag === "Request" && one.isNotification !== true ? [String(one.id)] : [])
  )
  const isAnswered = (received: Buffer): boolean => {
    const answered = new Set(
      exitsIn(serialization, received).flatMap((one) => one._tag === "Exit" ? [String(one.requestId)] : [])
    )
    return [...ids].every((id) => answered.has(id))
  }
  const received = yield* socket.until(
    (bytes) => RawSocket.isWebSocketClosed(bytes) || hasDefect(exitsIn(serialization, bytes)) || isAnswered(bytes),
    "a call is not answered"
  )
  if (hasDefect(exitsIn(serialization, received))) {
    wrong("the failure of one call was reported for the whole connection")
  }
  if (isAnswered(received)) return judge(serialization, sent, exitsIn(serialization, received), tally)
  if (!breaksRules(sent)) {
    wrong(`a call got no answer because of other calls on its connection: ${RawSocket.shown(received)}`)
  }
  tally.refuse("closed")
})

/** Decodes the result of a call of `tag`. */
const exitOf = (serialization: Serialization, tag: string, encoded: unknown): Exit.Exit<unknown, unknown> => {
  const rpc = ClientRpc.ClientRpcs.requests.get(tag)
  const [success, error] = rpc === undefined
    ? [Schema.Never, Schema.Never]
    : [rpc.successSchema, Schema.Union([rpc.errorSchema])]
  const codec: Schema.Codec<Exit.Exit<unknown, unknown>, unknown> = serialization.codecFor(
    Schema.Exit(success, error, Schema.Defect())
  )
  return Schema.decodeUnknownSync(codec)(encoded)
}

const tagOfFailure = (cause: Cause.Cause<unknown>): string =>
  cause.reasons.map((reason) =>
    Cause.isFailReason(reason) && Predicate.hasProperty(reason.error, "_tag") ? String(reason.error._tag) : reason._tag
  ).join()

/** Checks that each call with a unique id has at most one answer, of a type that its RPC allows. */
const judge = (
  serialization: Serialization,
  sent: ReadonlyArray<FromClientEncoded>,
  received: ReadonlyArray<FromServerEncoded>,
  tally: Tally
): void => {
  const requests = sent.flatMap((one) => one._tag === "Request" && one.isNotification !== true ? [one] : [])
  for (const { id, tag } of requests) {
    if (requests.filter((one) => String(one.id) === String(id)).length > 1) continue
    const exits = received.flatMap((one) => one._tag === "Exit" && String(one.requestId) === String(id) ? [one] : [])
    // Answers may arrive in another order than the calls.
    if (exits.length > 1) wrong(`call ${String(id)} is answered ${exits.length} times`)
    for (const { exit } of exits) {
      const decoded = exitOf(serialization, tag, exit)
      if (Exit.isSuccess(decoded)) tally.accept(tag)
      else tally.refuse(`${tag}: ${tagOfFailure(decoded.cause)}`)
    }
  }
}

const probe = { _tag: "Put", key: "probe", value: Uint8Array.of(1) } as const

/**
 * Checks that other clients are still served, and that every stored key is valid Unicode within the
 * length limit.
 */
const stillServes = Effect.fnUntraced(function*({ node }: LiveServer.LiveServer) {
  const store = Protocol.wire.on(node)
  const written = yield* store.propose(probe)
  if (written._tag !== "Written") wrong(`a valid write is answered ${written._tag}`)
  const listed = yield* store.read({ _tag: "List", prefix: "", limit: 1000 })
  if (listed._tag !== "Listed") return wrong(`a valid list is answered ${listed._tag}`)
  for (const { key } of listed.items) {
    const problem = Protocol.keyProblem(key)
    if (problem === undefined && !key.includes("\ufffd")) continue
    // Deletes the key, so that the next input does not report it again.
    yield* store.propose({ _tag: "Delete", key })
    wrong(`the store has the key ${JSON.stringify(key)}, which no input has written: ${problem ?? "it was not UTF-8"}`)
  }
})

export const rpc = boundary({
  name: "rpc",
  claim:
    "a call that makes no sense fails alone, an invalid stream loses its connection, and all other clients are served",
  casesInTest: 150,
  isLive: true,
  weight: 2,
  sees: ["Propose", "Propose: Die", "Read", "Status", "cut", "closed"],
  inputs: Arbitrary.schema(Input),
  open: Effect.gen(function*() {
    const live = yield* LiveServer.make
    const serialization = yield* Effect.provide(RpcSerialization.RpcSerialization, ClientRpc.serialization)
    return property(live, serialization)
  })
})
