/**
 * The public HTTP API. It checks no users, so add your own middleware before you expose it.
 * Payments have no ids, so a caller without an answer must read the balance before it pays again.
 */
import { Effect, Layer, Schema } from "effect"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Machine } from "titan-raft"
import { Account, Frozen, Insufficient, NoAccount, OverLimit, Payment, Wallet } from "./wallet.ts"

export const Api = HttpApi.make("wallet").add(
  HttpApiGroup.make("accounts").add(
    HttpApiEndpoint.post("deposit", "/deposits", {
      payload: Payment,
      success: Schema.Int,
      error: [OverLimit, Machine.MachineError]
    }),
    HttpApiEndpoint.post("withdraw", "/withdrawals", {
      payload: Payment,
      success: Schema.Int,
      error: [NoAccount, Insufficient, Frozen, Machine.MachineError]
    }),
    HttpApiEndpoint.get("balance", "/accounts/:account", {
      params: Account,
      success: Schema.Int,
      error: [NoAccount, Machine.MachineError]
    })
  )
)

const AccountsLive = HttpApiBuilder.group(Api, "accounts", (handlers) =>
  Effect.map(Wallet.client, (wallet) =>
    handlers
      .handle("deposit", ({ payload }) => wallet.Deposit(payload))
      .handle("withdraw", ({ payload }) => wallet.Withdraw(payload))
      .handle("balance", ({ params }) => wallet.Balance(params))))

export const ApiLive = HttpApiBuilder.layer(Api, { openapiPath: "/openapi.json" }).pipe(Layer.provide(AccountsLive))
