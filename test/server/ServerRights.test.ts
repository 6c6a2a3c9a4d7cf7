/**
 * Sends every request of every protocol with tokens that have no right to it. Their rights are
 * random near misses of the other team's.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { ClientRpcs } from "../../src/layers/client-protocol/ClientRpc.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import { connect } from "../../src/promise.ts"
import { methods } from "../../src/server/etcd/Etcd.ts"
import * as JobRoutes from "../../src/server/ui/jobs/JobRoutes.ts"
import { namedKinds } from "../../src/services/machine/interface/Rights.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { directory } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { start } from "./etcd/etcdServer.ts"
import { etcdCalls, key, messages, type Needs, routes, team } from "./foreignRequests.ts"

const ownParts = [`${team}/`, `queue:${team}`, `cron:${team}`, `database:${team}`]

const nearMisses = [
  `${team}-eu/`,
  `${team}0`,
  `${team}.`,
  `_titan/queues/${team}x`,
  ...namedKinds.flatMap((kind) => [`${kind}:${team}x*`, `${kind}:${team.slice(0, -1)}`, `${kind}:${team}/x`]),
  `lock:${team}`,
  `machine:sql.${team}`,
  "machine:*"
]

const tokenWith = (name: string, only: ReadonlyArray<string>) => Tokens.create(name, "write", { only })

interface Intruder {
  readonly token: string
  /** The requests that must be refused. */
  readonly lacks: ReadonlyArray<Needs>
}

/** Starts a server with the team's data. The last intruder may read it, and write elsewhere. */
const cluster = Effect.gen(function*() {
  const strangers = [0, 1, 2].map((i) =>
    tokenWith(`web${i}`, ["web/", ...nearMisses.filter(() => Math.random() < 0.5)].map((part) => `write:${part}`))
  )
  const reader = tokenWith("reader", ["write:web/", ...ownParts.map((part) => `read:${part}`)])
  const root = Tokens.create("operator", "admin")
  const owner = tokenWith(team, ownParts.map((part) => `write:${part}`))
  const tokens = join(yield* directory, "tokens")
  writeFileSync(tokens, [root, owner, reader, ...strangers].map(({ line }) => line).join("\n"), { mode: 0o600 })
  const port = yield* freePorts(2)
  const url = `http://127.0.0.1:${port}`
  const etcdListen = `127.0.0.1:${port + 1}`
  yield* start({ tokens, peers: { n1: url }, etcdListen, databases: { [team]: {} } })
  const clientOf = (token: string) =>
    Effect.acquireRelease(
      Effect.sync(() => connect({ endpoints: [url], token, deadlineMs: 60_000 })),
      (one) => Effect.promise(() => one.close())
    )
  const own = yield* clientOf(owner.token)
  const operator = yield* clientOf(root.token)
  const lease = yield* Effect.promise(async () => {
    const { id } = await own.leases.grant({ ttl: "1 hour" })
    await own.put(key, team, { lease: id })
    await own.queue(team).add(team, { id: "j" })
    await own.database(team).run("create table cards (number)")
    return id
  })
  const state = Effect.promise(async () => ({
    keys: (await operator.range("")).items.map((item) => [item.key, item.revision]),
    lease: (await own.leases.get(lease)).keys,
    tables: await own.database(team).all("select name from sqlite_schema where name not glob '_titan*'")
  }))
  const before = yield* state
  const intruders: ReadonlyArray<Intruder> = [
    ...strangers.map(({ token }): Intruder => ({ token, lacks: ["read", "write", "cluster"] })),
    { token: reader.token, lacks: ["write", "cluster"] }
  ]
  const isUnchanged = Effect.map(state, (after) => assert.deepStrictEqual(after, before))
  return { url, etcdUrl: `http://${etcdListen}`, lease, intruders, isUnchanged, operator: root.token }
})

interface Answer {
  readonly isRefused: boolean
  readonly text: string
}

/** Checks an answer. A refusal may repeat the request, but no other answer names the team. */
const judge = ({ lacks }: Intruder, name: string, needs: Needs, { isRefused, text }: Answer) => {
  if (lacks.includes(needs)) return isRefused ? [] : [`${name} is permitted: ${text}`]
  if (needs !== "any") return isRefused ? [`${name} is refused: ${text}`] : []
  const names = [team, Buffer.from(key).toString("base64")]
  return !isRefused && lacks.includes("read") && names.some((one) => text.includes(one))
    ? [`${name} tells: ${text}`]
    : []
}

/** Returns the status and the first piece of the body, because watches never end. */
const fetchFirst = (url: string, method: string, token: string, body: object | undefined, more: object = {}) =>
  Effect.promise(async () => {
    const response = await fetch(url, {
      method,
      headers: { "authorization": `Bearer ${token}`, "content-type": "application/json", ...more },
      body: body === undefined ? null : JSON.stringify(body)
    })
    if (response.headers.has("content-length")) return { status: response.status, text: await response.text() }
    const reader = response.body?.getReader()
    const first = await reader?.read()
    await reader?.cancel()
    return { status: response.status, text: new TextDecoder().decode(first?.value) }
  })

const answerOf = <A, E>(asked: Effect.Effect<A, E>): Effect.Effect<Answer> =>
  Effect.map(Effect.exit(asked), (exit) => {
    const shown = (value: unknown) =>
      value instanceof Uint8Array ? Buffer.from(value).toString() : JSON.stringify(value)
    const text = Exit.isSuccess(exit) ? shown(exit.value) : String(exit.cause)
    return { isRefused: Exit.isFailure(exit) && text.includes("needs a token with the role"), text }
  })

const ask = (client: RaftClient["Service"], { bytes, kind }: ReturnType<typeof messages>[number]) => {
  if (kind === "command") return [answerOf(client.propose(bytes))]
  if (kind === "subscription") return [answerOf(Stream.runHead(client.subscribe?.(bytes) ?? Stream.empty))]
  return [
    ...(["linearizable", "lease", "follower"] as const).map((consistency) =>
      answerOf(client.read(bytes, { consistency }))
    ),
    answerOf(Effect.map(client.readStale(bytes), ({ answer }) => answer))
  ]
}

describe("a token without a right to the data of a team", () => {
  it.live("gets nothing through the client protocol", () =>
    Effect.gen(function*() {
      const { intruders, isUnchanged, lease, url } = yield* cluster
      const calls = "Propose Read ReadStale OpenSession Reconfigure TransferLeadership Status TakeSnapshot Subscribe"
      assert.sameMembers([...ClientRpcs.requests.keys()], calls.split(" "))
      const faults: Array<string> = []
      for (const intruder of intruders) {
        yield* Effect.gen(function*() {
          const client = yield* RaftClient
          for (const message of messages(lease)) {
            // The reader may send these, and some of them wait for ever.
            if (message.kind === "subscription" && !intruder.lacks.includes(message.needs)) continue
            for (const answer of yield* Effect.all(ask(client, message))) {
              faults.push(...judge(intruder, message.name, message.needs, answer))
            }
          }
          const demote = [{ _tag: "Demote", id: "n1" }] as const
          const changes: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
            client.reconfigure(demote),
            client.previewReconfigure(demote),
            client.transferLeadership()
          ]
          for (const change of changes) faults.push(...judge(intruder, "a change", "cluster", yield* answerOf(change)))
          assert.include(JSON.stringify(yield* client.takeSnapshots), "needs a token with the role")
          faults.push(...judge(intruder, "status", "any", yield* answerOf(client.status)))
        }).pipe(Effect.provide(RaftClientHttp.layer({ endpoints: [url], token: intruder.token, deadlineMs: 60_000 })))
      }
      assert.deepStrictEqual(faults, [])
      yield* isUnchanged
    }))

  it.live("gets nothing through the HTTP API and the dashboard", () =>
    Effect.gen(function*() {
      const { intruders, isUnchanged, lease, operator, url } = yield* cluster
      const { paths } = JSON.parse((yield* fetchFirst(`${url}/openapi.json`, "GET", operator, undefined)).text)
      const declared = Object.entries<object>(paths)
        .flatMap(([path, all]) => Object.keys(all).map((method) => `${method.toUpperCase()} ${path}`))
      assert.includeMembers(Object.keys(routes()), [...declared, ...JobRoutes.all])
      const parameters: Record<string, string> = {
        key: encodeURIComponent(key),
        lease: String(lease),
        name: team,
        id: "n1",
        procedure: "Pay"
      }
      const faults: Array<string> = []
      for (const intruder of intruders) {
        for (const [route, [needs, query = "", body]] of Object.entries(routes())) {
          // The team has no machine, and an answer repeats the name of a missing one.
          const named = route.replace("machines/{name}", "machines/shop")
          const [method = "", path = ""] = named.replace(/\{(\w+)\}/g, (_, name) => parameters[name] ?? "").split(" ")
          for (const base of path.startsWith("/v1/") ? ["", "/ui"] : [""]) {
            const { status, text } = yield* fetchFirst(url + base + path + query, method, intruder.token, body, {
              "titan-changes": "enabled"
            })
            faults.push(...judge(intruder, `${base} ${route}`, needs, { isRefused: status === 403, text }))
          }
        }
      }
      assert.deepStrictEqual(faults, [])
      yield* isUnchanged
    }))

  it.live("gets nothing through the etcd port", () =>
    Effect.gen(function*() {
      const { etcdUrl, intruders, isUnchanged, lease } = yield* cluster
      const faults: Array<string> = []
      for (const intruder of intruders) {
        for (const { path, routes: [route] } of methods) {
          const name = path.slice(path.lastIndexOf("/") + 1)
          const [needs, body = {}] = etcdCalls(lease)[name] ?? assert.fail(`no request for ${path}`)
          if (route === undefined || (name === "Observe" && !intruder.lacks.includes(needs))) continue
          const { text } = yield* fetchFirst(etcdUrl + route, "POST", intruder.token, body)
          faults.push(...judge(intruder, path, needs, { isRefused: text.includes("permission denied"), text }))
        }
        assert.notInclude((yield* fetchFirst(`${etcdUrl}/metrics`, "GET", intruder.token, undefined)).text, team)
      }
      assert.deepStrictEqual(faults, [])
      yield* isUnchanged
    }))
})
