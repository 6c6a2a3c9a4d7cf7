import { Console, Effect, Option, Schema } from "effect"
import { StateMachine, Table } from "titan-raft"
import { TestCluster } from "titan-raft/testing"

const Amount = Schema.Int.check(Schema.isGreaterThan(0))

const Balances = Table.schema(Schema.String, Schema.Finite)
export type Balances = typeof Balances.Type

const balanceOf = (balances: Balances, account: string) => Option.getOrElse(Table.get(balances, account), () => 0)

const add = (balances: Balances, account: string, amount: number) =>
  Table.set(balances, account, balanceOf(balances, account) + amount)

/**
 * Accounts and their balances. `apply` decides whether there is enough money for a transfer, so
 * that two transfers can never spend the same money.
 */
export const Bank = StateMachine.make({
  command: Schema.TaggedUnion({
    Deposit: { to: Schema.String, amount: Amount },
    Transfer: { from: Schema.String, to: Schema.String, amount: Amount }
  }),
  result: Schema.Literals(["done", "too little money"]),
  query: Schema.String,
  answer: Schema.Finite,
  state: Balances,
  initial: Table.empty(),
  apply: (balances, command) => {
    const credited = add(balances, command.to, command.amount)
    if (command._tag === "Deposit") return { state: credited, result: "done" }
    if (balanceOf(balances, command.from) < command.amount) return { state: balances, result: "too little money" }
    return { state: add(credited, command.from, -command.amount), result: "done" }
  },
  respond: balanceOf
})

export const program = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 3, stateMachine: Bank.layer, seed: 1 })
  // The client sends each command in a session, so the money moves only once, however often the
  // client retries.
  const bank = Bank.on(cluster.client)
  yield* bank.propose({ _tag: "Deposit", to: "ada", amount: 100 })
  const result = yield* bank.propose({ _tag: "Transfer", from: "ada", to: "ben", amount: 30 })
  yield* Console.log(result, yield* bank.read("ada"), yield* bank.read("ben"))
}).pipe(Effect.scoped)

if (import.meta.main) await Effect.runPromise(program)
