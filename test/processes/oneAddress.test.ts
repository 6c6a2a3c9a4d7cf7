/**
 * Tests a cluster behind one HAProxy, while leaders are killed. Clients trust only the proxy's CA,
 * so they can talk to no server directly.
 *
 * @module-tag long/faults
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { spawn } from "node:child_process"
import { writeFileSync } from "node:fs"
import * as Https from "node:https"
import { join } from "node:path"
import { text } from "node:stream/consumers"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import { connect, type TitanClient } from "../../src/promise.ts"
import * as Titan from "../cli/titan.ts"
import { authority, pairOf } from "../layers/certificates.ts"
import { describeWith } from "../tools/describeWith.ts"
import { pathOf } from "../tools/Tools.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const shop = Tokens.create("shop", "write", { only: ["shop/", "lock:door", "queue:mail", "database:shop"] })
const operator = Tokens.create("operator", "admin")

const ask = (url: string, ca: string, method = "GET", body?: string) =>
  Effect.tryPromise({
    try: () =>
      new Promise<{ status: number | undefined; body: string }>((resolve, reject) => {
        const options = {
          method,
          ca: authority(ca).certificate,
          headers: { authorization: `Bearer ${shop.token}` },
          agent: false
        }
        Https.request(url, options, (response) => {
          text(response).then((body) => resolve({ status: response.statusCode, body }), reject)
        }).on("error", reject).end(body)
      }),
    catch: (cause) => new LocalCluster.NotReady({ message: String(cause) })
  })

const until = <A, E>(effect: Effect.Effect<A, E>, isReached: (found: A) => boolean) =>
  Effect.filterOrFail(effect, isReached, (found) => new LocalCluster.NotReady({ message: JSON.stringify(found) })).pipe(
    Effect.retry({ schedule: Schedule.spaced(50), times: 600 })
  )

const behindProxy = Effect.fnUntraced(function*(mode: string, hasTls: boolean) {
  const root = yield* temporaryDirectory
  const file = (name: string, content: string): string => {
    writeFileSync(join(root, name), content, { mode: 0o600 })
    return join(root, name)
  }
  const ca = file("ca.crt", authority().certificate)
  const tokens = file("tokens", `${shop.line}\n${operator.line}\n`)
  const secured: LocalCluster.Secured = {
    argsOf: (id) => [
      `--tls-cert=${file(`${id}.crt`, pairOf(id).certificate)}`,
      `--tls-key=${file(`${id}.key`, pairOf(id).key)}`,
      `--tls-ca=${ca}`,
      `--tokens=${tokens}`
    ],
    status: (url) => Effect.map(ask(`${url}/v1/status`, "cluster"), ({ body }) => JSON.parse(body))
  }
  const args = ["--database", "shop", ...LocalCluster.patient]
  const cluster = yield* LocalCluster.make({ size: 3, root, args, ...hasTls && { secured } })
  yield* cluster.leader
  const port = yield* LocalCluster.freePorts(1)
  const { certificate, key } = pairOf("proxy", "public")
  const lines = [
    "listen titan",
    `mode ${mode}`,
    `bind 127.0.0.1:${port} ssl crt ${file("proxy.pem", certificate + key)}`,
    "balance roundrobin",
    "timeout connect 2s",
    "timeout client 60s",
    "timeout server 60s",
    "option redispatch 1",
    "option httpchk GET /readyz",
    `default-server check inter 1s ${hasTls ? `ssl ca-file ${ca}` : ""}`,
    ...cluster.nodes.map(({ id, url }) => `server ${id} ${new URL(url).host}`)
  ]
  const settings = file("haproxy.cfg", `${lines.join("\n")}\n`)
  yield* Effect.acquireRelease(
    Effect.sync(() => spawn(pathOf("HAProxy"), ["-db", "-n", "500", "-f", settings], { stdio: "ignore" })),
    (child) => LocalCluster.stopped(child, "SIGKILL")
  )
  const url = `https://127.0.0.1:${port}`
  yield* until(ask(`${url}/readyz`, "public"), ({ status }) => status === 200)
  const trusted = file("public.crt", authority("public").certificate)
  const command = Effect.fnUntraced(function*({ token }: typeof shop, ...words: Array<string>) {
    const flags = ["--endpoint", url, "--ca", trusted, "--timeout-ms", "20000", "--json"]
    const { code, stderr, stdout } = yield* Titan.run([...words, ...flags], { env: { TITAN_TOKEN: token } })
    assert.strictEqual(code, 0, stderr)
    return JSON.parse(stdout)
  })
  const reached = Effect.map(
    command(shop, "status"),
    (rows: Array<{ id: string; reachable: boolean }>) => rows.filter(({ reachable }) => reachable).map(({ id }) => id)
  )
  const client = ({ token }: typeof shop) =>
    Effect.acquireRelease(
      Effect.sync(() => connect({ endpoints: [url], tls: { ca: trusted }, token, deadlineMs: 30_000 })),
      (titan) => Effect.promise(() => titan.close())
    )
  return { client, cluster, command, reached, url }
})

/** Uses every feature in a loop of its own, and counts what has succeeded. */
const startLoad = (titan: TitanClient) => {
  const mail = titan.queue<number, number>("mail")
  const watched: Array<number> = []
  const errors: Array<string> = []
  const note = (error: unknown) => void errors.push(String(error))
  const follow = async () => {
    for await (const { revision } of titan.watch("shop/key")) watched.push(revision)
  }
  follow().catch(note)
  mail.work((n) => 2 * n).catch(note)
  const written: Array<number> = []
  const underLock = () =>
    titan.lock("door", async ({ store }) => {
      await store.put("shop/locked", String(Number((await titan.get("shop/locked"))?.text() ?? 0) + 1))
    })
  const uses = {
    keys: async (n: number) => written.push((await titan.put("shop/key", String(n))).revision),
    locks: () => Promise.all([underLock(), underLock()]),
    jobs: async (n: number) => assert.strictEqual(await mail.run(n), 2 * n),
    rows: () =>
      titan.database("shop").transaction(async (tx) => {
        await tx.run("update total set n = ?", [Number((await tx.get("select n from total"))?.["n"]) + 1])
      })
  }
  const counts = { keys: 0, locks: 0, jobs: 0, rows: 0 }
  const stopping = new AbortController()
  const loops = (Object.keys(uses) as Array<keyof typeof uses>).map(async (name) => {
    for (; !stopping.signal.aborted && counts[name] < 100_000; counts[name]++) await uses[name](counts[name])
  }).map((loop) => loop.catch(note))
  const progress = Effect.suspend(() => {
    const before = Object.values(counts)
    return until(
      Effect.succeed({ counts, errors }),
      () => Object.values(counts).every((n, i) => n > (before[i] ?? 0) + 2)
    )
  })
  const stop = Effect.andThen(Effect.sync(() => stopping.abort()), Effect.promise(() => Promise.all(loops)))
  return { counts, errors, progress, stop, watched, written }
}

const ids = ["n1", "n2", "n3"]

describeWith(["HAProxy"], "one address", () => {
  for (const mode of ["http", "tcp"]) {
    it.live(
      `serves every feature exactly once while leaders are killed, in mode ${mode}`,
      () =>
        Effect.gen(function*() {
          const { client, cluster, reached, url } = yield* behindProxy(mode, true)
          const admin = yield* client(operator)
          yield* Effect.promise(() => admin.database("shop").run("create table total as select 0 as n"))
          for (const _ of ids) {
            assert.strictEqual((yield* ask(`${url}/v1/kv/shop%2Fa`, "public", "PUT", "1")).status, 200)
            assert.strictEqual((yield* ask(`${url}/v1/kv/other`, "public", "PUT", "1")).status, 403)
          }
          const titan = yield* client(shop)
          const load = startLoad(titan)
          for (let round = 0; round < 3; round++) {
            yield* load.progress
            const leader = yield* cluster.leader
            yield* leader.stop("SIGKILL")
            yield* load.progress
            assert.deepStrictEqual(yield* reached, ids.filter((id) => id !== leader.id))
            yield* leader.start
            yield* until(ask(`${leader.url}/readyz`, "cluster"), ({ status }) => status === 200)
          }
          yield* load.stop
          assert.deepStrictEqual(yield* reached, ids)
          yield* until(Effect.sync(() => load.watched.at(-1)), (last) => last === load.written.at(-1))
          assert.deepStrictEqual([load.errors, load.watched], [[], load.written])
          yield* Effect.promise(async () => {
            assert.strictEqual((await titan.get("shop/locked"))?.text(), String(2 * load.counts.locks))
            assert.deepEqual(await titan.database("shop").get("select n from total"), { n: load.counts.rows })
            assert.strictEqual(await titan.put("other", "1").catch(({ _tag }) => _tag), "Unauthorized")
          })
        }),
      180_000
    )
  }

  it.live("serves an operator's commands, also if only the proxy has TLS", () =>
    Effect.gen(function*() {
      const { command, reached } = yield* behindProxy("http", false)
      assert.deepStrictEqual(yield* reached, ids)
      for (const id of ids) assert.strictEqual((yield* command(operator, "transfer-leader", id)).leader.id, id)
      yield* command(operator, "member", "demote", "n1")
      const { members } = yield* command(operator, "member", "list")
      assert.deepInclude(members.find(({ id }: { id: string }) => id === "n1"), { role: "learner" })
    }))
})
