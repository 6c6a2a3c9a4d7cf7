/**
 * One request of each kind in each protocol, aimed at the data of one team. `needs` says which
 * right permits it; `any` marks requests that every token may send.
 */
import { codecs, type CommandWithJobs, deliveryRequest, jobCommands } from "../../src/features/queue/model/JobCodecs.ts"
import type { Action } from "../../src/features/queue/model/JobCommands.ts"
import * as Sql from "../../src/features/sql/model/Messages.ts"
import * as Commands from "../../src/layers/kv/fast-path/Commands.ts"
import * as Wire from "../../src/layers/kv/fast-path/Wire.ts"
import * as Messages from "../../src/layers/kv/full-path/Messages.ts"
import * as NamedRequests from "../../src/services/machine/encoding/NamedRequests.ts"
import type { RequestKind } from "../../src/services/machine/interface/Requests.ts"

/** Names the team's key, queue, scheduled job and database. No answer to another team has it. */
export const team = "payments"
export const key = `${team}/card`

export type Needs = "any" | "read" | "write" | "cluster"

const bytes = (text: string) => new TextEncoder().encode(text)
const base64 = (text: string) => Buffer.from(text).toString("base64")

const text = Wire.codecs({
  command: Commands.Command,
  result: Commands.Result,
  query: Commands.Query,
  answer: Commands.Answer
})

type Each<A extends { readonly _tag: string }> = {
  readonly [T in A["_tag"]]: readonly [Needs, Omit<Extract<A, { _tag: T }>, "_tag">]
}

/** The type of `table` makes the compiler ask for each new message. */
const encodeAll = <A extends { readonly _tag: string }>(
  kind: RequestKind,
  encode: (one: A) => Uint8Array,
  table: Each<A>
) =>
  Object.entries<readonly [Needs, object]>(table).map(([_tag, [needs, fields]]) => ({
    name: `${kind} ${_tag}`,
    kind,
    needs,
    bytes: encode({ _tag, ...fields } as A)
  }))

const toDatabase = <A>(encode: (one: A) => Uint8Array) => (one: A) => NamedRequests.encode(`sql.${team}`, encode(one))

/** Returns the requests to the state machines. */
export const messages = (lease: number) => {
  const keys = { from: bytes(key) }
  const get = { _tag: "Get", keys } as const
  const put = { _tag: "Put", key: keys.from, value: bytes("x") } as const
  const statement = { sql: "select 1", values: [], names: [] } as unknown as Sql.Statement
  const work = { timeMs: 1, seed: new Uint8Array(16), statements: [statement] }
  const jobs = (action: Action) => jobCommands.encode({ _tag: "Jobs", queue: team, timeMs: 1, action })
  return [
    ...encodeAll<Commands.Command>("command", text.command.encode, {
      Put: ["write", { key, value: bytes("x") }],
      Delete: ["write", { key }]
    }),
    ...encodeAll<Commands.Query>("query", text.query.encode, {
      Get: ["read", { key }],
      List: ["read", { prefix: `${team}/`, limit: 10 }]
    }),
    ...encodeAll<CommandWithJobs>("command", codecs.command.encode, {
      Write: ["write", { operation: { _tag: "Txn", compare: [], then: [], else: [put] } }],
      WriteAsEtcd: ["write", { operation: { _tag: "Delete", keys: { from: bytes(""), to: bytes("") } } }],
      GrantLease: ["any", { ttlMs: 3_600_000 }],
      RevokeLease: ["write", { lease }],
      Compact: ["cluster", { revision: 1 }],
      BeginTimeline: ["cluster", { id: "0123456789abcdef", clusterId: "c", timeMs: 1 }],
      InTimeline: ["write", { timeline: "t", command: { _tag: "Write", operation: put } }],
      Jobs: ["write", { queue: team, timeMs: 1, action: { _tag: "Keep", keys: [] } }]
    }),
    ...encodeAll<Action>("command", jobs, {
      Add: ["write", { jobs: [{ id: "j", element: bytes("1"), ticket: bytes("") }] }],
      Work: ["write", { worker: "w", ends: [], capacity: 1, ahead: 0, attempts: 1, canReceive: false }],
      Keep: ["write", { keys: [] }],
      Cancel: ["write", { place: "j", revision: 1 }],
      Restart: ["write", { place: "j", revision: 1 }],
      Bulk: ["write", { state: "waiting", isRetry: false, addedUpTo: 2 ** 50, placedUpTo: 2 ** 50 }],
      Log: ["write", { worker: "w", id: "j", revision: 1, lines: bytes("x") }],
      Flow: ["write", { step: { _tag: "Abort", id: "j", token: "t" } }],
      Send: ["write", { id: "j", name: "m", message: bytes("1") }],
      SendWithKey: ["write", { id: "j", name: "m", message: bytes("1"), key: "k" }],
      Debounce: ["write", { job: { id: "k", element: bytes("1"), ticket: bytes("") } }],
      Steps: ["write", {
        isShortOfRoom: false,
        steps: [{ worker: "w", id: "j", revision: 1, name: "step/a", value: bytes("1") }]
      }],
      Fire: ["cluster", { schedules: [] }]
    }),
    ...encodeAll<Messages.StoreQuery>("query", Messages.codecs.query.encode, {
      Run: ["read", { operation: get }],
      RunAsEtcd: ["read", { operation: { _tag: "Txn", compare: [], then: [get], else: [] } }],
      KeepAlive: ["any", { leases: [lease] }],
      Leases: ["read", { lease }],
      Describe: ["any", {}],
      Timeline: ["any", {}],
      InTimeline: ["read", { timeline: "t", query: { _tag: "Run", operation: get } }],
      CompactedDeletions: ["read", { keys, revision: 1 }],
      FindJob: ["read", { queue: team, id: "j" }],
      JobEnd: ["read", { key: keys.from }]
    }),
    ...encodeAll<Sql.Command>("command", toDatabase(Sql.encodeCommand), {
      Write: ["write", { work, proof: { schema: 0, sqlite: 0 } }],
      Run: ["write", { work: Sql.encodeWork(work), skip: 0 }],
      Pages: ["write", { base: { term: 0, serial: 0 }, serial: 1, part: new Uint8Array() }]
    }),
    ...encodeAll<Sql.Query>("query", toDatabase(Sql.queries.encode), {
      Read: ["read", { statement }],
      Rehearse: ["read", { work }],
      Fetch: ["read", { ticket: "t" }],
      Revision: ["read", {}],
      Reads: ["read", { statements: [statement], repeated: 0, keeps: "Never" }]
    }),
    ...encodeAll<Sql.Subscription>("subscription", toDatabase(Sql.subscriptions.encode), {
      Watch: ["read", { table: "t", from: 0 }],
      Export: ["read", { revision: 0 }],
      Lock: ["write", { turn: { term: 1, serial: 1 } }]
    }),
    ...([
      ["watch", "read", Messages.watchRequest.encode({ keys })],
      ["group of watches", "read", Messages.groupedRequest.encode({ group: "g", watch: { keys } })],
      ["worker", "write", deliveryRequest.encode({ queue: team, worker: "w" })]
    ] as const).map(([name, needs, bytes]) => ({ name, kind: "subscription" as const, needs, bytes }))
  ]
}

export type Route = readonly [needs: Needs, query?: string, body?: object]

/** Returns the requests of the HTTP API and the dashboard, by method and path. */
export const routes = (): Readonly<Record<string, Route>> => {
  const queue = { queue: team }
  const job = { queue: team, id: "j" }
  const name = { name: team }
  return {
    "PUT /v1/kv/{key}": ["write", "", {}],
    "GET /v1/kv/{key}": ["read"],
    "DELETE /v1/kv/{key}": ["write"],
    "GET /v1/kv": ["read", `?prefix=${team}/`],
    "DELETE /v1/kv": ["write", `?prefix=${team}/`],
    "POST /v1/sessions": ["any"],
    "POST /v1/txn": ["write", "", { else: [{ put: { key, text: "x" } }] }],
    "GET /v1/watch": ["read", `?prefix=${team}/`],
    "GET /v1/leases": ["any", "?keys=true"],
    "POST /v1/leases": ["any", "", { ttlMs: 3_600_000 }],
    "GET /v1/leases/{lease}": ["read"],
    "DELETE /v1/leases/{lease}": ["write"],
    "POST /v1/leases/{lease}/keep-alive": ["any"],
    "POST /v1/compaction": ["cluster", "", {}],
    "GET /v1/store": ["any"],
    "POST /v1/sql/{name}": ["write", "", { sql: "create table t (a)" }],
    "GET /v1/machines": ["any"],
    "GET /v1/machines/{name}": ["any"],
    "DELETE /v1/machines/{name}": ["cluster"],
    "POST /v1/machines/{name}/{procedure}": ["any", "", {}],
    "GET /v1/members": ["any"],
    "POST /v1/members": ["cluster", "", { id: "n2", url: "http://127.0.0.1:1" }],
    "DELETE /v1/members/{id}": ["cluster"],
    "POST /v1/members/{id}/promote": ["cluster"],
    "POST /v1/members/{id}/demote": ["cluster"],
    "POST /v1/configuration": ["cluster", "", { changes: [{ change: "demote", id: "n1" }] }],
    "POST /v1/archive/snapshot": ["cluster", "", {}],
    "POST /v1/leadership": ["cluster", "", {}],
    "GET /v1/status": ["any"],
    "GET /v1/events": ["cluster"],
    "POST /v1/snapshot": ["cluster"],
    "GET /v1/snapshot": ["cluster"],
    "GET /v1/log-level": ["cluster"],
    "PUT /v1/log-level": ["cluster", "", { level: "debug" }],
    "GET /v1/unheard-of": ["cluster"],
    "GET /metrics": ["cluster"],
    "GET /livez": ["any", "?verbose"],
    "GET /readyz": ["any", "?verbose"],
    "GET /ui/jobs": ["any"],
    "GET /ui/jobs/runs": ["read", `?name=${team}`],
    "GET /ui/queues": ["any"],
    "GET /ui/queues/jobs": ["read", `?queue=${team}&state=waiting`],
    "GET /ui/queues/job": ["read", `?queue=${team}&id=j`],
    "GET /ui/queues/schedules": ["read", `?queue=${team}`],
    "GET /ui/queues/activity": ["read", `?queue=${team}&id=j`],
    "POST /ui/queues/add": ["write", "", { ...queue, payload: "1" }],
    // The team has nothing that these would change, so they only read.
    "POST /ui/jobs/run": ["read", "", name],
    "POST /ui/queues/retry": ["read", "", job],
    "POST /ui/queues/retry-failed": ["read", "", queue],
    "POST /ui/queues/retry-delayed": ["read", "", queue],
    "POST /ui/queues/remove-failed": ["read", "", queue],
    "POST /ui/queues/restart": ["write", "", job],
    "POST /ui/queues/remove": ["write", "", job],
    ...Object.fromEntries<Route>([
      ...["pause", "resume", "delete"].map((one) => [`POST /ui/jobs/${one}`, ["write", "", name]] as const),
      ...["pause", "resume", "drain", "delete"].map((one) => [`POST /ui/queues/${one}`, ["write", "", queue]] as const)
    ])
  }
}

/** Returns the requests of the etcd port, by the names of their methods. */
export const etcdCalls = (lease: number): Readonly<Record<string, readonly [Needs, object?]>> => {
  const ID = String(lease)
  const one = { key: base64(key) }
  const name = base64(`${team}/lock`)
  const leader = { name, ...one, rev: "1", lease: ID }
  const forCluster =
    "Compact MemberAdd MemberRemove MemberPromote MemberUpdate Defragment Hash HashKV Snapshot MoveLeader UserList"
  const forAll = "LeaseLeases MemberList Status Alarm Check Authenticate AuthStatus RoleList AuthDisable AuthEnable " +
    "UserAdd UserDelete UserChangePassword UserGrantRole UserRevokeRole RoleAdd RoleDelete RoleGrantPermission RoleRevokePermission"
  return {
    ...Object.fromEntries(forCluster.split(" ").map((method) => [method, ["cluster"] as const])),
    ...Object.fromEntries(forAll.split(" ").map((method) => [method, ["any"] as const])),
    Range: ["read", { ...one, serializable: true }],
    Put: ["write", one],
    DeleteRange: ["write", one],
    Txn: ["write", { failure: [{ request_put: one }] }],
    Watch: ["read", { create_request: one }],
    LeaseGrant: ["any", { TTL: "3600" }],
    LeaseRevoke: ["write", { ID }],
    LeaseKeepAlive: ["any", { ID }],
    LeaseTimeToLive: ["read", { ID, keys: true }],
    Lock: ["write", { name, lease: ID }],
    Unlock: ["write", one],
    Campaign: ["write", { name, lease: ID }],
    Proclaim: ["write", { leader }],
    Resign: ["write", { leader }],
    Leader: ["read", { name }],
    Observe: ["read", { name }],
    UserGet: ["cluster", { name: team }],
    RoleGet: ["cluster", { role: team }]
  }
}
