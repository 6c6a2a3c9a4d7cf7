/**
 * Tests of real processes with TLS and tokens: access control, certificates and tokens that change
 * at run time, and secrecy of keys and tokens.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import * as Https from "node:https"
import { join } from "node:path"
import * as Certificate from "../../src/cli/certs/Certificate.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import type { ClusterView } from "../../src/server/ui/Protocol.ts"
import * as Titan from "../cli/titan.ts"
import { authority, pairOf } from "../layers/certificates.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const tokens = {
  reader: Tokens.create("reader", "read"),
  writer: Tokens.create("writer", "write"),
  operator: Tokens.create("operator", "admin")
}

const request = (url: string, headers: Record<string, string> = {}, ca = authority().certificate) =>
  Effect.callback<{ readonly status: number; readonly text: string }, LocalCluster.NotReady>((resume) => {
    const failed = (error: Error) =>
      resume(Effect.fail(new LocalCluster.NotReady({ message: `${url}: ${error.message}` })))
    const asked = Https.get(url, { ca, headers, agent: false, timeout: 5000 }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (chunk: string) => void (text += chunk)).on("error", failed)
      response.on("end", () => resume(Effect.succeed({ status: response.statusCode ?? 0, text })))
    })
    asked.on("error", failed).on("timeout", () => asked.destroy(new Error("no answer")))
  })

const bearer = (token: string) => ({ authorization: `Bearer ${token}` })

const statusOf = (url: string) =>
  Effect.map(
    request(`${url}/v1/status`, bearer(tokens.reader.token)),
    ({ text }): LocalCluster.Status => JSON.parse(text)
  )

/** Returns the first view of the cluster that a server sends to its dashboard. */
const firstView = (url: string): Effect.Effect<ClusterView> =>
  Effect.callback((resume) => {
    const options = { ca: authority().certificate, headers: bearer(tokens.reader.token), agent: false }
    const asked = Https.get(`${url}/ui/cluster`, options, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (part: string) => {
        text += part
        const data = /event: view\ndata: (.*)\n\n/.exec(text)?.[1]
        if (data !== undefined) resume(Effect.succeed(JSON.parse(data)))
      }).on("error", () => undefined)
    })
    asked.on("error", (error) => resume(Effect.die(error)))
    return Effect.sync(() => asked.destroy())
  })

/** Three nodes with certificates of the CA `cluster`, in files that a test may change. */
const secured = Effect.gen(function*() {
  const root = yield* temporaryDirectory
  const path = (name: string) => join(root, name)
  const write = (name: string, text: string) => writeFileSync(path(name), text, { mode: 0o600 })
  const certify = (id: string, { certificate, key }: Certificate.Pair = pairOf(id)) => {
    write(`${id}.key`, key)
    write(`${id}.crt`, certificate)
  }
  for (const id of ["n1", "n2", "n3", "n4", "n5"]) certify(id)
  write("ca.crt", authority().certificate)
  write("tokens", Object.values(tokens).map(({ line }) => `${line}\n`).join(""))
  for (const [name, { token }] of Object.entries(tokens)) write(`${name}.token`, `${token}\n`)
  mkdirSync(path("data"))
  const argsOf = (id: string) => [
    `--tls-cert=${path(`${id}.crt`)}`,
    `--tls-key=${path(`${id}.key`)}`,
    `--tls-ca=${path("ca.crt")}`,
    `--tokens=${path("tokens")}`,
    `--peer-protocol=${id === "n2" ? "frames" : "rpc"}`
  ]
  const cluster = yield* LocalCluster.make({
    size: 3,
    sizeMax: 5,
    root: path("data"),
    args: LocalCluster.patient,
    secured: { argsOf, status: statusOf }
  })
  return { cluster, path, write, certify }
})

const showing = <A, E, R>(cluster: LocalCluster.LocalCluster, effect: Effect.Effect<A, E, R>) =>
  Effect.tapCause(effect, () => Effect.logError(cluster.nodes.map((node) => node.output()).join("\n")))

const storeOf = (endpoints: ReadonlyArray<string>, token: string, ca = authority().certificate) =>
  Effect.map(
    Layer.build(
      KeyValueClient.KeyValueClient.layer.pipe(
        Layer.provide(RaftClientHttp.layer({ endpoints, tls: { ca }, token, deadlineMs: 60_000 }))
      )
    ),
    (context) => Context.get(context, KeyValueClient.KeyValueClient)
  )

const textOf = (found: Option.Option<KeyValueClient.Value>): string =>
  new TextDecoder().decode(Option.getOrThrow(found).value)

const until = (what: string, isSo: () => boolean) =>
  Effect.suspend(() => isSo() ? Effect.void : Effect.fail(new LocalCluster.NotReady({ message: what }))).pipe(
    Effect.retry({ schedule: Schedule.spaced(25), times: 4000 })
  )

describe("three processes with TLS and tokens", () => {
  it.live("show the whole cluster and its keys on the dashboard of each", () =>
    Effect.scoped(Effect.gen(function*() {
      const { cluster } = yield* secured
      yield* cluster.leader
      const store = yield* storeOf(cluster.urls, tokens.writer.token)
      yield* store.put("k", "v")
      for (const url of cluster.urls) {
        const { servers } = yield* firstView(url)
        assert.deepStrictEqual(servers.map(({ id, problem }) => [id, problem]), [
          ["n1", null],
          ["n2", null],
          ["n3", null]
        ])
        const read = yield* request(`${url}/ui/v1/kv/k`, bearer(tokens.reader.token))
        assert.deepStrictEqual([read.status, read.text], [200, "v"])
        assert.strictEqual((yield* request(`${url}/ui/cluster`)).status, 401)
      }
    })), { tags: "long/faults", timeout: 120_000 })

  it.live(
    "serve clients and joining servers with a token of the right role, and never reveal secrets",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const { cluster, path } = yield* secured
        yield* showing(
          cluster,
          Effect.gen(function*() {
            yield* cluster.leader
            const endpoints = cluster.urls.flatMap((url) => ["--endpoint", url])
            const titan = (args: ReadonlyArray<string>, env: Record<string, string> = {}) =>
              Titan.run([...args, ...endpoints, "--ca", path("ca.crt")], { env })
            const put = yield* titan(["put", "k", "v", "--token-file", path("writer.token")])
            assert.strictEqual(put.code, 0, put.stderr)
            const get = yield* titan(["get", "k"], { TITAN_TOKEN: tokens.reader.token })
            assert.deepStrictEqual([get.code, get.stdout], [0, "v"], get.stderr)
            const forbidden = yield* titan(["put", "k", "w", "--token-file", path("reader.token"), "--json"])
            assert.strictEqual(forbidden.code, 1)
            assert.deepInclude(JSON.parse(forbidden.stderr), { _tag: "Unauthorized", outcome: "not-applied" })
            const untrusted = yield* Titan.run(["get", "k", ...endpoints], {
              env: { TITAN_TOKEN: tokens.reader.token }
            })
            assert.strictEqual(untrusted.code, 1)
            assert.include(untrusted.stderr, "its certificate is not trusted")
            const shutOut = yield* titan(["status"])
            assert.strictEqual(shutOut.code, 4)
            assert.include(shutOut.stdout, " refused this client: check --token-file, --ca and the URL")
            const save = (role: string) =>
              titan(["snapshot", "save", path("saved.snapshot"), "--token-file", path(`${role}.token`)])
            const withheld = yield* save("writer")
            assert.strictEqual(withheld.code, 1)
            assert.include(withheld.stderr, "this needs a token with the role admin")
            assert.isFalse(existsSync(path("saved.snapshot")))
            const saved = yield* save("operator")
            assert.strictEqual(saved.code, 0, saved.stderr)
            assert.isTrue(existsSync(path("saved.snapshot")))
            const [url = ""] = cluster.urls
            assert.strictEqual((yield* request(`${url}/readyz`)).status, 200)
            const without = yield* request(`${url}/v1/status`)
            assert.strictEqual(without.status, 401)
            assert.strictEqual((yield* request(`${url}/raft`)).status, 426)

            const joined = yield* cluster.join("--token-file", path("operator.token"))
            yield* until("n4 is connected", () => joined.output().includes("connected to a peer"))
            const refused = yield* cluster.join("--token-file", path("writer.token"))
            assert.strictEqual(yield* refused.ended, 1)
            assert.include(refused.output(), "the cluster refused n5: ")
            assert.include(refused.output(), "this needs a token with the role admin")

            const seen = [
              ...cluster.nodes.map((node) => node.output()),
              ...cluster.nodes.flatMap((node) =>
                node.isRunning() ? [readFileSync(`/proc/${node.pid()}/cmdline`, "utf8")] : []
              ),
              JSON.stringify(yield* statusOf(url)),
              ...[put, get, forbidden, untrusted].flatMap(({ stderr, stdout }) => [stderr, stdout]),
              without.text,
              readFileSync(path("tokens"), "utf8")
            ]
            const secrets = [
              ...Object.values(tokens).map(({ token }) => token.slice("titan_".length)),
              ...cluster.nodes.map(({ id }) => pairOf(id).key.split("\n")[1] ?? "")
            ]
            for (const secret of secrets) {
              assert.isAbove(secret.length, 40)
              for (const text of seen) assert.notInclude(text, secret)
            }
          })
        )
      })),
    300_000
  )

  it.live(
    "lose no write while the CA and all certificates are replaced, and refuse a removed token",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const { certify, cluster, write } = yield* secured
        yield* showing(
          cluster,
          Effect.gen(function*() {
            yield* cluster.leader
            const next = authority("next")
            const both = authority().certificate + next.certificate
            const store = yield* storeOf(cluster.urls, tokens.writer.token, both)
            let written = 0
            const failures: Array<KeyValueClient.WriteError> = []
            const writing = yield* Effect.forkChild(Effect.forever(
              Effect.matchEffect(Effect.suspend(() => store.put("count", String(written + 1))), {
                onSuccess: () => Effect.sync(() => void written++),
                onFailure: (error) => Effect.sync(() => void failures.push(error))
              })
            ))
            const progress = Effect.suspend(() => {
              const goal = written + 20
              return until("writes go on", () => written >= goal)
            })
            const hangUp = (node: LocalCluster.LocalNode, what = "certificates") =>
              Effect.gen(function*() {
                const times = () => node.output().split(`the ${what} were read again`).length
                const before = times()
                const pid = node.pid()
                if (pid !== undefined) process.kill(pid, "SIGHUP")
                yield* until(`${node.id} has read its ${what}`, () => times() > before)
              })
            yield* progress
            // First all servers trust both CAs, then all use new certificates, and finally none
            // trusts the old CA.
            write("ca.crt", both)
            yield* Effect.forEach(cluster.nodes, (node) => hangUp(node))
            yield* progress
            for (const node of cluster.nodes) {
              certify(node.id, pairOf(node.id, "next"))
              yield* hangUp(node)
            }
            write("ca.crt", next.certificate)
            yield* Effect.forEach(cluster.nodes, (node) => hangUp(node))
            yield* progress
            const [url = ""] = cluster.urls
            assert.strictEqual((yield* request(`${url}/readyz`, {}, next.certificate)).status, 200)
            assert.isTrue(Option.isNone(yield* Effect.option(request(`${url}/readyz`, {}, authority().certificate))))
            // Open connections stay open. A restarted server connects to the others with the new
            // certificates.
            const follower = cluster.nodes.find(({ id }) => id !== "n1") ?? assert.fail()
            yield* follower.stop("SIGKILL")
            const lines = follower.output().length
            yield* follower.start
            yield* until(
              "it is connected to both",
              () => follower.output().slice(lines).split("connected to a peer").length > 2
            )
            yield* progress
            yield* Fiber.interrupt(writing)
            // Elections on a slow machine may cause other errors.
            assert.notInclude(failures.map(({ _tag }) => _tag), "Unauthorized")
            assert.isAtLeast(Number(textOf(yield* store.get("count"))), written)

            write("tokens", `${tokens.reader.line}\n`)
            yield* Effect.forEach(cluster.nodes, (node) => hangUp(node, "tokens"))
            // The first write may meet a connection that is being closed. It must not be applied
            // either.
            yield* Effect.flip(store.put("count", "none"))
            assert.strictEqual((yield* Effect.flip(store.put("count", "none")))._tag, "Unauthorized")
            const reader = yield* storeOf(cluster.urls, tokens.reader.token, next.certificate)
            assert.notStrictEqual(textOf(yield* reader.get("count")), "none")
          })
        )
      })),
    { tags: "long/faults", timeout: 300_000 }
  )
})
