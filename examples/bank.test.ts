import { assert, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { TestClock } from "effect/testing"
import { Table } from "titan-raft"
import { Simulation, TestCluster } from "titan-raft/testing"
import { type Balances, Bank } from "./bank.ts"

it.effect("money moves once, even if the leader crashes during the transfer", () =>
  Effect.gen(function*() {
    for (const crashAfterMs of [0, 1, 2, 3, 4, 5]) {
      const network = { delayMsMin: 1, delayMsMax: 1 }
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: Bank.layer, seed: 1, network })
      const bank = Bank.on(cluster.client)
      yield* TestCluster.whileTimePasses(bank.propose({ _tag: "Deposit", to: "ada", amount: 100 }))

      const transfer = bank.propose({ _tag: "Transfer", from: "ada", to: "ben", amount: 30 })
      const moving = yield* Effect.forkChild(transfer, { startImmediately: true })
      yield* TestClock.adjust(crashAfterMs)
      yield* cluster.crash((yield* cluster.leader) ?? "none")

      assert.strictEqual(yield* TestCluster.whileTimePasses(Fiber.join(moving)), "done")
      const balances = Effect.all([bank.read("ada"), bank.read("ben")])
      assert.deepStrictEqual(yield* TestCluster.whileTimePasses(balances), [70, 30])
    }
  }))

const sum = (balances: Balances) => Table.reduce(balances, 0, (total, balance) => total + balance)

it.effect("clusters under faults neither make nor lose money", () =>
  Simulation.check(
    Bank,
    {
      command: (draws) => {
        const from = draws.pick(["ada", "ben"])
        const to = draws.pick(["cleo", "dan"])
        const amount = draws.between(1, 50)
        return draws.between(1, 3) === 1
          ? { _tag: "Deposit", to: from, amount }
          : { _tag: "Transfer", from, to, amount }
      },
      query: (draws) => draws.pick(["ada", "ben", "cleo", "dan"]),
      invariant: {
        "no account is overdrawn": (balances) => Table.every(balances, (balance) => balance >= 0),
        "only a deposit changes the sum": (balances, { before, command }) =>
          sum(balances) - sum(before) === (command._tag === "Deposit" ? command.amount : 0)
      }
    },
    { seeds: 3 }
  ), 120_000)
