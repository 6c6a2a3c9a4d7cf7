/**
 * Repeats a load with ten times as many keys, connections, sessions, watches and leases. The cost
 * of an operation should not depend on their number.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as RpcClient from "effect/rpc/RpcClient"
import * as Socket from "effect/socket/Socket"
import { ClientRpcs, path, serialization } from "../../src/layers/client-protocol/ClientRpc.ts"
import * as WebSocketRoute from "../../src/layers/http/WebSocketRoute.ts"
import * as Loaded from "../harness/loaded.ts"
import * as Table from "../harness/table.ts"
import * as Leases from "./leases.ts"
import * as Watches from "./watches.ts"

interface Options {
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

/** Opens sessions, which stay open after the connection. */
const openSessions = Effect.fnUntraced(
  function*(url: string, count: number) {
    const address = WebSocketRoute.address(url, path)
    if ("problem" in address) return yield* Effect.die(address.problem)
    const socket = yield* Effect.provideService(
      Socket.makeWebSocket(address.url),
      Socket.WebSocketConstructor,
      WebSocketRoute.constructor()
    )
    const protocol = yield* Effect.provideService(RpcClient.makeProtocolSocket(), Socket.Socket, socket)
    const client = yield* Effect.provideService(RpcClient.make(ClientRpcs), RpcClient.Protocol, protocol)
    const opened = Effect.retry(client.OpenSession(), { times: 100 })
    yield* Effect.forEach(Array.from({ length: count }), () => opened, { concurrency: 100, discard: true })
  },
  Effect.scoped,
  Effect.provide(serialization)
)

export const bench = Effect.fnUntraced(function*({ nodeOptions, rounds, seconds }: Options) {
  const loaded = yield* Loaded.start({ size: 3, nodeOptions })
  const load = { shape: "coalesced", operation: "put", inFlight: 256, seconds, keys: 10_000, valueBytes: 100 } as const
  yield* Table.progress("warming up")
  yield* Loaded.warmUp(loaded, load)
  const { url } = yield* loaded.cluster.leader
  const store = yield* Leases.clientOf(loaded.cluster.urls)
  const watching = yield* Leases.clientOf([url])
  const rows: Array<{ readonly name: string; readonly count: number } & Loaded.Reading> = []
  yield* Console.log("256 in flight                            per s   p50 ms      p99  leader us")
  const measure = Effect.fnUntraced(function*(name: string, count: number, changed: Partial<Loaded.Load> = {}) {
    const readings: Array<Loaded.Reading> = []
    for (let i = 0; i < rounds; i++) readings.push(yield* Loaded.measure(loaded, { ...load, ...changed }))
    const median = (of: (reading: Loaded.Reading) => number) => Table.median(readings.map(of))
    const reading = readings.toSorted((a, b) => a.perSecond - b.perSecond)[rounds >> 1]
    if (reading === undefined) return
    rows.push({ name, count, ...reading })
    yield* Console.log([
      `${name}: ${count.toLocaleString("en")}`.padEnd(36),
      Table.cell(median(({ perSecond }) => perSecond), 9),
      Table.cell(median(({ p50Ms }) => p50Ms), 8, 2),
      Table.cell(median(({ p99Ms }) => p99Ms), 8, 2),
      Table.cell(median(({ leaderCpuMicros }) => leaderCpuMicros), 10, 1)
    ].join(" "))
  })

  for (const count of [50, 500]) {
    const unary = { shape: "unary", inFlight: 500, connections: count } as const
    yield* measure("puts, connections", count, unary)
    yield* measure("gets, connections", count, { ...unary, operation: "get" })
  }
  for (const count of [1000, 10_000]) {
    yield* Effect.scoped(Effect.andThen(
      Watches.watch(watching, count, (i) => `watched/${i}`),
      measure("puts, idle watches", count)
    ))
  }
  for (const count of [1000, 10_000]) {
    yield* Effect.scoped(Effect.andThen(
      Leases.hold(Array.from({ length: count }, () => store)),
      measure("puts, leases", count)
    ))
  }
  for (const count of [900, 9000]) {
    // The leader may have changed under load.
    yield* openSessions((yield* loaded.cluster.leader).url, count)
    yield* measure("puts, sessions", count)
  }
  for (const keys of [10_000, 100_000, 1_000_000]) {
    // Puts every key once.
    for (let done = 0; done < keys;) {
      done += (yield* Loaded.measure(loaded, { ...load, inFlight: 1000, keys, seconds: 4 })).operations
      yield* Table.progress(`${done} of ${keys} keys`)
    }
    yield* measure("puts, keys", keys, { keys })
    yield* measure("gets, keys", keys, { keys, operation: "get" })
  }
  return { rows }
})
