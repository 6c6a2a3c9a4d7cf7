/**
 * The service `Auth` of the etcd v3 protocol. A user is the name of a token, and the password is
 * the token itself. Only the tokens file of the servers decides about permissions.
 */
import * as Effect from "effect/Effect"
import { roles } from "../../services/RaftNode.ts"
import * as Errors from "./Errors.ts"
import { codes, EtcdError } from "./Errors.ts"
import * as Messages from "./Messages.ts"
import { type Method, type Unary, unary } from "./Method.ts"
import * as OwnState from "./OwnState.ts"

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
    return { header: yield* OwnState.header(call), token: password }
  }))

const status = unary({
  path: "/etcdserverpb.Auth/AuthStatus",
  routes: ["/v3/auth/status"],
  request: Messages.AuthStatusRequest,
  response: Messages.AuthStatusResponse,
  needs: undefined
}, (_, call) =>
  Effect.map(OwnState.header(call), (header) => ({
    header,
    enabled: call.tokens !== undefined,
    // Clients only compare it with an earlier one, and 0 stands for a server that has no users.
    authRevision: call.tokens === undefined ? 0n : 1n
  })))

const managed = new EtcdError({
  code: codes.unimplemented,
  message:
    "etcdserver: the tokens file of the servers defines users and permissions: run titan token new, and add its line to the file of titan serve --tokens"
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
      OwnState.header(call),
      (header) => ({ header, users: [...call.tokens?.roles().keys() ?? []].toSorted() })
    )
)

const getUser = unary({
  path: "/etcdserverpb.Auth/UserGet",
  routes: ["/v3/auth/user/get"],
  request: Messages.AuthUserGetRequest,
  response: Messages.AuthUserGetResponse,
  needs: "admin"
}, ({ name }, call) => {
  const role = call.tokens?.roles().get(name)
  if (role === undefined) return Effect.fail(Errors.userNotFound())
  return Effect.map(OwnState.header(call), (header) => ({ header, roles: [role] }))
})

/**
 * The roles are no secret, and programs with any token list them to see whether the server answers.
 */
const listRoles = unary(
  {
    path: "/etcdserverpb.Auth/RoleList",
    routes: ["/v3/auth/role/list"],
    request: Messages.AuthRoleListRequest,
    response: Messages.AuthRoleListResponse,
    needs: "read"
  },
  (_, call) =>
    Effect.map(
      OwnState.header(call),
      (header) => ({ header, roles: call.tokens === undefined ? [] : roles.toSorted() })
    )
)

/** Values of `PermissionType`. */
const [mayRead, mayReadAndWrite] = [0, 2]

const allKeys = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) }

const getRole = unary({
  path: "/etcdserverpb.Auth/RoleGet",
  routes: ["/v3/auth/role/get"],
  request: Messages.AuthRoleGetRequest,
  response: Messages.AuthRoleGetResponse,
  needs: "read"
}, ({ role }, call) => {
  if (call.tokens === undefined || !roles.some((one) => one === role)) return Effect.fail(Errors.roleNotFound())
  const perm = [{ ...allKeys, permType: role === "read" ? mayRead : mayReadAndWrite }]
  return Effect.map(OwnState.header(call), (header) => ({ header, perm }))
})

const disable = unary(
  {
    path: "/etcdserverpb.Auth/AuthDisable",
    routes: ["/v3/auth/disable"],
    request: Messages.AuthDisableRequest,
    response: Messages.AuthDisableResponse,
    needs: undefined
  },
  (_, call) =>
    call.tokens === undefined ? Effect.map(OwnState.header(call), (header) => ({ header })) : Effect.fail(managed)
)

/**
 * A method that would change users or roles. `withoutUsers` is the error of an etcd that has none.
 */
const managedByTokens = (method: string, route: string, withoutUsers = (): EtcdError => managed): Unary => ({
  kind: "unary",
  path: `/etcdserverpb.Auth/${method}`,
  routes: [`/v3/auth/${route}`],
  needs: undefined,
  answer: (_form, _request, { tokens }) => Effect.fail(tokens === undefined ? withoutUsers() : managed)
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
