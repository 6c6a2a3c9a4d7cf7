/** Finds the user of a bearer token in `WALLET_TOKENS`, such as `ada=secret,bob=other`. */
import { Config, Effect, Layer, Redacted, Schema } from "effect"
import { hash } from "node:crypto"
import { HttpAuth, RpcAuth, Unauthorized, User } from "./protocol.ts"
import { account } from "./wallet.ts"

export const AuthLive = Layer.unwrap(Effect.gen(function*() {
  const tokens = yield* Config.Record(account, Schema.NonEmptyString, "WALLET_TOKENS")
  // The time of a search among hashes tells nothing about the tokens.
  const users = new Map(Object.entries(tokens).map(([user, token]) => [hash("sha256", token), user]))
  const withUser = <A, E, R>(handler: Effect.Effect<A, E, R>, token: string) => {
    const user = users.get(hash("sha256", token))
    return user === undefined ? Effect.fail(new Unauthorized()) : Effect.provideService(handler, User, user)
  }
  return Layer.merge(
    Layer.succeed(HttpAuth, { bearer: (handler, { credential }) => withUser(handler, Redacted.value(credential)) }),
    Layer.succeed(
      RpcAuth,
      (handler, { headers }) => withUser(handler, headers["authorization"]?.replace(/^Bearer /i, "") ?? "")
    )
  )
}))
