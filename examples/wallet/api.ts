/** Turns the requests of `protocol.ts` into calls of the machine. */
import { Effect, Layer, Schema } from "effect"
import { HttpApiBuilder } from "effect/http-api"
import { RpcSerialization, RpcServer } from "effect/rpc"
import { Database, Machine } from "titan-raft"
import { AuthLive } from "./auth.ts"
import { statementOf } from "./history.ts"
import { Api, KeyReused, Rpcs, Unavailable, User } from "./protocol.ts"
import { Wallet } from "./wallet.ts"

const isKeyReused = (error: unknown) => Schema.is(Machine.MachineError)(error) && error.reason === "KeyReused"

/** Calls the machine with the user's account, and gives a reused key its own error. */
const asUser = <A, E>(call: (account: string) => Effect.Effect<A, E>) =>
  Effect.mapError(User.use(call), (error) => isKeyReused(error) ? new KeyReused() : error)

const AccountsLive = HttpApiBuilder.group(
  Api,
  "accounts",
  (handlers) =>
    Effect.map(Effect.all([Wallet.client, Database.named("history")]), ([wallet, history]) =>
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
        .handle("balance", () => User.use((account) => wallet.Balance({ account })))
        .handle(
          "statement",
          ({ query }) =>
            User.use((account) => statementOf(wallet, history, account, query.before)).pipe(
              Effect.tapError(Effect.logWarning),
              Effect.mapError(() => new Unavailable())
            )
        ))
)

const RpcsLive = Rpcs.toLayer(Effect.map(Wallet.client, (wallet) =>
  Rpcs.of({
    Transfer: (payload) => asUser((account) => wallet.Transfer({ ...payload, account })),
    Balance: () => User.use((account) => wallet.Balance({ account }))
  })))

export const ApiLive = Layer.merge(
  HttpApiBuilder.layer(Api, { openapiPath: "/openapi.json" }),
  RpcServer.layerHttp({ group: Rpcs, path: "/rpc", protocol: "http" })
).pipe(Layer.provide([AccountsLive, RpcsLive, RpcSerialization.layerJson]), Layer.provide(AuthLive))
