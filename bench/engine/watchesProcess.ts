/** The server and the streams of `watches.ts`. Its arguments are the built package, and JSON. */
import type * as EffectModule from "effect/Effect"
import type * as QueueModule from "effect/Queue"
import type * as ReferencesModule from "effect/References"
import type * as ResultModule from "effect/Result"
import type * as RpcModule from "effect/rpc/Rpc"
import type * as SchemaModule from "effect/Schema"
import type * as StreamModule from "effect/Stream"
import { hash } from "node:crypto"
import { createRequire } from "node:module"
import { join } from "node:path"
import type * as Titan from "../../src/index.ts"

export interface Options {
  readonly streams: number
  readonly queries: number
  /** The bytes that a query hashes. */
  readonly work: number
  readonly commands: number
  readonly port: number
  readonly directory: string
}

export interface Figures {
  readonly cpuMsPerCommand: number
  readonly runsPerCommand: number
  readonly cpuMsPerQuery: number
}

const { commands, directory, port, queries, streams, work }: Options = JSON.parse(process.argv[3] ?? "{}")
const load = createRequire(join(process.argv[2] ?? ".", "package.json"))
const Effect: typeof EffectModule = load("effect/Effect")
const Queue: typeof QueueModule = load("effect/Queue")
const References: typeof ReferencesModule = load("effect/References")
const Result: typeof ResultModule = load("effect/Result")
const Schema: typeof SchemaModule = load("effect/Schema")
const Stream: typeof StreamModule = load("effect/Stream")
const Rpc: typeof RpcModule = load("effect/rpc/Rpc")
const { Machine, Server }: typeof Titan = load("./dist/index.js")

const payload = { lot: Schema.Int }
const Lots = Machine.make("lots", {
  commands: [Rpc.make("Bid", { payload })],
  queries: [Rpc.make("Price", { payload, success: Schema.Int })]
})

let runs = 0
let queryMs = 0

const hashed = new Uint8Array(work)

/**
 * Runs in native code, so that it costs the same in every checkout. V8 leaves a loop that is called
 * very often in its middle compiler, Maglev, where it takes three times as long.
 */
const feesOf = (): number => hash("md5", hashed).length

const cpuMsSince = (before: NodeJS.CpuUsage): number => {
  const { system, user } = process.cpuUsage(before)
  return (system + user) / 1000
}

const LotsLive = Lots.implement({ state: Schema.Array(Schema.Int), initial: Array.from({ length: queries }, () => 0) })(
  {
    Bid: (prices, { lot }) => Result.succeed({ state: prices.with(lot, (prices[lot] ?? 0) + 1) }),
    Price: (prices, { lot }) => {
      runs++
      const before = process.cpuUsage()
      const fees = feesOf()
      queryMs += cpuMsSince(before)
      return Result.succeed((prices[lot] ?? 0) + fees)
    }
  }
)

/** Waits until no query runs, because two close commands would share some runs. */
const settled = Effect.gen(function*() {
  for (let seen = -1; seen !== runs;) {
    seen = runs
    yield* Effect.sleep(120)
  }
})

const program = Effect.gen(function*() {
  const lots = yield* Lots.client
  const answers = yield* Queue.unbounded<number>()
  const received = (count: number) => Effect.replicateEffect(Queue.take(answers), count, { discard: true })
  for (let i = 0; i < streams; i++) {
    const watch = lots.watch.Price({ lot: i % queries })
    yield* Effect.forkScoped(Stream.runForEach(watch, (price) => Queue.offer(answers, price)))
  }
  yield* received(streams)
  const bids = Effect.forEach(
    Array.from({ length: commands }, (_, i) => i % queries),
    (lot) => Effect.all([lots.Bid({ lot }), received(streams / queries), settled])
  )
  // The first round warms up.
  yield* bids
  runs = 0
  queryMs = 0
  const before = process.cpuUsage()
  yield* bids
  const cpuMsPerCommand = cpuMsSince(before) / commands
  return { cpuMsPerCommand, runsPerCommand: runs / commands, cpuMsPerQuery: queryMs / runs } satisfies Figures
})

const TitanLive = Machine.serve([LotsLive], (machines) =>
  Server.layer({
    id: "n1",
    peers: { n1: `http://127.0.0.1:${port}` },
    directory,
    machines,
    client: { deadlineMs: "60 seconds" }
  }))

const figures = await Effect.runPromise(program.pipe(
  Effect.scoped,
  Effect.provide(TitanLive),
  Effect.provideService(References.MinimumLogLevel, "None")
))
process.stdout.write(JSON.stringify(figures))
