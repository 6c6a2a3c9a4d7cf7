/** The script of a page that calls `examples/wallet` through `RpcClient`. */
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Layer from "effect/Layer"
import * as RpcClient from "effect/rpc/RpcClient"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import { Rpcs } from "../../examples/wallet/protocol.ts"

const ProtocolLive = RpcClient.layerProtocolHttp({ url: "/rpc" }).pipe(
  Layer.provide([FetchHttpClient.layer, RpcSerialization.layerJson])
)

/** Sends a transfer, and returns its outcome as text. */
export const transfer = (token: string, key: string, cents: number): Promise<string> =>
  Effect.gen(function*() {
    const wallet = yield* RpcClient.make(Rpcs)
    const { balance, id } = yield* wallet.Transfer({ key, to: "bob", cents })
    return `Transfer ${id} left ${balance} cents. The balance is ${yield* wallet.Balance()}.`
  }).pipe(
    RpcClient.withHeaders({ authorization: `Bearer ${token}` }),
    Effect.catchTags({
      Insufficient: ({ balance }) => Effect.succeed(`You have only ${balance} cents.`),
      KeyReused: () => Effect.succeed("This key belongs to another transfer."),
      NoAccount: ({ account }) => Effect.succeed(`${account} has no account.`),
      Unauthorized: () => Effect.succeed("Sign in first.")
    }),
    Effect.scoped,
    Effect.provide(ProtocolLive),
    Effect.runPromise
  )
