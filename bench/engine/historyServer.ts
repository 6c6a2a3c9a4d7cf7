/**
 * One server of `history.ts`. Its argument is a `Place` as JSON. It reads a `Request` from each
 * input line, and prints the answer as JSON.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { createInterface } from "node:readline"
import { Database, Machine, RaftNode, Server } from "titan-raft"
import { handlers, options } from "../../examples/wallet/handlers.ts"
import { databases, HistoryLive } from "../../examples/wallet/history.ts"
import { procedures, Wallet } from "../../examples/wallet/wallet.ts"
import type { Place } from "./engineServer.ts"

/** `transfer` sends this server's third of the transfers from `from` up to `to`. */
export type Request =
  | { readonly work: "open" }
  | { readonly work: "transfer" | "count"; readonly from: number; readonly to: number }
  | { readonly work: "memory" }

export interface Tally {
  /** The most events whose handling this server's log did not show yet. */
  readonly backlog: number
  /** The events that still waited after this server's last transfer, and the time to copy them. */
  readonly rest: number
  readonly restMs: number
}

export interface Memory {
  readonly heapBytes: number
  /** The heap after a snapshot, which removes most of the log from it. */
  readonly compactedBytes: number
  readonly residentBytes: number
}

const { accounts, directory, id, peers }: Place = JSON.parse(process.argv[2] ?? "{}")
const place = Object.keys(peers).indexOf(id)
const callers = 333

/** Callers pause at this backlog, before the machine would refuse their commands. */
const backlogMax = 100_000

// The wallet keeps idempotency keys for a day. This run has the transfers of many days in minutes,
// so it lets their keys expire sooner.
const ShortKeys = Machine.make("wallet", { ...procedures, keepKeys: "5 seconds" })

const backlogNow = Effect.map(
  Effect.flatMap(RaftNode.RaftNode, (node) => node.status),
  ({ ownMachines }) => ownMachines?.[0]?.consumers?.[0]?.backlog ?? 0
)

const forEveryThird = <E>(from: number, to: number, call: (n: number) => Effect.Effect<unknown, E>) => {
  let next = from + place - 3
  const caller = Effect.whileLoop({ while: () => next + 3 < to, body: () => call(next += 3), step: () => {} })
  return Effect.replicateEffect(caller, callers, { concurrency: "unbounded", discard: true })
}

/** Scatters the accounts, so that the rows of a batch are far apart in an index. */
const accountOf = (n: number, factor: number): string => `account-${(Math.imul(n, factor) >>> 0) % accounts}`

const transfer = Effect.fnUntraced(function*(from: number, to: number) {
  const wallet = yield* Wallet.client
  const maySend = Latch.makeUnsafe(true)
  let backlog = 0
  yield* backlogNow.pipe(
    Effect.flatMap((now) => {
      backlog = Math.max(backlog, now)
      return now < backlogMax ? maySend.open : maySend.close
    }),
    Effect.repeat(Schedule.spaced(100)),
    Effect.forkScoped
  )
  const send = (n: number): Effect.Effect<unknown, unknown> =>
    maySend.whenOpen(
      wallet.Transfer({ account: accountOf(n, 0x9e3779b1), to: accountOf(n, 0x85ebca6b), key: `${n}`, cents: 1 })
    )
  yield* forEveryThird(from, to, send)
  const rest = yield* backlogNow
  const beganMs = performance.now()
  yield* Effect.repeat(backlogNow, { until: (now) => now === 0, schedule: Schedule.spaced(20) })
  return { backlog, rest, restMs: performance.now() - beganMs } satisfies Tally
}, Effect.scoped)

const answer = Effect.fnUntraced(function*(request: Request) {
  switch (request.work) {
    case "open": {
      const wallet = yield* Wallet.client
      yield* forEveryThird(0, accounts, (n) => wallet.Deposit({ account: `account-${n}`, key: "open", cents: 1e9 }))
      return yield* (yield* Database.named("history")).get("select count(*) from transfers")
    }
    case "transfer":
      return yield* transfer(request.from, request.to)
    case "count": {
      const history = yield* Database.named("history")
      const sql = "select count(*) as rows from transfers where id > ?"
      return (yield* history.get<{ rows: number }>(sql, [request.from]))?.rows
    }
    case "memory": {
      globalThis.gc?.()
      const { heapUsed, rss } = process.memoryUsage()
      yield* (yield* RaftNode.RaftNode).takeSnapshot
      globalThis.gc?.()
      const compactedBytes = process.memoryUsage().heapUsed
      return { heapBytes: heapUsed, compactedBytes, residentBytes: rss } satisfies Memory
    }
  }
})

const server = HistoryLive.pipe(
  Layer.provideMerge(Layer.effect(Wallet.client, ShortKeys.client)),
  Layer.provideMerge(Machine.serve(
    [ShortKeys.implement(options)(handlers)],
    (machines) => Server.layer({ id, peers, directory, machines, databases, client: { deadlineMs: "2 minutes" } })
  ))
)

await Stream.suspend(() => Stream.fromAsyncIterable(createInterface({ input: process.stdin }), String)).pipe(
  Stream.runForEach((line) => Effect.flatMap(answer(JSON.parse(line)), (one) => Console.log(JSON.stringify(one)))),
  Effect.provide(server),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.provideService(Logger.LogToStderr, true),
  Effect.runPromise
)
