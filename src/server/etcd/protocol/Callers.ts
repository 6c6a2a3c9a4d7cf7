/**
 * Admits callers, and gives each a client of the cluster that has the caller's permissions. The
 * server passes on the caller's token when it forwards a request to the leader, so the server needs
 * no token of its own.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import type * as Scope from "effect/Scope"
import * as Tokens from "../../../layers/http/Tokens.ts"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import { keysWith } from "../../../layers/kv/rights/Decision.ts"
import { toRange } from "../../../layers/kv/store/Reads.ts"
import * as GuardedNode from "../../../layers/teams/GuardedNode.ts"
import { RaftClient } from "../../../services/RaftClient.ts"
import type { Role, SettingsError } from "../../../services/RaftNode.ts"
import type { Call, Here, Need } from "../Call.ts"
import type { EtcdError } from "../Errors.ts"
import * as Errors from "../Errors.ts"
import type { Admit } from "./GrpcServer.ts"

/** Each token has its own client of the cluster, which is closed after this long without calls. */
const idleTimeToLive = "1 minute"

/** Returns the caller's token. etcd's clients send it in the header `token`, without `Bearer`. */
export const tokenIn = (header: (name: string) => string | undefined): string | undefined =>
  header("token") ?? header("authorization")?.replace(/^Bearer /i, "")

type Permissions = Pick<Call, "grant" | "node" | "unguarded" | "mayRead" | "require">

const check = (grant: Tokens.Grant | undefined, needed: Need): Effect.Effect<void, EtcdError> => {
  if (grant === undefined) return Effect.fail(Errors.permissionDenied())
  if (Tokens.allows(grant, typeof needed === "string" ? needed : needed.role)) return Effect.void
  if (grant.rights === undefined || typeof needed === "string") return Effect.fail(Errors.permissionDenied())
  const isAdmitted = needed.scope === "some" && GuardedNode.hasSomewhere(grant, needed.role)
  return isAdmitted ? Effect.void : Effect.fail(needed.refusal())
}

/** On a server with tokens, a caller without `grant` has no permissions. */
const permissionsOf = ({ node, tokens }: Here, grant: Tokens.Grant | undefined): Permissions => {
  const require = (needed: Need): Effect.Effect<void, EtcdError> =>
    tokens === undefined ? Effect.void : check(grant, needed)
  const rights = grant === undefined ? [] : grant.rights
  const unguarded = (needed: Role): Effect.Effect<Here["node"], EtcdError> => Effect.as(require(needed), node)
  // A token that is not limited to some keys can use the node without per-request checks, because
  // `require` already checks its role for each method.
  if (tokens === undefined || rights === undefined) return { grant, node, unguarded, require, mayRead: () => true }
  return {
    grant,
    node: { ...GuardedNode.make(node, () => grant), status: node.status },
    unguarded,
    require,
    mayRead: (keys) => keysWith(rights, "read").covers(toRange(keys))
  }
}

/**
 * Returns the error that ends a call when its token's line in the tokens file is changed or
 * removed. If the token is still valid, and is or was limited to some keys, the code is
 * `unavailable`. Clients then open their watches and lease renewals again, and these are checked
 * against the new rights. Otherwise the error is "invalid auth token".
 */
const revocation = (before: Tokens.Grant, now: Tokens.Grant | undefined): EtcdError =>
  now !== undefined && (before.rights ?? now.rights) !== undefined ? Errors.rightsChanged() : Errors.invalidToken()

/**
 * Creates the function that admits calls. `clientOf` returns a client of the cluster that sends the
 * given token.
 */
export const make = Effect.fnUntraced(function*(
  here: Here,
  clientOf: (token: string | undefined) => Layer.Layer<RaftClient, SettingsError>
): Effect.fn.Return<Admit, never, Scope.Scope> {
  const calls = yield* RcMap.make({
    idleTimeToLive,
    lookup: (token: string): Effect.Effect<Omit<Call, keyof Permissions>, never, Scope.Scope> =>
      Effect.map(Effect.orDie(Layer.build(clientOf(token === "" ? undefined : token))), (context) => {
        const client = Context.get(context, RaftClient)
        const store = StoreAccess.on(client)
        const described = store.read({ _tag: "Describe" }, ["Description"])
        const revision = Effect.mapError(Effect.map(described, (answer) => answer.revision), Errors.from)
        return { ...here, client, store, revision }
      })
  })
  const { tokens } = here
  // Runs a call with the cluster client of its token. The client stays open until the call ends,
  // which for a watch or a lock can take any time. Revoking the token ends the call.
  const admitted = <A>(
    token: string,
    permissions: Permissions,
    use: (call: Call) => Effect.Effect<A, EtcdError>
  ): Effect.Effect<A, EtcdError> =>
    Effect.scoped(Effect.flatMap(RcMap.get(calls, token), (call) => {
      const { grant } = permissions
      const used = use({ ...call, ...permissions })
      if (grant === undefined) return used
      const ended = (): Effect.Effect<never, EtcdError> =>
        Effect.fail(revocation(grant, tokens?.grantOf(`Bearer ${token}`)))
      return Effect.raceFirst(used, Effect.flatMap(grant.revoked, ended))
    }))
  const anonymous = permissionsOf(here, undefined)
  // Without tokens, there is one client for everybody.
  if (tokens === undefined) {
    const everybody = yield* RcMap.get(calls, "")
    const call: Call = { ...everybody, ...anonymous }
    return (_needs, _header, use) => use(call)
  }
  return (needs, header, use) => {
    const token = tokenIn(header)
    if (token === undefined) return needs === undefined ? admitted("", anonymous, use) : Effect.fail(Errors.userEmpty())
    const grant = tokens.grantOf(`Bearer ${token}`)
    if (grant === undefined) return Effect.fail(Errors.invalidToken())
    const checked = needs === undefined ? Effect.void : check(grant, needs)
    return Effect.andThen(checked, admitted(token, permissionsOf(here, grant), use))
  }
})
