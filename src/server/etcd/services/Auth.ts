/**
 * The service `Auth` of the etcd v3 protocol. A user is the name of a token, and the password is
 * the token itself. Only the tokens file of the servers decides about permissions.
 */
import * as Effect from "effect/Effect"
import { allows, type Grant, type Right } from "../../../layers/http/Tokens.ts"
import { keysWith } from "../../../layers/kv/rights/Decision.ts"
import { rangeOf } from "../../../layers/kv/rights/KeySet.ts"
import * as ByteKeys from "../../../layers/kv/store/ByteKeys.ts"
import type { ByteKey } from "../../../layers/kv/store/ChangeLog.ts"
import { roles } from "../../../services/RaftNode.ts"
import type { Call } from "../Call.ts"
import * as Errors from "../Errors.ts"
import * as LocalState from "../LocalState.ts"
import * as Messages from "../Messages.ts"
import { type Method, somewhere, type Unary, unary } from "../Method.ts"

const authenticate = unary({
  path: "/etcdserverpb.Auth/Authenticate",
  routes: ["/v3/auth/authenticate"],
  request: Messages.AuthenticateRequest,
  response: Messages.AuthenticateResponse,
  needs: undefined
}, ({ name, password }, call) =>
  Effect.gen(function*() {
    if (call.tokens === undefined) return yield* Errors.authNotEnabled()
    if (call.tokens.grantOf(`Bearer ${password}`)?.name !== name) return yield* Errors.authFailed()
    return { header: yield* LocalState.header(call), token: password }
  }))

const status = unary({
  path: "/etcdserverpb.Auth/AuthStatus",
  routes: ["/v3/auth/status"],
  request: Messages.AuthStatusRequest,
  response: Messages.AuthStatusResponse,
  needs: undefined
}, (_, call) =>
  Effect.map(LocalState.header(call), (header) => ({
    header,
    enabled: call.tokens !== undefined,
    // `authRevision` can be a constant, because clients only compare it with an earlier value. 0
    // stands for a server that has no users.
    authRevision: call.tokens === undefined ? 0n : 1n
  })))

const managed = new Errors.EtcdError({
  code: Errors.codes.unimplemented,
  message:
    "etcdserver: the tokens file of the servers defines users and permissions: run titan token new --name NAME --role ROLE, and add its line to the file of titan serve --tokens"
})

const listUsers = unary(
  {
    path: "/etcdserverpb.Auth/UserList",
    routes: ["/v3/auth/user/list"],
    request: Messages.AuthUserListRequest,
    response: Messages.AuthUserListResponse,
    needs: "admin"
  },
  (_, call) =>
    Effect.map(
      LocalState.header(call),
      (header) => ({ header, users: [...call.tokens?.roles().keys() ?? []].toSorted() })
    )
)

/**
 * Returns the name of a token's role as etcd clients see it. A token that is limited to some data
 * (it has `rights`) gets a role of its own, `token:NAME`. The colon keeps that name apart from
 * general roles such as `admin`.
 */
const roleOf = ({ name, rights, role }: Grant): string => rights === undefined ? role : `token:${name}`

const isAdmin = ({ grant }: Call): boolean => grant === undefined || allows(grant, "admin")

/** Returns the tokens that the caller may see: all for an admin, and otherwise its own. */
const visibleGrants = (call: Call): ReadonlyArray<Grant> =>
  (call.tokens?.grants() ?? []).filter(({ name }) => isAdmin(call) || name === call.grant?.name)

const getUser = unary({
  path: "/etcdserverpb.Auth/UserGet",
  routes: ["/v3/auth/user/get"],
  request: Messages.AuthUserGetRequest,
  response: Messages.AuthUserGetResponse,
  needs: somewhere("read")
}, ({ name }, call) => {
  const user = visibleGrants(call).find((grant) => grant.name === name)
  if (user === undefined) return Effect.fail(isAdmin(call) ? Errors.userNotFound() : Errors.permissionDenied())
  return Effect.map(LocalState.header(call), (header) => ({ header, roles: [roleOf(user)] }))
})

/**
 * Lists the roles. This needs only `read`, because the built-in roles such as `admin` are no
 * secret, and some programs call this method to see whether the server answers.
 */
const listRoles = unary(
  {
    path: "/etcdserverpb.Auth/RoleList",
    routes: ["/v3/auth/role/list"],
    request: Messages.AuthRoleListRequest,
    response: Messages.AuthRoleListResponse,
    needs: "read"
  },
  (_, call) => {
    const names = new Set(call.tokens === undefined ? [] : [...roles, ...visibleGrants(call).map(roleOf)])
    return Effect.map(LocalState.header(call), (header) => ({ header, roles: [...names].toSorted() }))
  }
)

/** Values of `PermissionType`. */
const mayRead = 0
const mayReadAndWrite = 2

/** In etcd, a zero byte stands for the beginning and for the end of all keys. */
const toBound = (key: ByteKey): Uint8Array => ByteKeys.toBytes(key === "" || key === ByteKeys.end ? "\0" : key)

/** Converts a token's rights to etcd's permissions, ordered by key. */
const permissionsOf = (rights: ReadonlyArray<Right>) => {
  const written = keysWith(rights, "write").prefixes
  return [...new Set([...keysWith(rights, "read").prefixes, ...written])].toSorted().map((prefix) => ({
    permType: written.includes(prefix) ? mayReadAndWrite : mayRead,
    key: toBound(prefix),
    rangeEnd: toBound(rangeOf(prefix).to)
  }))
}

const isLimited = ({ grant }: Call): boolean => grant?.rights !== undefined

/** Returns the rights of a role, if the caller may see it. */
const rightsOf = (call: Call, name: string): ReadonlyArray<Right> | undefined => {
  const role = roles.find((one) => one === name)
  if (role === undefined) return visibleGrants(call).find((grant) => roleOf(grant) === name)?.rights
  return call.tokens === undefined || isLimited(call)
    ? undefined
    : [{ role, kind: "everything", name: "", isPrefix: true }]
}

const getRole = unary({
  path: "/etcdserverpb.Auth/RoleGet",
  routes: ["/v3/auth/role/get"],
  request: Messages.AuthRoleGetRequest,
  response: Messages.AuthRoleGetResponse,
  needs: somewhere("read")
}, ({ role }, call) => {
  const rights = rightsOf(call, role)
  if (rights === undefined) return Effect.fail(isLimited(call) ? Errors.permissionDenied() : Errors.roleNotFound())
  return Effect.map(LocalState.header(call), (header) => ({ header, perm: permissionsOf(rights) }))
})

const refusalOfChange = (call: Call): Errors.EtcdError => isLimited(call) ? Errors.permissionDenied() : managed

const disable = unary(
  {
    path: "/etcdserverpb.Auth/AuthDisable",
    routes: ["/v3/auth/disable"],
    request: Messages.AuthDisableRequest,
    response: Messages.AuthDisableResponse,
    needs: undefined
  },
  (_, call) =>
    call.tokens === undefined
      ? Effect.map(LocalState.header(call), (header) => ({ header }))
      : Effect.fail(refusalOfChange(call))
)

/**
 * Declares a method that would change users or roles, and that always fails. On a server without
 * tokens, it fails with `withoutUsers`, the error of an etcd that has no users.
 */
const managedByTokens = (method: string, route: string, withoutUsers = (): Errors.EtcdError => managed): Unary => ({
  kind: "unary",
  path: `/etcdserverpb.Auth/${method}`,
  routes: [`/v3/auth/${route}`],
  needs: undefined,
  answer: (_form, _request, call) => Effect.fail(call.tokens === undefined ? withoutUsers() : refusalOfChange(call))
})

export const methods: ReadonlyArray<Method> = [
  authenticate,
  status,
  listUsers,
  getUser,
  listRoles,
  getRole,
  disable,
  managedByTokens("AuthEnable", "enable", Errors.noRootUser),
  managedByTokens("UserAdd", "user/add"),
  managedByTokens("UserDelete", "user/delete", Errors.userNotFound),
  managedByTokens("UserChangePassword", "user/changepw", Errors.userNotFound),
  managedByTokens("UserGrantRole", "user/grant", Errors.userNotFound),
  managedByTokens("UserRevokeRole", "user/revoke", Errors.userNotFound),
  managedByTokens("RoleAdd", "role/add"),
  managedByTokens("RoleDelete", "role/delete", Errors.roleNotFound),
  managedByTokens("RoleGrantPermission", "role/grant", Errors.roleNotFound),
  managedByTokens("RoleRevokePermission", "role/revoke", Errors.roleNotFound)
]
