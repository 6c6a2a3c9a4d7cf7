/**
 * One of Titan's servers in `bank.ts` and `replay.ts`. Its argument is a `Place` as JSON. It reads
 * a `Request` from each input line, and prints the answer as JSON.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import { createInterface } from "node:readline"
import { Machine, RaftNode, Server } from "titan-raft"
import { type Counts, openLoop } from "../harness/load.ts"
import { Bank, BankLive } from "./bankMachine.ts"
import type { Place } from "./engineServer.ts"
import { Ledger, LedgerLive } from "./ledgerMachine.ts"

export interface Round {
  /** `open` creates this server's third of the accounts, however long that takes. */
  readonly work: "open" | "write" | "read" | "paced"
  /** The number of callers, or for `paced` the writes per second. */
  readonly load: number
  readonly seconds: number
  /** The round goes on until the cluster has had this many calls. */
  readonly callsMin?: number
}

/** The leader answers `leader` with its address, and the others with `null`. */
type Request = Round | { readonly work: "leader" } | { readonly work: "total" } | { readonly work: "committed" }

/** The answer to a round. Reads and refused commands count only as calls. */
export interface Tally {
  calls: number
  cents: number
  moves: number
  latencies: Counts
}

const { accounts, archive, directory, id, kind, peers }: Place = JSON.parse(process.argv[2] ?? "{}")

/** The number of the next call. Each server takes every third one. */
let next = Object.keys(peers).indexOf(id)

const isLedger = kind === "ledger"

const client = isLedger ? Ledger.client : Bank.client

/** Only the ledger's payments have an id, which is their idempotency key. */
const paymentOf = (n: number, account: string, cents: number) =>
  (isLedger ? { id: `payment-${n}`, account, cents } : { account, cents }) as {
    id: string
    account: string
    cents: number
  }

const measure = Effect.fnUntraced(function*({ callsMin = 0, load, seconds, work }: Round) {
  const bank = yield* client
  const tally: Tally = { calls: 0, cents: 0, moves: 0, latencies: [] }
  const call = (): Effect.Effect<unknown, unknown> => {
    const n = next
    next += 3
    tally.calls++
    const account = `account-${n * 7919 % accounts}`
    if (work === "read") return bank.Balance({ account })
    if (work !== "open" && n % 20 === 0) {
      return Effect.catchTag(bank.Withdraw(paymentOf(n, account, 1e9)), "Insufficient", () => Effect.void)
    }
    // Any other failure ends the run, so these commands count as acknowledged.
    const cents = work === "open" ? 1000 : n % 2 === 1 ? 3 : -2
    tally.cents += cents
    tally.moves++
    return cents > 0 ? bank.Deposit(paymentOf(n, account, cents)) : bank.Withdraw(paymentOf(n, account, -cents))
  }
  if (work === "paced") {
    const { latencies } = yield* openLoop({ rate: load, seconds, operation: call })
    return { ...tally, latencies }
  }
  const endMs = performance.now() + 1000 * seconds
  const goesOn = (): boolean => work === "open" ? next < accounts : performance.now() < endMs || next < callsMin
  const caller = Effect.gen(function*() {
    while (goesOn()) yield* call()
  })
  yield* Effect.replicateEffect(caller, load, { concurrency: "unbounded", discard: true })
  return tally
})

const answer = Effect.fnUntraced(function*(request: Request) {
  if (request.work === "leader") return (yield* (yield* RaftNode.RaftNode).status).role === "Leader" ? peers[id] : null
  if (request.work === "committed") return (yield* (yield* RaftNode.RaftNode).status).commitIndex
  if (request.work === "total") return yield* (yield* client).Total(undefined, { consistency: "follower" })
  return yield* measure(request)
})

const serving = (machines: Parameters<Parameters<typeof Machine.serve>[1]>[0]) =>
  Server.layer({ id, peers, directory, archive, machines, client: { deadlineMs: "30 seconds" } })

const consumer = Ledger.layerConsumer("statements", { start: "oldest" }, () => Effect.void)

// The cast gives both layers one type. `client` asks only for the machine that runs.
const ledger = Layer.provideMerge(consumer, Machine.serve([LedgerLive], serving))
const bank = Machine.serve([BankLive], serving)
const server = (isLedger ? ledger : bank) as unknown as Layer.Layer<Layer.Success<typeof ledger | typeof bank>>

await Stream.suspend(() => Stream.fromAsyncIterable(createInterface({ input: process.stdin }), String)).pipe(
  Stream.runForEach((line) => Effect.flatMap(answer(JSON.parse(line)), (one) => Console.log(JSON.stringify(one)))),
  Effect.provide(server),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.provideService(Logger.LogToStderr, true),
  Effect.runPromise
)
