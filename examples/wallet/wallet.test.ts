import { assert, it } from "@effect/vitest"
import { Effect, HashMap } from "effect"
import { TestClock } from "effect/testing"
import { Machine } from "titan-raft"
import { Simulation, TestCluster } from "titan-raft/testing"
import { V1, WalletLive } from "./handlers.ts"
import { Wallet } from "./wallet.ts"

const account = "ada"

it.effect("money is paid out once, through a partition and a crash", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const wallet = yield* Wallet.client
    const withdraw = wallet.Withdraw({ account, cents: 30 }).pipe(
      Effect.catchTag("Insufficient", ({ balance }) => Effect.succeed(`only ${balance}`))
    )
    yield* wallet.Deposit({ account, cents: 50 })

    yield* cluster.isolate(yield* cluster.awaitLeader)
    assert.sameMembers(yield* Effect.all([withdraw, withdraw], { concurrency: 2 }), [20, "only 20"])

    yield* cluster.heal
    yield* cluster.crash(yield* cluster.awaitLeader)
    assert.strictEqual(yield* wallet.Balance({ account }), 20)
  }).pipe(Effect.provide(Machine.serve([WalletLive], (machines) => TestCluster.layer({ machines })))))

it.effect("the new client works during the deployment, and can freeze an account after it", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const wallet = yield* Effect.provide(Wallet.client, Machine.fromContract(Wallet).layerClient())
    const freeze = wallet.Freeze({ account, isFrozen: true })
    for (const id of cluster.ids) {
      yield* wallet.Deposit({ account, cents: 10 })
      assert.include(yield* Effect.flip(freeze), { _tag: "MachineError", outcome: "not-applied" })
      yield* cluster.restartWith(id, { machines: { [Wallet.name]: WalletLive } })
    }
    yield* TestClock.adjust("10 seconds")

    yield* freeze
    assert.strictEqual((yield* Effect.flip(wallet.Withdraw({ account, cents: 1 })))._tag, "Frozen")
    assert.strictEqual(yield* wallet.Balance({ account }), 30)
  }).pipe(Effect.provide(Machine.serve([V1], (machines) => TestCluster.layer({ machines })))))

it.effect("no account is overdrawn under random faults and deployments", () =>
  Simulation.check(WalletLive, {
    invariant: (accounts) => HashMap.every(accounts, ({ balance }) => balance >= 0)
  }, { firstSeed: 2, seeds: 1, previous: { machine: V1 } }))
