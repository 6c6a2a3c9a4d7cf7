/**
 * Measures the processor time that leases take on the leader, at a fixed rate of puts: 10,000
 * leases of one client, and 200 clients with one lease each. Each lease is renewed once a second.
 *
 * The rate is fixed, because a closed loop of puts would use whatever the leases leave, and the
 * clients share the cores with the servers. Afterwards, it shows the effect on a full load too.
 */
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RaftClientHttp from "../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../src/services/RaftClient.ts"
import * as Loaded from "./loaded.ts"
import * as Table from "./table.ts"

const leases = 10_000
const clients = 200
const putsPerSecond = 4000

interface Options {
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

export const clientOf = (endpoints: ReadonlyArray<string>) =>
  Effect.map(
    Layer.build(RaftClientHttp.layer({ endpoints, deadlineMs: 20_000 })),
    (context) => KeyValueClient.make(Context.get(context, RaftClient))
  )

export type Store = Effect.Success<ReturnType<typeof clientOf>>

/** Keeps a lease of each store until the scope closes. Counts those that are lost. */
export const hold = Effect.fnUntraced(function*(stores: ReadonlyArray<Store>) {
  const lost = { count: 0 }
  // Clients renew three times in the time to live.
  const held = yield* Effect.forEach(stores, (store) => store.lease({ ttl: "3 seconds" }), { concurrency: 200 })
  for (const lease of held) {
    yield* Effect.forkScoped(Effect.catch(lease.lost, () => Effect.sync(() => lost.count++)))
  }
  return lost
})

export const bench = Effect.fnUntraced(function*({ nodeOptions, rounds, seconds }: Options) {
  const loaded = yield* Loaded.start({ size: 3, nodeOptions })
  const load = { shape: "coalesced", operation: "put", inFlight: 1000, keys: 10_000, valueBytes: 256, seconds } as const
  yield* Table.progress("warming up")
  yield* Loaded.warmUp(loaded, load)
  const one = yield* clientOf(loaded.cluster.urls)
  const many = yield* Effect.forEach(Array.from({ length: clients }), () => clientOf(loaded.cluster.urls))
  const rows: Array<{ readonly name: string; readonly leaderPercent: number } & Loaded.Reading> = []
  const measure = Effect.fnUntraced(function*(name: string, stores: ReadonlyArray<Store>, rate?: number) {
    const lost = yield* hold(stores)
    const reading = yield* Loaded.measure(loaded, rate === undefined ? load : { ...load, rate })
    const leaderPercent = reading.leaderCpuMicros * reading.perSecond / 10_000
    rows.push({ name, leaderPercent, ...reading })
    const { p50Ms, p99Ms, perSecond } = reading
    const figures = [perSecond, leaderPercent, p50Ms, p99Ms, lost.count].map((value) => Table.cell(value, 9, 1))
    yield* Console.log([name.padEnd(34), ...figures].join(" "))
  })
  yield* Console.log("                                      puts/s leader %    p50 ms       p99      lost")
  const ofOne = Array.from({ length: leases }, () => one)
  for (let round = 0; round < rounds; round++) {
    yield* Effect.scoped(measure("no leases", [], putsPerSecond))
    yield* Effect.scoped(measure(`${leases} leases of one client`, ofOne, putsPerSecond))
    yield* Effect.scoped(measure(`${clients} clients with one lease`, many, putsPerSecond))
    yield* Effect.scoped(measure("full load, no leases", []))
    yield* Effect.scoped(measure(`full load, ${leases} leases`, ofOne))
  }
  return { rows }
})
