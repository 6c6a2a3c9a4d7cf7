import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { Machine, Table } from "titan-raft"
import { Simulation, TestCluster } from "titan-raft/testing"
import { EarlierLive } from "./earlier.ts"
import { WalletLive } from "./handlers.ts"
import { Wallet, WalletV2 } from "./wallet.ts"

const account = "ada"

it.effect("a repeated transfer counts once, through a partition and a crash", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const wallet = yield* Wallet.client
    const transfer = wallet.Transfer({ account, key: "rent", to: "bob", cents: 20 })
    const receipt = { id: 1, balance: 30 }
    yield* wallet.Deposit({ account, key: "first", cents: 50 })
    yield* wallet.Deposit({ account: "bob", key: "first", cents: 1 })

    yield* cluster.isolate(yield* cluster.awaitLeader)
    assert.deepStrictEqual(yield* Effect.all([transfer, transfer], { concurrency: 2 }), [receipt, receipt])

    yield* cluster.heal
    yield* cluster.crash(yield* cluster.awaitLeader)
    assert.deepStrictEqual(yield* transfer, receipt)
    assert.strictEqual(yield* wallet.Balance({ account: "bob" }), 21)
  }).pipe(Effect.provide(Machine.serve([WalletLive], (machines) => TestCluster.layer({ machines })))))

it.effect("the old client works throughout the deployment, and the new one pays after it", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const old = yield* WalletV2.client
    const wallet = yield* Effect.provide(Wallet.client, Machine.fromContract(Wallet).layerClient())
    const withdraw = wallet.Withdraw({ account, key: "lunch", cents: 5 })
    for (const id of cluster.ids) {
      yield* old.Deposit({ account, cents: 10 })
      assert.include(yield* Effect.flip(withdraw), { _tag: "MachineError", outcome: "not-applied" })
      yield* cluster.restartWith(id, { machines: { [Wallet.name]: WalletLive } })
    }
    yield* TestClock.adjust("10 seconds")

    assert.strictEqual(yield* withdraw, 25)
    assert.strictEqual(yield* old.Deposit({ account, cents: 10 }), 35)
    assert.strictEqual(yield* old.Deposit({ account, cents: 10 }), 45)
    yield* wallet.Freeze({ account, isFrozen: true })
    assert.strictEqual((yield* Effect.flip(wallet.Withdraw({ account, key: "tea", cents: 1 })))._tag, "Frozen")
  }).pipe(Effect.provide(Machine.serve([EarlierLive], (machines) => TestCluster.layer({ machines })))))

it.effect("no account is overdrawn under random faults and deployments", () =>
  Simulation.check(WalletLive, {
    invariant: ({ accounts }) => Table.every(accounts, ({ balance }) => balance >= 0)
  }, {
    firstSeed: 13,
    seeds: 1,
    previous: { machine: EarlierLive },
    // Clients of versions 1 and 2 have no keys, so their callers must not repeat these calls.
    allowMissingKeys: ["Deposit", "Withdraw"]
  }))
