/** A server with limited tokens, and requests of their holders with the expected outcomes. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import type * as Server from "../../../src/server/Server.ts"
import { levelMax } from "../../../src/support/Features.ts"
import { directory } from "../../cli/titan.ts"
import { type EtcdServer, start } from "./etcdServer.ts"
import { text } from "./jsonCalls.ts"

/** The rights of each limited token. The token `root` has the role `admin`, and no limits. */
export const rights = {
  shop: ["write:shop/", "read:config/", "write:a", "write:b"],
  pay: ["write:pay/"],
  viewer: ["read:shop/"]
} as const

export type User = keyof typeof rights | "root"

const created = {
  root: Tokens.create("root", "admin"),
  shop: Tokens.create("shop", "write", { only: rights.shop }),
  pay: Tokens.create("pay", "write", { only: rights.pay }),
  viewer: Tokens.create("viewer", "read", { only: rights.viewer })
}

export const tokenOf = (user: User): string => created[user].token

export const startWithTeams = Effect.fnUntraced(function*(options: Partial<Server.Options> = {}) {
  const tokens = join(yield* directory, "tokens")
  writeFileSync(tokens, Object.values(created).map(({ line }) => line).join("\n"), { mode: 0o600 })
  return yield* start({ tokens, token: created.root.token, ...options })
})

/** Leases of limited tokens need the highest feature level. */
export const untilUpgraded = ({ node }: EtcdServer) =>
  Effect.repeat(node.status, { until: ({ level }) => level === levelMax, schedule: Schedule.spaced(10) })

interface Failure {
  readonly code?: number
  readonly grpc_code?: number
  readonly message?: string
}

export interface Answer extends Failure {
  readonly error?: string | Failure
  readonly result?: Answer
  readonly cancel_reason?: string
  readonly token?: string
  readonly TTL?: string
  readonly count?: string
  readonly leases?: ReadonlyArray<{ readonly ID: string }>
}

/** Sends a request to the JSON gateway, and returns the first response. */
export const post = (url: string, token: string | undefined, path: string, body: object): Effect.Effect<Answer> =>
  Effect.promise(async (signal) => {
    const headers: Record<string, string> = token === undefined ? {} : { authorization: token }
    const response = await fetch(`${url}/v3/${path}`, { method: "POST", headers, body: JSON.stringify(body), signal })
    let received = ""
    for await (const chunk of response.body ?? []) {
      received += Buffer.from(chunk).toString()
      if (received.includes("\n")) break
    }
    return JSON.parse(received.split("\n")[0] ?? "") as Answer
  })

/** Returns the code and text of a refusal, or else `ok`. */
export const outcomeOf = (path: string, answer: Answer): string => {
  const { error, result } = answer
  if (typeof error === "string") return `${answer.code} ${error}`
  if (error !== undefined) return `${error.grpc_code} ${error.message}`
  if (path === "lease/keepalive" && result?.TTL === undefined) return "expired"
  if (path === "lease/leases") return `leases ${answer.leases?.map(({ ID }) => ID).toSorted().join(" ")}`
  return result?.cancel_reason ?? "ok"
}

export const ok = "ok"
export const denied = "7 etcdserver: permission denied"
/** Locks and elections have the code `unknown`. */
const deniedInQueue = "2 etcdserver: permission denied"
const deniedForAll = "2 auth: permission denied"
export const cancelled = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"

const key = (name: string) => ({ key: text(name) })
const range = (from: string, to: string) => ({ key: text(from), range_end: text(to) })
export const prefix = (name: string) =>
  range(name, name.slice(0, -1) + String.fromCharCode(name.charCodeAt(name.length - 1) + 1))
const put = (name: string, more: object = {}) => ({ ...key(name), value: text("v"), ...more })
const exists = (keys: object) => ({ ...keys, target: "VERSION", result: "GREATER", version: 0 })
const watch = (keys: object) => ({ create_request: keys })
const leader = (name: string) => ({ leader: { name: text(name), key: text(`${name}/b`), rev: 1, lease: 11 } })

/** `etcd` is the outcome at etcd 3.4.23, if it differs. `server/etcd/Etcd.ts` lists these cases. */
export type Case = readonly [user: User, path: string, body: object, outcome: string, etcd?: string]

const keys: ReadonlyArray<Case> = [
  ["root", "kv/put", put("config/a"), ok],
  ["pay", "kv/put", put("pay/a"), ok],
  ["shop", "kv/put", put("shop/a"), ok],
  ["shop", "kv/put", put("shop/a", { prev_kv: true }), ok],
  ["shop", "kv/put", put("shop/ä"), ok],
  ["shop", "kv/put", put("shop"), denied],
  ["shop", "kv/put", put("pay/a"), denied],
  ["shop", "kv/put", put("config/a", { prev_kv: true }), denied],
  ["shop", "kv/put", { ...key("pay/none"), ignore_value: true }, denied],
  ["shop", "kv/put", { ...key("shop/none"), ignore_value: true }, "3 etcdserver: key not found"],
  ["viewer", "kv/put", put("shop/a"), denied],
  ["shop", "kv/put", put(""), "3 etcdserver: key is not provided"],
  ...[{}, { serializable: true }, { count_only: true }, { revision: 1 }].flatMap((how): ReadonlyArray<Case> => [
    ["shop", "kv/range", { ...key("config/a"), ...how }, ok],
    ["viewer", "kv/range", { ...prefix("shop/"), ...how }, ok],
    ["shop", "kv/range", { ...range("a", "c"), ...how }, ok],
    ["shop", "kv/range", { ...key("pay/a"), ...how }, denied],
    ["shop", "kv/range", { ...prefix("shop"), ...how }, denied],
    ["shop", "kv/range", { ...range("config/", "shop0"), ...how }, denied],
    ["shop", "kv/range", { ...range("shop/", "\0"), ...how }, denied],
    ["shop", "kv/range", { ...range("\0", "\0"), ...how }, denied]
  ]),
  ["shop", "kv/range", { ...prefix("shop/"), limit: 1, sort_order: "DESCEND" }, ok],
  ["shop", "kv/range", range("shop/z", "shop/a"), ok],
  ["shop", "kv/range", range("pay/z", "pay/a"), denied],
  ["shop", "kv/deleterange", { ...key("shop/ä"), prev_kv: true }, ok],
  ["shop", "kv/deleterange", key("config/a"), denied],
  ["shop", "kv/deleterange", prefix("shop"), denied],
  ["shop", "kv/deleterange", range("shop/", "\0"), denied],
  ["viewer", "kv/deleterange", key("shop/a"), denied]
]

const transactions: ReadonlyArray<Case> = [
  ["shop", "kv/txn", {}, ok],
  ["shop", "kv/txn", { compare: [exists(key("config/a"))], success: [{ request_put: put("shop/b") }] }, ok],
  ["viewer", "kv/txn", { compare: [exists(prefix("shop/"))], success: [{ request_range: key("shop/b") }] }, ok],
  ["shop", "kv/txn", { success: [{ request_range: { ...key("shop/b"), revision: 1 } }] }, ok],
  ["shop", "kv/txn", { success: [{ request_txn: { success: [{ request_put: put("shop/c") }] } }] }, ok],
  ["viewer", "kv/txn", { failure: [{ request_put: put("shop/b") }] }, denied],
  ["shop", "kv/txn", { compare: [exists(key("pay/a"))] }, denied],
  ["shop", "kv/txn", { compare: [exists(prefix("shop"))] }, denied],
  ["shop", "kv/txn", { success: [{ request_range: prefix("shop") }] }, denied],
  ["shop", "kv/txn", { failure: [{ request_range: key("pay/a") }] }, denied],
  ["shop", "kv/txn", { failure: [{ request_put: put("config/a") }] }, denied],
  ["shop", "kv/txn", { failure: [{ request_delete_range: key("pay/a") }] }, denied],
  ["shop", "kv/txn", { success: [{ request_txn: { compare: [exists(key("pay/a"))] } }] }, denied, ok],
  ["shop", "kv/txn", { success: [{ request_txn: { success: [{ request_range: key("pay/a") }] } }] }, denied, ok],
  ["shop", "kv/txn", { failure: [{ request_txn: { failure: [{ request_put: put("pay/a") }] } }] }, denied, ok]
]

const watches: ReadonlyArray<Case> = [
  ["viewer", "watch", watch(prefix("shop/")), ok],
  ["shop", "watch", watch({ ...key("config/a"), start_revision: 1, prev_kv: true }), ok],
  ["shop", "watch", watch(key("pay/a")), cancelled],
  ["shop", "watch", watch({ ...key("pay/a"), start_revision: 1 }), cancelled],
  ["shop", "watch", watch(prefix("shop")), cancelled],
  ["shop", "watch", watch(range("", "\0")), cancelled],
  ["shop", "watch", watch(range("pay/z", "pay/a")), cancelled],
  ["shop", "watch", watch(range("shop/", "\0")), cancelled, ok]
]

const leases: ReadonlyArray<Case> = [
  ["shop", "lease/grant", { ID: 11, TTL: 900 }, ok],
  ["pay", "lease/grant", { ID: 22, TTL: 900 }, ok],
  ["pay", "lease/grant", { ID: 23, TTL: 900 }, ok],
  ["root", "lease/grant", { ID: 33, TTL: 900 }, ok],
  ["shop", "lease/grant", { ID: 22, TTL: 900 }, "9 etcdserver: lease already exists"],
  ["shop", "kv/put", put("shop/l", { lease: 11 }), ok],
  ["pay", "kv/put", put("pay/l", { lease: 22 }), ok],
  ["root", "kv/put", put("shop/r", { lease: 33 }), ok],
  ["shop", "kv/put", put("shop/m", { lease: 22 }), denied],
  ["shop", "kv/put", put("shop/m", { lease: 99 }), "5 etcdserver: requested lease not found"],
  ["shop", "kv/put", put("pay/m", { lease: 99 }), denied],
  ["shop", "kv/txn", { failure: [{ request_put: put("shop/m", { lease: 22 }) }] }, denied, ok],
  ["shop", "lease/timetolive", { ID: 11, keys: true }, ok],
  ["viewer", "lease/timetolive", { ID: 11, keys: true }, ok],
  ["shop", "lease/timetolive", { ID: 99 }, ok],
  ["shop", "lease/timetolive", { ID: 22, keys: true }, denied, ok],
  ["shop", "lease/keepalive", { ID: 11 }, ok],
  ["shop", "lease/keepalive", { ID: 33 }, ok],
  ["shop", "lease/keepalive", { ID: 99 }, "expired"],
  ["shop", "lease/keepalive", { ID: 22 }, "expired", ok],
  ["viewer", "lease/keepalive", { ID: 11 }, denied, ok],
  ["shop", "lease/leases", {}, "leases 11 33", "leases 11 22 23 33"],
  ["viewer", "lease/grant", { ID: 44, TTL: 900 }, denied, ok],
  ["shop", "lease/revoke", { ID: 22 }, denied],
  ["viewer", "lease/revoke", { ID: 11 }, denied],
  ["shop", "lease/revoke", { ID: 23 }, denied, ok],
  ["shop", "lease/revoke", { ID: 99 }, "5 etcdserver: requested lease not found"],
  ["shop", "lease/revoke", { ID: 33 }, ok]
]

const queues: ReadonlyArray<Case> = [
  ["shop", "lock/lock", { name: text("shop/lock"), lease: 11 }, ok],
  ["pay", "lock/lock", { name: text("shop/lock"), lease: 22 }, deniedInQueue],
  ["viewer", "lock/lock", { name: text("shop/lock"), lease: 11 }, deniedInQueue],
  ["pay", "lock/unlock", key("shop/lock/b"), deniedInQueue],
  ["shop", "lock/unlock", key("shop/lock/b"), ok],
  ["shop", "election/campaign", { name: text("shop/vote"), lease: 11, value: text("v") }, ok],
  ["pay", "election/campaign", { name: text("shop/vote"), lease: 22 }, deniedInQueue],
  ["viewer", "election/leader", { name: text("shop/vote") }, ok],
  ["pay", "election/leader", { name: text("shop/vote") }, deniedInQueue],
  ["viewer", "election/observe", { name: text("shop/vote") }, ok],
  ["shop", "election/proclaim", leader("shop/vote"), "2 election: not leader"],
  ["pay", "election/proclaim", leader("shop/vote"), deniedInQueue],
  ["pay", "election/resign", leader("shop/vote"), deniedInQueue],
  ["shop", "election/resign", leader("shop/vote"), ok]
]

const administration: ReadonlyArray<Case> = [
  ["shop", "cluster/member/list", {}, ok],
  ["shop", "cluster/member/add", { peerURLs: ["http://127.0.0.1:1"], isLearner: true }, denied],
  ["shop", "cluster/member/remove", { ID: 1 }, denied],
  ["shop", "cluster/member/promote", { ID: 1 }, denied],
  ["shop", "cluster/member/update", { ID: 1, peerURLs: ["http://127.0.0.1:1"] }, denied],
  ["viewer", "maintenance/status", {}, ok],
  ["viewer", "maintenance/alarm", {}, ok],
  ["shop", "maintenance/alarm", { action: "DEACTIVATE", alarm: "NOSPACE" }, denied, ok],
  ["shop", "maintenance/defragment", {}, deniedForAll],
  ["shop", "maintenance/hash", {}, deniedForAll],
  ["shop", "maintenance/snapshot", {}, deniedForAll],
  ["shop", "maintenance/transfer-leadership", { targetID: 1 }, denied, "9 etcdserver: bad leader transferee"],
  ["shop", "kv/compaction", { revision: 1 }, denied, ok]
]

const users: ReadonlyArray<Case> = [
  ["root", "auth/user/list", {}, ok],
  ["root", "auth/user/get", { name: "pay" }, ok],
  ["root", "auth/user/get", { name: "ada" }, "9 etcdserver: user name not found"],
  ["root", "auth/role/get", { role: "token:viewer" }, ok],
  ["root", "auth/role/get", { role: "token:root" }, "9 etcdserver: role name not found"],
  ["shop", "auth/user/get", { name: "shop" }, ok],
  ["shop", "auth/role/get", { role: "token:shop" }, ok],
  ["shop", "auth/user/list", {}, denied],
  ["shop", "auth/user/get", { name: "pay" }, denied],
  ["shop", "auth/user/get", { name: "ada" }, denied],
  ["shop", "auth/role/list", {}, denied],
  ["shop", "auth/role/get", { role: "token:pay" }, denied],
  ["shop", "auth/role/get", { role: "token:ada" }, denied],
  ["shop", "auth/role/get", { role: "write" }, denied],
  ["shop", "auth/user/add", { name: "ada", password: "x" }, denied],
  ["shop", "auth/user/grant", { user: "shop", role: "token:pay" }, denied],
  ["shop", "auth/role/delete", { role: "token:pay" }, denied],
  ["shop", "auth/disable", {}, denied]
]

/** In order, because later requests use the keys and leases of earlier ones. */
export const cases: ReadonlyArray<Case> = [
  ...keys,
  ...transactions,
  ...watches,
  ...leases,
  ...queues,
  ...administration,
  ...users,
  ["root", "kv/range", range("\0", "\0"), ok]
]

export const titleOf = ([user, path, body]: Case): string => `${user} ${path} ${JSON.stringify(body)}`
