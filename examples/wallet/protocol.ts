/**
 * The public API, over HTTP and RPC. Browsers import only this file. No request names its user:
 * the bearer token does, and each user has one account.
 *
 * A caller makes one key for each payment. After a `MachineError`, or without an answer, it sends
 * the same request to any server again. For 24 hours, every repetition gets the first reply.
 */
import { Context, Schema } from "effect"
import { HttpApi, HttpApiEndpoint, HttpApiGroup, HttpApiMiddleware, HttpApiSecurity } from "effect/http-api"
import { Rpc, RpcGroup, RpcMiddleware } from "effect/rpc"
import { MachineError } from "titan-raft/Machine"
import { account, cents, Frozen, Insufficient, key, NoAccount, OverLimit, Receipt, Row } from "./wallet.ts"

export class Unauthorized extends Schema.TaggedError<Unauthorized>()("Unauthorized", {}, { httpApiStatus: 401 }) {}

/** The user has sent another request with this key. */
export class KeyReused extends Schema.TaggedError<KeyReused>()("KeyReused", {}, { httpApiStatus: 422 }) {}

export class User extends Context.Service<User, string>()("wallet/User") {}

export class HttpAuth extends HttpApiMiddleware.Service<HttpAuth, { provides: User }>()("wallet/HttpAuth", {
  security: { bearer: HttpApiSecurity.bearer },
  error: Unauthorized
}) {}

export class RpcAuth
  extends RpcMiddleware.Service<RpcAuth, { provides: User }>()("wallet/RpcAuth", { error: Unauthorized })
{}

/** A page of transfers, newest first. Pass `next` as `before` until it is null. */
export const Statement = Schema.Struct({ rows: Schema.Array(Row), next: Schema.NullOr(Schema.Int) })

export class Unavailable extends Schema.TaggedError<Unavailable>()("Unavailable", {}, { httpApiStatus: 503 }) {}

const headers = { "idempotency-key": key }
const transferErrors = [NoAccount, Insufficient, Frozen, OverLimit, KeyReused, MachineError] as const

export const Api = HttpApi.make("wallet").add(
  HttpApiGroup.make("accounts").add(
    HttpApiEndpoint.post("deposit", "/deposits", {
      headers,
      payload: Schema.Struct({ cents }),
      success: Schema.Int,
      error: [OverLimit, KeyReused, MachineError]
    }),
    HttpApiEndpoint.post("withdraw", "/withdrawals", {
      headers,
      payload: Schema.Struct({ cents }),
      success: Schema.Int,
      error: [NoAccount, Insufficient, Frozen, KeyReused, MachineError]
    }),
    HttpApiEndpoint.post("transfer", "/transfers", {
      headers,
      payload: Schema.Struct({ to: account, cents }),
      success: Receipt,
      error: transferErrors
    }),
    HttpApiEndpoint.get("balance", "/balance", { success: Schema.Int, error: [NoAccount, MachineError] }),
    HttpApiEndpoint.get("statement", "/statement", {
      query: { before: Schema.optional(Schema.Int) },
      success: Statement,
      error: Unavailable
    })
  ).middleware(HttpAuth)
)

export const Rpcs = RpcGroup.make(
  Rpc.make("Transfer", { payload: { key, to: account, cents }, success: Receipt, error: Schema.Union(transferErrors) }),
  Rpc.make("Balance", { success: Schema.Int, error: Schema.Union([NoAccount, MachineError]) })
).middleware(RpcAuth)
