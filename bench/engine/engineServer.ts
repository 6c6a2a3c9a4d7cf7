/**
 * One of Titan's servers in `versusHashicorp.ts`. Its argument is a `Place` as JSON. It reads a
 * `Round` from each input line, and prints the calls per second, or `null` if it doesn't lead.
 */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as HttpRouter from "effect/http/HttpRouter"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { createServer } from "node:http"
import { createInterface } from "node:readline"
import {
  Configuration,
  JobQueue,
  KeyValueClient,
  RaftClient,
  RaftHttp,
  RaftNode,
  Server,
  StateMachine,
  StorageFile,
  TransportHttp
} from "titan-raft"
import { Counter } from "../../examples/counter.ts"
import * as Allocations from "./allocations.ts"

export interface Place {
  /**
   * `layers` composes the README's Layers, which talk by Effect RPC. `named` runs the counter
   * beside the store, and calls through `RaftClient`. Only `bankServer.ts` has `map` and `ledger`.
   */
  readonly kind: "server" | "layers" | "named" | "map" | "ledger"
  /** 1 selects the README's counter. */
  readonly accounts: number
  readonly id: string
  readonly peers: Readonly<Record<string, string>>
  readonly directory: string
  /** Only `bankServer.ts` writes an archive. */
  readonly archive?: string | undefined
}

export interface Round {
  /** Every server answers `bytes`, with its allocations since the last such round. */
  readonly operation: "write" | "read" | "put" | "job" | "bytes"
  readonly callers: number
  readonly seconds: number
  /** The round goes on until it has made this many calls. */
  readonly timesMin: number
}

const { accounts, directory, id, kind, peers }: Place = JSON.parse(process.argv[2] ?? "{}")

const balanceOf = (balances: HashMap.HashMap<number, number>, account: number): number =>
  Option.getOrElse(HashMap.get(balances, account), () => 0)

const Bank = StateMachine.make({
  command: Schema.Struct({ account: Schema.Int, add: Schema.Int }),
  result: Schema.Int,
  query: Schema.Int,
  answer: Schema.Int,
  state: Schema.HashMap(Schema.Int, Schema.Int),
  initial: HashMap.empty(),
  apply: (balances, { account, add }) => {
    const balance = balanceOf(balances, account) + add
    return { state: HashMap.set(balances, account, balance), result: balance }
  },
  respond: balanceOf
})

/** A prime step visits every account once before it repeats one. */
const accountOf = (n: number): number => n * 7919 % accounts

type Call = (n: number) => Effect.Effect<unknown, unknown>

type Operations = Partial<Record<Round["operation"], Call>>

const operationsOn = (node: RaftNode.RaftNode["Service"]): Operations => {
  if (accounts === 1) {
    const counter = Counter.on(node)
    return { write: () => counter.propose({ add: 1 }), read: () => counter.read() }
  }
  const bank = Bank.on(node)
  return { write: (n) => bank.propose({ account: accountOf(n), add: 1 }), read: (n) => bank.read(accountOf(n)) }
}

const operationsThrough = Effect.fnUntraced(function*(client: RaftClient.RaftClient["Service"]) {
  const counter = Counter.on(client, "counter")
  const store = KeyValueClient.make(client)
  const jobs = yield* Effect.provideService(
    JobQueue.make<string>({ name: "jobs" }),
    KeyValueClient.KeyValueClient,
    store
  )
  const value = "x".repeat(100)
  return {
    write: () => counter.propose({ add: 1 }),
    read: () => counter.read(),
    put: (n) => store.put(`key${n % 1000}`, value),
    job: () => jobs.add(value)
  } satisfies Operations
})

/** Records no latencies, unlike `closedLoop`, because that would slow down the server. */
const measure = Effect.fnUntraced(function*({ callers, seconds, timesMin }: Round, call: Call) {
  let begun = 0
  const beganMs = performance.now()
  const caller = Effect.gen(function*() {
    while (performance.now() - beganMs < 1000 * seconds || begun < timesMin) yield* call(begun++)
  })
  yield* Effect.all(Array.from({ length: callers }, () => caller), { concurrency: "unbounded", discard: true })
  return 1000 * begun / (performance.now() - beganMs)
})

const answerRounds = Effect.gen(function*() {
  const node = yield* RaftNode.RaftNode
  const client = yield* Effect.serviceOption(RaftClient.RaftClient)
  const operations: Operations = kind === "named"
    ? yield* operationsThrough(Option.getOrThrow(client))
    : operationsOn(node)
  const leads = Effect.map(node.status, ({ role }) => role === "Leader")
  const nullIfReplaced = Effect.fnUntraced(function*(error: unknown) {
    // The status can lag behind the refusal.
    if (yield* Effect.delay(leads, "50 millis")) return yield* Effect.fail(error)
    yield* Console.error("Titan's leader has changed, so this round is repeated")
    return null
  })
  const answer = Effect.fnUntraced(function*(line: string) {
    const round: Round = JSON.parse(line)
    const call = operations[round.operation]
    if (call === undefined) return yield* Console.log(String(Allocations.take()))
    if (!(yield* leads)) return yield* Console.log("null")
    yield* Console.log(JSON.stringify(yield* Effect.catch(measure(round, call), nullIfReplaced)))
  })
  yield* Stream.runForEach(Stream.fromAsyncIterable(createInterface({ input: process.stdin }), String), answer)
})

const stateMachine = accounts === 1 ? Counter.layer : Bank.layer

const composed = (): Layer.Layer<RaftNode.RaftNode, unknown> => {
  const urls = new Map(Object.entries(peers))
  const { hostname, port } = new URL(urls.get(id) ?? "")
  const node = RaftNode.layer({ configuration: Configuration.ofVoters([...urls.keys()], urls) }).pipe(
    Layer.provide(stateMachine),
    Layer.provideMerge(TransportHttp.layer({ id, urls })),
    Layer.provide(StorageFile.layer({ directory, clusterId: "bench", nodeId: id }))
  )
  const listening = { host: hostname, port: Number(port), websocket: RaftHttp.websocket }
  return HttpRouter.serve(RaftHttp.layer, { disableLogger: true }).pipe(
    Layer.provide(NodeHttpServer.layer(createServer, listening)),
    Layer.provideMerge(node)
  )
}

const server = (): Layer.Layer<RaftNode.RaftNode, unknown> =>
  kind === "named"
    ? Server.layer({ id, peers, directory, machines: { counter: Counter } })
    : Server.layer({ id, peers, directory, stateMachine })

answerRounds.pipe(
  Effect.provide(kind === "layers" ? composed() : server()),
  Effect.tapCause(Effect.logError),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.provideService(Logger.LogToStderr, true),
  NodeRuntime.runMain({ disableErrorReporting: true })
)
