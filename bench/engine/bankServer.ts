/**
 * One of Titan's servers in `bank.ts`, written as the manual recommends. Its argument is a `Place`
 * as JSON. It reads a `Request` from each input line, and prints the answer as JSON.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { createInterface } from "node:readline"
import { Machine, RaftNode, Server } from "titan-raft"
import { type Counts, openLoop } from "../harness/load.ts"
import type { Place } from "./engineServer.ts"

export interface Round {
  /** `open` creates this server's third of the accounts, however long that takes. */
  readonly work: "open" | "write" | "read" | "paced"
  /** The number of callers, or for `paced` the writes per second. */
  readonly load: number
  readonly seconds: number
}

/** The leader answers `leader` with its address, and the others with `null`. */
type Request = Round | { readonly work: "leader" } | { readonly work: "total" }

/** The answer to a round. Reads and refused commands count only as calls. */
export interface Tally {
  calls: number
  cents: number
  moves: number
  latencies: Counts
}

const { accounts, directory, id, peers }: Place = JSON.parse(process.argv[2] ?? "{}")

class Insufficient extends Schema.TaggedError<Insufficient>()("Insufficient", { balance: Schema.Int }) {}

const Account = Schema.Struct({ balance: Schema.Int, moves: Schema.Int })
type Account = typeof Account.Type
type Accounts = HashMap.HashMap<string, Account>

const payload = { account: Schema.String, cents: Schema.Int }

const Bank = Machine.make("bank", {
  commands: [
    Rpc.make("Deposit", { payload, success: Account }),
    Rpc.make("Withdraw", { payload, success: Account, error: Insufficient })
  ],
  queries: [
    Rpc.make("Balance", { payload: { account: Schema.String }, success: Account }),
    Rpc.make("Total", { success: Schema.Struct({ accounts: Schema.Int, cents: Schema.Int, moves: Schema.Int }) })
  ]
})

const find = (all: Accounts, account: string): Account =>
  Option.getOrElse(HashMap.get(all, account), () => ({ balance: 0, moves: 0 }))

const move = (all: Accounts, account: string, { balance, moves }: Account, cents: number) => {
  const result: Account = { balance: balance + cents, moves: moves + 1 }
  return Result.succeed({ state: HashMap.set(all, account, result), result })
}

const sum = (all: Accounts, field: keyof Account): number => HashMap.reduce(all, 0, (total, one) => total + one[field])

const BankLive = Bank.implement({ state: Schema.HashMap(Schema.String, Account), initial: HashMap.empty() })({
  Deposit: (all, { account, cents }) => move(all, account, find(all, account), cents),
  Withdraw: (all, { account, cents }) => {
    const old = find(all, account)
    return old.balance < cents
      ? Result.fail(new Insufficient({ balance: old.balance }))
      : move(all, account, old, -cents)
  },
  Balance: (all, { account }) => Result.succeed(find(all, account)),
  Total: (all) => Result.succeed({ accounts: HashMap.size(all), cents: sum(all, "balance"), moves: sum(all, "moves") })
})

/** The number of the next call. Each server takes every third one. */
let next = Object.keys(peers).indexOf(id)

const measure = Effect.fnUntraced(function*({ load, seconds, work }: Round) {
  const bank = yield* Bank.client
  const tally: Tally = { calls: 0, cents: 0, moves: 0, latencies: [] }
  const call = (): Effect.Effect<unknown, unknown> => {
    const n = next
    next += 3
    tally.calls++
    const account = `account-${n * 7919 % accounts}`
    if (work === "read") return bank.Balance({ account })
    if (work !== "open" && n % 20 === 0) {
      return Effect.catchTag(bank.Withdraw({ account, cents: 1e9 }), "Insufficient", () => Effect.void)
    }
    // Any other failure ends the run, so these commands count as acknowledged.
    const cents = work === "open" ? 1000 : n % 2 === 1 ? 3 : -2
    tally.cents += cents
    tally.moves++
    return cents > 0 ? bank.Deposit({ account, cents }) : bank.Withdraw({ account, cents: -cents })
  }
  if (work === "paced") {
    const { latencies } = yield* openLoop({ rate: load, seconds, operation: call })
    return { ...tally, latencies }
  }
  const endMs = performance.now() + 1000 * seconds
  const goesOn = (): boolean => work === "open" ? next < accounts : performance.now() < endMs
  const caller = Effect.gen(function*() {
    while (goesOn()) yield* call()
  })
  yield* Effect.replicateEffect(caller, load, { concurrency: "unbounded", discard: true })
  return tally
})

const answer = Effect.fnUntraced(function*(request: Request) {
  if (request.work === "leader") return (yield* (yield* RaftNode.RaftNode).status).role === "Leader" ? peers[id] : null
  if (request.work === "total") return yield* (yield* Bank.client).Total(undefined, { consistency: "follower" })
  return yield* measure(request)
})

const server = Machine.serve(
  [BankLive],
  (machines) => Server.layer({ id, peers, directory, machines, client: { deadlineMs: "30 seconds" } })
)

await Stream.suspend(() => Stream.fromAsyncIterable(createInterface({ input: process.stdin }), String)).pipe(
  Stream.runForEach((line) => Effect.flatMap(answer(JSON.parse(line)), (one) => Console.log(JSON.stringify(one)))),
  Effect.provide(server),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.provideService(Logger.LogToStderr, true),
  Effect.runPromise
)
