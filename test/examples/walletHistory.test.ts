/**
 * Moves the rows of `examples/wallet` into its database, in a test cluster.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import { Database, Machine, RaftClient } from "titan-raft"
import { TestCluster } from "titan-raft/testing"
import { recentRows, WalletLive } from "../../examples/wallet/handlers.ts"
import { databases, HistoryLive, statementOf } from "../../examples/wallet/history.ts"
import { Wallet } from "../../examples/wallet/wallet.ts"
import * as ConsumerEntries from "../../src/services/machine/encoding/ConsumerEntries.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"

const inCluster = Effect.provide(HistoryLive.pipe(
  Layer.provideMerge(Machine.serve([WalletLive], (machines) => TestCluster.layer({ machines, databases }))),
  Layer.provideMerge(Logger.layer([]))
))

const open = Effect.gen(function*() {
  const wallet = yield* Wallet.client
  const history = yield* Database.named("history")
  for (const account of ["ada", "bob", "eve"]) yield* wallet.Deposit({ account, key: "open", cents: 1_000_000 })
  let sent = 0
  return {
    wallet,
    history,
    transfer: (account: string, to: string, count: number) =>
      Effect.forEach(Arr.range(1, count), () => wallet.Transfer({ account, to, key: `${sent++}`, cents: 1 }), {
        concurrency: "unbounded"
      }),
    inMemory: (account: string) => Effect.map(wallet.Recent({ account, before: 1e9 }), (rows) => rows.length),
    stored: Effect.map(history.all<{ id: number }>("select id from transfers"), (rows) => rows.map(({ id }) => id))
  }
})

it.effect("a statement has each row once, although rows leave the machine during and between its pages", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const { history, inMemory, stored, transfer, wallet } = yield* open
    yield* transfer("ada", "bob", 70)
    yield* transfer("ada", "ada", 10)
    yield* transfer("bob", "ada", 50)
    yield* cluster.crash(yield* cluster.awaitLeader)
    yield* transfer("bob", "eve", recentRows - 70)
    // Rows move on after each read of the machine, before the database is asked.
    const moveOn = Effect.andThen(Effect.orDie(transfer("bob", "eve", 10)), TestClock.adjust("1 second"))
    const moving: typeof wallet = { ...wallet, Recent: (payload) => Effect.tap(wallet.Recent(payload), moveOn) }
    yield* TestClock.adjust("1 second")

    const ids: Array<number> = []
    for (let before: number | null | undefined; before !== null;) {
      const page: Effect.Success<ReturnType<typeof statementOf>> = yield* statementOf(moving, history, "ada", before)
      ids.push(...page.rows.map(({ id }) => id))
      before = page.next
    }
    assert.deepStrictEqual(ids, Arr.range(1, 130).toReversed())
    assert.strictEqual(yield* inMemory("ada"), 40)
    assert.sameMembers(yield* stored, Arr.range(1, recentRows + 90))
  }).pipe(inCluster))

it.effect("rows stay in the machine until the database has them, even if their events are dropped", () =>
  Effect.gen(function*() {
    const { history, inMemory, stored, transfer } = yield* open
    yield* history.run("create trigger broken before insert on transfers begin select raise(abort, 'broken'); end")
    yield* transfer("ada", "bob", 5)
    yield* transfer("bob", "eve", recentRows + 100)
    const { propose } = yield* RaftClient.RaftClient
    yield* propose(StateMachine.requestTo("wallet", ConsumerEntries.encode({ _tag: "Drop", name: "history" })))
    yield* TestClock.adjust("2 seconds")
    yield* history.run("drop trigger broken")
    assert.strictEqual(yield* inMemory("ada"), 5)
    assert.isEmpty(yield* stored)

    yield* transfer("bob", "eve", 1)
    yield* TestClock.adjust("2 seconds")
    assert.sameMembers(yield* stored, Arr.range(1, recentRows + 106))
    assert.strictEqual(yield* inMemory("ada"), 0)
  }).pipe(inCluster))
