/**
 * A process that puts load on a cluster, started by other benchmarks.
 *
 * The load has one of two shapes. `coalesced` is the normal `RaftClient`, which sends simultaneous
 * calls in one batch but acknowledges each separately. `unary` sends one message per operation over
 * several connections, as a client of etcd does.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as RpcClient from "effect/rpc/RpcClient"
import * as Schedule from "effect/Schedule"
import * as Socket from "effect/socket/Socket"
import { randomBytes } from "node:crypto"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as FrameClient from "../../src/layers/client-protocol/client/FrameClient.ts"
import { path, serialization } from "../../src/layers/client-protocol/ClientRpc.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as WebSocketRoute from "../../src/layers/http/WebSocketRoute.ts"
import type { Answers } from "../../src/services/client/Connection.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as Rounds from "./rounds.ts"

export interface Round extends Rounds.Timing {
  readonly shape: "coalesced" | "unary"
  readonly operation: "put" | "get"
  readonly endpoints: ReadonlyArray<string>
  /** The URL of the leader, to which unary clients connect. */
  readonly leader: string
  readonly connections: number
  readonly keys: number
  readonly valueBytes: number
}

/** Longer than the largest value, 8 MiB. */
const random = randomBytes(9 << 20)

const valueOf = (n: number, valueBytes: number): Uint8Array => {
  const from = (n * 7919) % (random.length - valueBytes)
  return random.subarray(from, from + valueBytes)
}

const keyOf = (n: number, keys: number): string => `key-${n % keys}`

type Operation = (n: number) => Effect.Effect<unknown, unknown>

interface Store {
  readonly propose: (command: Protocol.Command) => Effect.Effect<unknown, unknown>
  readonly read: (query: Protocol.Query) => Effect.Effect<unknown, unknown>
}

const operationOf = (store: Store, { keys, operation, valueBytes }: Round): Operation =>
  operation === "put"
    ? (n) => store.propose({ _tag: "Put", key: keyOf(n, keys), value: valueOf(n, valueBytes) })
    : (n) => store.read({ _tag: "Get", key: keyOf(n, keys) })

const coalesced = (round: Round) =>
  Layer.build(RaftClientHttp.layer({ endpoints: round.endpoints, deadlineMs: 20_000 })).pipe(
    Effect.map((context) => operationOf(Protocol.wire.on(Context.get(context, RaftClient)), round))
  )

const only = <E>(answers: Answers<E>): Exit.Exit<Uint8Array, E> => answers[0] ?? Exit.die("no answer")

/** Opens a connection that sends each operation as its own message. */
const connection = Effect.fnUntraced(function*(round: Round) {
  const address = WebSocketRoute.address(round.leader, path)
  if ("problem" in address) return yield* Effect.die(address.problem)
  const framed = yield* FrameClient.open({ url: address.httpUrl, ca: undefined, headers: {}, timeoutMs: 5000 })
  if (typeof framed === "string") return yield* Effect.die("the server refuses frames")
  yield* RpcClient.makeProtocolSocket({ retryPolicy: Schedule.recurs(0) }).pipe(
    Effect.provideService(Socket.Socket, framed.socket)
  )
  const store = Protocol.wire.on({
    propose: (command: Uint8Array) => Effect.flatMap(framed.propose([{ command, sequenced: undefined }]), only),
    read: (query: Uint8Array) => Effect.flatMap(framed.read([query], "linearizable"), only)
  })
  return operationOf(store, round)
})

const unary = (round: Round) =>
  Effect.map(
    Effect.forEach(Array.from({ length: round.connections }), () => connection(round)),
    (all): Operation => (n) => all[n % all.length]?.(n) ?? Effect.die("no connection")
  )

/** Counts operations across all rounds, so that all keys are used. */
let count = 0

const run = Effect.fnUntraced(function*(round: Round) {
  const operate = yield* (round.shape === "coalesced" ? coalesced(round) : unary(round))
  return yield* Rounds.measure(round, () => operate(count++))
}, Effect.scoped)

NodeRuntime.runMain(
  Rounds.answer(run).pipe(
    Effect.provide(serialization),
    Effect.provideService(Socket.WebSocketConstructor, WebSocketRoute.constructor()),
    Effect.provideService(References.MinimumLogLevel, "Warn")
  )
)
