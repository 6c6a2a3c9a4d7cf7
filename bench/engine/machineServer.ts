/** One server of `machines.ts`. Its arguments are the built package, and options as JSON. */
import type * as EffectTypes from "effect/Effect"
import type * as LayerTypes from "effect/Layer"
import type * as ManagedRuntimeTypes from "effect/ManagedRuntime"
import type * as ReferencesTypes from "effect/References"
import type * as SchemaTypes from "effect/Schema"
import { createRequire } from "node:module"
import { join } from "node:path"
import { type PerformanceEntry, PerformanceObserver } from "node:perf_hooks"
import { setTimeout as sleep } from "node:timers/promises"
import type * as Titan from "../../src/index.ts"

interface Options {
  readonly kind: string
  readonly seconds: number
  readonly id: string
  readonly peers: Readonly<Record<string, string>>
  readonly directory: string
}

const root = process.argv[2] ?? "."
const { kind, seconds, ...options }: Options = JSON.parse(process.argv[3] ?? "{}")
const load = createRequire(join(root, "package.json"))
const Effect: typeof EffectTypes = load("effect/Effect")
const Layer: typeof LayerTypes = load("effect/Layer")
const ManagedRuntime: typeof ManagedRuntimeTypes = load("effect/ManagedRuntime")
const References: typeof ReferencesTypes = load("effect/References")
const Schema: typeof SchemaTypes = load("effect/Schema")
const { RaftClient, RaftNode, Server, StateMachine, Storage }: typeof Titan = load("./dist/index.js")

const Shop = Schema.Record(
  Schema.String,
  Schema.Struct({ note: Schema.String, cents: Schema.Int, isPaid: Schema.Boolean })
)

/** Returns 100 kB of orders. */
const shopOf = (shop: number): typeof Shop.Type =>
  Object.fromEntries(Array.from({ length: 1000 }, (_, i) => [
    `order-${shop}-${i}`,
    { note: `${shop} ${i}`.padEnd(58, "."), cents: i, isPaid: i % 2 === 0 }
  ]))

const Json = Schema.fromJsonString(Schema.Int)
const schemas = { command: Json, result: Json, query: Json, answer: Json }

/** In both machines, the command 0 counts, and any other adds a shop. */
const Typed = StateMachine.make({
  ...schemas,
  state: Schema.Struct({ count: Schema.Int, shops: Schema.Array(Shop) }),
  initial: { count: 0, shops: [] },
  apply: ({ count, shops }, shop) => ({
    state: { count: count + 1, shops: shop === 0 ? shops : [...shops, shopOf(shop)] },
    result: count
  }),
  respond: ({ shops }) => shops.length
})

interface State {
  count: number
  readonly shops: Array<typeof Shop.Type>
}

const plain = {
  initial: { count: 0, shops: [] },
  apply: (state: State, shop: number): number => shop === 0 ? state.count++ : state.shops.push(shopOf(shop)),
  query: ({ shops }: State): number => shops.length
}

/**
 * The time in which the server reads its snapshot. The rest of a start has long turns of its own.
 */
const restoring = { fromMs: 0, toMs: Infinity }

const timeRestoring = Effect.acquireRelease(
  Effect.sync(() => restoring.fromMs ||= performance.now()),
  () => Effect.sync(() => restoring.toMs = performance.now())
)

const timedStorage: Titan.Server.WithLayers<Titan.Storage.StorageError> = {
  storage: (_, standard) =>
    Layer.effect(
      Storage.Storage,
      Effect.map(
        Storage.Storage,
        (inner) => ({ ...inner, openSnapshot: Effect.andThen(timeRestoring, inner.openSnapshot) })
      )
    ).pipe(Layer.provide(standard))
}

// Versions without `around` have no option `storage` either.
const common = { ...options, ...("around" in StateMachine && timedStorage), client: { deadlineMs: 120_000 } }
const server: LayerTypes.Layer<Titan.RaftClient.RaftClient | Titan.RaftNode.RaftNode, unknown> = kind === "make"
  ? Server.layer({ ...common, stateMachine: Typed.layer })
  : Server.layer({ ...common, machines: { plain } })
const runtime = ManagedRuntime.make(
  server.pipe(
    Layer.provideMerge(Layer.succeed(References.MinimumLogLevel, "Error"))
  )
)
const access = Effect.map(RaftClient.RaftClient, (client) => Typed.on(client, kind === "make" ? undefined : "plain"))
const propose = (shop: number) => Effect.flatMap(access, (one) => one.propose(shop))

const mark = () => ({ atMs: performance.now(), ...process.threadCpuUsage() })

/** Returns the longest processor time of a turn of the event loop, without garbage collection. */
const longestTurnMs = async (work: () => Promise<unknown>, during = { fromMs: 0, toMs: Infinity }): Promise<number> => {
  const pauses: Array<PerformanceEntry> = []
  const observer = new PerformanceObserver((list) => pauses.push(...list.getEntries()))
  observer.observe({ entryTypes: ["gc"] })
  const marks = [mark()]
  const probe = setInterval(() => marks.push(mark()), 1)
  await work()
  await sleep(50)
  clearInterval(probe)
  observer.disconnect()
  return marks.reduce((longest, end, i) => {
    const start = marks[i - 1] ?? end
    if (end.atMs < during.fromMs || start.atMs > during.toMs) return longest
    const endMs = Math.min(end.atMs, during.toMs)
    const within = pauses.filter(({ startTime }) => startTime >= start.atMs && startTime < endMs)
    const ownMs = endMs - start.atMs - within.reduce((sum, { duration }) => sum + duration, 0)
    return Math.max(longest, Math.min(ownMs, (end.user + end.system - start.user - start.system) / 1000))
  }, 0)
}

let sizeBytes = 0

/** Sends commands for so long, and returns their number per second. */
const rateDuring = async (forSeconds: number): Promise<number> => {
  let count = 0
  const endMs = performance.now() + forSeconds * 1000
  const caller = Effect.whileLoop({
    while: () => performance.now() < endMs,
    body: () => propose(0),
    step: () => count++
  })
  await runtime.runPromise(Effect.all(Array.from({ length: 64 }, () => caller), { concurrency: "unbounded" }))
  return count / forSeconds
}

const addShops = async (from: number, to: number): Promise<number> => {
  for (let shop = from; shop <= to; shop++) await runtime.runPromise(propose(shop))
  return to
}

/** Is `NaN` for a version that compares no states. */
const hashingSeconds = async (): Promise<number> =>
  (await runtime.runPromise(Effect.flatMap(RaftNode.RaftNode, (node) => node.measures))).hashingSeconds ?? NaN

/** Returns the percentage of this server's processor time that hashing takes under load. */
const hashingPercent = async (): Promise<number> => {
  const before = await hashingSeconds()
  if (Number.isNaN(before)) return 0
  const usedBefore = process.cpuUsage()
  await rateDuring(30)
  const { system, user } = process.cpuUsage(usedBefore)
  return 100 * (await hashingSeconds() - before) / ((system + user) / 1e6)
}

const tasks = {
  start: () => longestTurnMs(() => runtime.context(), restoring),
  rate: () => rateDuring(seconds),
  fillSome: () => addShops(1, 5),
  hashing: hashingPercent,
  fill: () => addShops(6, 1000),
  shops: () => runtime.runPromise(Effect.flatMap(access, (one) => one.read(0))),
  snapshot: () =>
    longestTurnMs(async () => {
      sizeBytes = (await runtime.runPromise(Effect.flatMap(RaftNode.RaftNode, (node) => node.takeSnapshot))).sizeBytes
    }),
  size: async () => sizeBytes,
  term: async () => (await runtime.runPromise(Effect.flatMap(RaftNode.RaftNode, (node) => node.status))).term
}

export type Task = keyof typeof tasks

process.on("message", async (task: Task) => process.send?.(await tasks[task]()))
process.on("disconnect", () => process.exit())
