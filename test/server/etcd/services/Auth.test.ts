/** Clients of etcd that log in with the name and the value of a token. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import { codes } from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import { directory } from "../../../cli/titan.ts"
import { type EtcdServer, Refused, start } from "../etcdServer.ts"

const callsOf = ({ call }: EtcdServer) => ({
  authenticate: call("Auth/Authenticate", Messages.AuthenticateRequest, Messages.AuthenticateResponse),
  status: call("Auth/AuthStatus", Messages.AuthStatusRequest, Messages.AuthStatusResponse),
  // Their requests have fields, which the server does not read.
  addUser: call("Auth/UserAdd", Messages.AuthenticateRequest, Messages.AuthStatusResponse),
  unknown: call("Auth/Unknown", Messages.AuthStatusRequest, Messages.AuthStatusResponse),
  users: call("Auth/UserList", Messages.AuthUserListRequest, Messages.AuthUserListResponse),
  user: call("Auth/UserGet", Messages.AuthUserGetRequest, Messages.AuthUserGetResponse),
  roles: call("Auth/RoleList", Messages.AuthRoleListRequest, Messages.AuthRoleListResponse),
  role: call("Auth/RoleGet", Messages.AuthRoleGetRequest, Messages.AuthRoleGetResponse),
  disable: call("Auth/AuthDisable", Messages.AuthDisableRequest, Messages.AuthDisableResponse),
  put: call("KV/Put", Messages.PutRequest, Messages.PutResponse),
  range: call("KV/Range", Messages.RangeRequest, Messages.RangeResponse),
  members: call("Cluster/MemberList", Messages.MemberListRequest, Messages.MemberListResponse),
  remove: call("Cluster/MemberRemove", Messages.MemberRemoveRequest, Messages.MemberRemoveResponse)
})

const refused = (code: number, details: string) => new Refused({ code, details: `etcdserver: ${details}` })

describe("the users of etcd clients", () => {
  it.live("are the tokens of the server, with their roles", () =>
    Effect.gen(function*() {
      const path = join(yield* directory, "tokens")
      const reader = Tokens.create("reader", "read")
      const writer = Tokens.create("writer", "write")
      writeFileSync(path, `${reader.line}\n${writer.line}\n`, { mode: 0o600 })
      const { authenticate, members, put, range, remove, status } = callsOf(yield* start({ tokens: path }))
      const key = Uint8Array.of(1)
      const value = Uint8Array.of(2)

      assert.isTrue((yield* status({})).enabled)
      const mayRead = (yield* authenticate({ name: "reader", password: reader.token })).token
      const mayWrite = (yield* authenticate({ name: "writer", password: writer.token })).token
      yield* put({ key, value }, mayWrite)
      assert.deepStrictEqual((yield* range({ key }, mayRead)).kvs.map((one) => one.value), [value])
      const denied = refused(codes.permissionDenied, "permission denied")
      assert.deepStrictEqual(yield* Effect.flip(put({ key, value }, mayRead)), denied)
      assert.deepStrictEqual(yield* Effect.flip(remove({ ID: 1n }, mayWrite)), denied)
      const unknown = refused(codes.invalidArgument, "authentication failed, invalid user ID or password")
      assert.deepStrictEqual(yield* Effect.flip(authenticate({ name: "writer", password: reader.token })), unknown)
      assert.deepStrictEqual(yield* Effect.flip(authenticate({ name: "reader", password: "" })), unknown)
      assert.deepStrictEqual(
        yield* Effect.flip(range({ key })),
        refused(codes.invalidArgument, "user name is empty")
      )
      // `etcdctl --cluster` asks for the members without its user.
      assert.strictEqual((yield* members({})).members.length, 1)
    }))

  it.live("are listed for admins only, and can't be switched off", () =>
    Effect.gen(function*() {
      const path = join(yield* directory, "tokens")
      const shop = Tokens.create("shop", "write")
      const ops = Tokens.create("ops", "admin")
      writeFileSync(path, `${shop.line}\n${ops.line}\n`, { mode: 0o600 })
      const { disable, role, roles, user, users } = callsOf(yield* start({ tokens: path }))
      assert.deepStrictEqual((yield* users({}, ops.token)).users, ["ops", "shop"])
      assert.deepStrictEqual((yield* user({ name: "shop" }, ops.token)).roles, ["write"])
      assert.deepStrictEqual((yield* roles({}, shop.token)).roles, ["admin", "read", "write"])
      const permitted = (name: string) =>
        Effect.map(role({ role: name }, shop.token), ({ perm }) => perm.map(({ permType }) => permType))
      assert.deepStrictEqual([yield* permitted("read"), yield* permitted("write")], [[0], [2]])
      assert.strictEqual((yield* Effect.flip(users({}, shop.token))).code, codes.permissionDenied)
      assert.strictEqual((yield* Effect.flip(user({ name: "ops" }, shop.token))).code, codes.permissionDenied)
      assert.strictEqual((yield* Effect.flip(roles({}))).code, codes.invalidArgument)
      assert.strictEqual((yield* Effect.flip(disable({}, ops.token))).code, codes.unimplemented)
    }))

  it.live("don't exist on a server without tokens, and can't be changed by clients", () =>
    Effect.gen(function*() {
      const { addUser, authenticate, disable, role, roles, status, unknown, user, users } = callsOf(yield* start())
      assert.deepStrictEqual([(yield* users({})).users, (yield* roles({})).roles], [[], []])
      assert.isDefined((yield* disable({})).header)
      assert.deepStrictEqual(
        yield* Effect.flip(user({ name: "ada" })),
        refused(codes.failedPrecondition, "user name not found")
      )
      assert.deepStrictEqual(
        yield* Effect.flip(role({ role: "read" })),
        refused(codes.failedPrecondition, "role name not found")
      )
      assert.isFalse((yield* status({})).enabled)
      assert.deepStrictEqual(
        yield* Effect.flip(authenticate({ name: "reader", password: "x" })),
        refused(codes.failedPrecondition, "authentication is not enabled")
      )
      const error = yield* Effect.flip(addUser({ name: "reader", password: "x" }))
      assert.strictEqual(error.code, codes.unimplemented)
      assert.include(error.details, "titan token new")
      assert.strictEqual((yield* Effect.flip(unknown({}))).code, codes.unimplemented)
    }))
})
