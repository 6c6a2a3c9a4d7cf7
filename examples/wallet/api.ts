/** Turns the requests of `protocol.ts` into calls of the machine. */
import { Effect, Layer, Schema } from "effect"
import { HttpApiBuilder } from "effect/http-api"
import { RpcSerialization, RpcServer } from "effect/rpc"
import { Machine } from "titan-raft"
import { AuthLive } from "./auth.ts"
import { Api, KeyReused, Rpcs, User } from "./protocol.ts"
import { Wallet } from "./wallet.ts"

const isKeyReused = (error: unknown) => Schema.is(Machine.MachineError)(error) && error.reason === "KeyReused"

/** Calls the machine with the user's account, and gives a reused key its own error. */
const asUser = <A, E>(call: (account: string) => Effect.Effect<A, E>) =>
  Effect.mapError(User.use(call), (error) => isKeyReused(error) ? new KeyReused() : error)

const AccountsLive = HttpApiBuilder.group(Api, "accounts", (handlers) =>
  Effect.map(Wallet.client, (wallet) =>
    handlers
      .handle(
        "deposit",
        ({ headers, payload }) =>
          asUser((account) => wallet.Deposit({ ...payload, account, key: headers["idempotency-key"] }))
      )
      .handle(
        "withdraw",
        ({ headers, payload }) =>
          asUser((account) => wallet.Withdraw({ ...payload, account, key: headers["idempotency-key"] }))
      )
      .handle(
        "transfer",
        ({ headers, payload }) =>
          asUser((account) => wallet.Transfer({ ...payload, account, key: headers["idempotency-key"] }))
      )
      .handle("balance", () => User.use((account) => wallet.Balance({ account })))))

const RpcsLive = Rpcs.toLayer(Effect.map(Wallet.client, (wallet) =>
  Rpcs.of({
    Transfer: (payload) => asUser((account) => wallet.Transfer({ ...payload, account })),
    Balance: () => User.use((account) => wallet.Balance({ account }))
  })))

export const ApiLive = Layer.merge(
  HttpApiBuilder.layer(Api, { openapiPath: "/openapi.json" }),
  RpcServer.layerHttp({ group: Rpcs, path: "/rpc", protocol: "http" })
).pipe(Layer.provide([AccountsLive, RpcsLive, RpcSerialization.layerJson]), Layer.provide(AuthLive))
