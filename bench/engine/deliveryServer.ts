/**
 * One server of `delivery.ts`. Its argument is a `Place` as JSON. It reads a `Request` from each
 * input line, and prints the answer as JSON.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { createInterface } from "node:readline"
import { Machine, RaftNode, Server } from "titan-raft"
import type { Place } from "./engineServer.ts"
import { paymentOf, Payments, PaymentsLive, Shop, ShopLive } from "./payments.ts"

export interface Round {
  readonly work: "plain" | "keyed" | "consumed"
  readonly callers: number
  readonly seconds: number
}

/** `fill` adds that many keys on the leader. The other servers answer `null`. */
type Request = Round | { readonly work: "fill"; readonly keys: number } | { readonly work: "counts" }

export interface Tally {
  readonly calls: number
  /** The most events whose handling this server's log did not show yet. */
  readonly backlog: number
}

export interface Counts {
  readonly keys: number
  readonly handled: number
}

const { directory, id, peers }: Place = JSON.parse(process.argv[2] ?? "{}")

/** The number of the next payment. Each server takes every third one. */
let next = Object.keys(peers).indexOf(id)
let handled = 0

const nextPayment = (): ReturnType<typeof paymentOf> => paymentOf(next += 3)

const status = Effect.flatMap(RaftNode.RaftNode, (node) => node.status)

const statusOf = (name: string) =>
  Effect.map(status, ({ ownMachines }) => ownMachines?.find(({ machine }) => machine === name))

const callWhile = <E>(callers: number, goesOn: () => boolean, call: () => Effect.Effect<unknown, E>) =>
  Effect.suspend(() => {
    let calls = 0
    const caller = Effect.whileLoop({ while: goesOn, body: call, step: () => calls++ })
    return Effect.map(Effect.replicateEffect(caller, callers, { concurrency: "unbounded", discard: true }), () => calls)
  })

const measure = Effect.fnUntraced(function*({ callers, seconds, work }: Round) {
  const payments = yield* Payments.client
  const shop = yield* Shop.client
  const send = { plain: payments.Plain, keyed: payments.Keyed, consumed: shop.Order }[work]
  let backlog = 0
  yield* statusOf(Shop.name).pipe(
    Effect.map((own) => backlog = Math.max(backlog, own?.consumers?.[0]?.backlog ?? 0)),
    Effect.repeat(Schedule.spaced(50)),
    Effect.forkScoped
  )
  const endMs = performance.now() + 1000 * seconds
  const calls = yield* callWhile(callers, () => performance.now() < endMs, () => send(nextPayment()))
  return { calls, backlog } satisfies Tally
}, Effect.scoped)

const fill = Effect.fnUntraced(function*(keys: number) {
  if ((yield* status).role !== "Leader") return null
  const payments = yield* Payments.client
  return yield* callWhile(2000, () => keys-- > 0, () => payments.Keyed(nextPayment()))
})

const answer = Effect.fnUntraced(function*(request: Request) {
  if (request.work === "fill") return yield* fill(request.keys)
  if (request.work !== "counts") return yield* measure(request)
  return { keys: (yield* statusOf(Payments.name))?.keys ?? 0, handled } satisfies Counts
})

const server = Layer.provideMerge(
  Shop.layerConsumer("counter", { start: "oldest" }, () => Effect.sync(() => handled++)),
  Machine.serve(
    [PaymentsLive, ShopLive],
    (machines) => Server.layer({ id, peers, directory, machines, client: { deadlineMs: "30 seconds" } })
  )
)

await Stream.suspend(() => Stream.fromAsyncIterable(createInterface({ input: process.stdin }), String)).pipe(
  Stream.runForEach((line) => Effect.flatMap(answer(JSON.parse(line)), (one) => Console.log(JSON.stringify(one)))),
  Effect.provide(server),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.provideService(Logger.LogToStderr, true),
  Effect.runPromise
)
