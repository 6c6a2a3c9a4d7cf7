/**
 * Measures Effect's services on the replicated store: a rate limit that 64 callers in four programs
 * use at the same time, with one key and with a key each; calls through a closed circuit; and cache
 * entries that expire.
 */
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import { BackingPersistence } from "effect/persistence/Persistence"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as Schedule from "effect/Schedule"
import * as Persistence from "../src/features/persistence/Persistence.ts"
import * as KeyValueClient from "../src/layers/kv/KeyValueClient.ts"
import * as LocalCluster from "../test/processes/LocalCluster.ts"
import * as Directory from "./directory.ts"
import * as Leases from "./leases.ts"
import * as Table from "./table.ts"

const programs = 4
const callers = 64

interface Options {
  readonly seconds: number
  readonly nodeOptions: ReadonlyArray<string>
}

/** Returns the services of one program, which has a client of its own. */
const services = Effect.fnUntraced(function*(endpoints: ReadonlyArray<string>) {
  const store = Layer.succeed(KeyValueClient.KeyValueClient, yield* Leases.clientOf(endpoints))
  const circuit = { tripPolicy: CircuitBreaker.consecutive(5), openDuration: "30 seconds" } as const
  const layer = Layer.mergeAll(
    Layer.provide(RateLimiter.layer, Persistence.layerRateLimiterStore()),
    Layer.provide(CircuitBreaker.layer(circuit), Persistence.layerCircuitBreakerStore()),
    Persistence.layerBacking
  )
  const context = yield* Layer.build(Layer.fresh(Layer.provide(layer, store)))
  return {
    limiter: Context.get(context, RateLimiter.RateLimiter),
    breaker: Context.get(context, CircuitBreaker.CircuitBreaker),
    cache: yield* Context.get(context, BackingPersistence).make("bench")
  }
})

type Services = Effect.Success<ReturnType<typeof services>>

type Call = (program: Services, caller: number, count: number) => Effect.Effect<unknown, unknown>

export const bench = Effect.fnUntraced(function*({ nodeOptions, seconds }: Options) {
  const cluster = yield* LocalCluster.make({ size: 3, nodeOptions, root: yield* Directory.make })
  const store = yield* Leases.clientOf(cluster.urls)
  // A new cluster accepts transactions a moment after its first election.
  yield* Effect.retry(store.describe, { times: 50, schedule: Schedule.spaced("200 millis") })
  const all = yield* Effect.forEach(Array.from({ length: programs }), () => services(cluster.urls))
  const rows: Array<
    { readonly name: string; readonly perSecond: number; readonly p50Ms: number; readonly p99Ms: number }
  > = []
  const measure = Effect.fnUntraced(function*(name: string, call: Call) {
    const counts = all.map(() => 0)
    const times: Array<number> = []
    const endMs = performance.now() + seconds * 1000
    const loop = Effect.fnUntraced(function*(caller: number) {
      const program = all[caller % programs]
      if (program === undefined) return
      for (let startMs = performance.now(); startMs < endMs;) {
        yield* call(program, caller, times.length)
        const now = performance.now()
        times.push(now - startMs)
        counts[caller % programs] = (counts[caller % programs] ?? 0) + 1
        startMs = now
      }
    })
    yield* Effect.forEach(Array.from({ length: callers }, (_, i) => i), loop, { concurrency: "unbounded" })
    times.sort((a, b) => a - b)
    const at = (share: number): number => times[Math.floor(times.length * share)] ?? 0
    const row = { name, perSecond: times.length / seconds, p50Ms: at(0.5), p99Ms: at(0.99), maxMs: at(0.99999) }
    rows.push(row)
    const cells = [row.perSecond, row.p50Ms, row.p99Ms, row.maxMs].map((value) => Table.cell(value, 9, 1))
    const shares = counts.map((count) => Math.round(100 * count / times.length)).join(" ")
    yield* Console.log([name.padEnd(34), ...cells, `  ${shares}`].join(" "))
  })
  const options = { limit: 1e9, window: "1 hour" } as const
  yield* Console.log("                                       per s    p50 ms       p99       max   % of each program")
  yield* measure("warm-up", ({ limiter }, caller) => limiter.consume({ ...options, key: `w${caller}` }))
  yield* measure("fixed window, one key", ({ limiter }) => limiter.consume({ ...options, key: "hot" }))
  yield* measure(
    "token bucket, one key",
    ({ limiter }) => limiter.consume({ ...options, key: "hot", algorithm: "token-bucket" })
  )
  yield* measure("fixed window, 64 keys", ({ limiter }, caller) => limiter.consume({ ...options, key: `k${caller}` }))
  yield* measure(
    "refused by one full window",
    ({ limiter }) => Effect.ignore(limiter.consume({ key: "full", limit: 1, window: "1 hour" }))
  )
  yield* measure("calls through one closed circuit", ({ breaker }) => breaker.execute(Effect.void, { key: "hot" }))
  yield* measure(
    "cache entries that expire",
    ({ cache }, caller, count) => cache.set(`${caller}/${count}`, { text: "x".repeat(200) }, Duration.minutes(1))
  )
  return { rows }
})
