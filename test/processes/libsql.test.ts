/**
 * Three real servers that serve libSQL's protocol.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import * as Https from "node:https"
import { join } from "node:path"
import { json } from "node:stream/consumers"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import { authority, pairOf } from "../layers/certificates.ts"
import {
  type Answer,
  codeOf,
  execute,
  insert,
  resultOf,
  sequence,
  Stream,
  transaction
} from "../server/libsql/hrana.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory, withCluster } from "./withCluster.ts"

const args = ["--database", "shop"]

const shopAt = (url: string): string => `${url}/v1/sql/shop`

/** Sends each statement of one transaction to another server, as a load balancer does. */
const runAcross = async (stream: Stream, urls: ReadonlyArray<string>): Promise<void> => {
  await stream.run("create table t (id integer primary key, v)")
  const statements = ["begin", insert(1), insert("last_insert_rowid() + 1"), "commit", insert("changes() + 2")]
  for (const [i, sql] of statements.entries()) {
    if (sql === "commit") assert.strictEqual(await new Stream(stream.url, stream.options).rows("select v from t"), "")
    stream.url = shopAt(urls[i % urls.length] ?? "")
    await stream.run(sql)
  }
  assert.strictEqual(await stream.rows("select v from t"), "1 2 3")
}

const startWithTls = Effect.gen(function*() {
  const root = yield* temporaryDirectory
  const { line, token } = Tokens.create("shop", "write", { only: ["database:shop"] })
  const ca = authority().certificate
  const file = (name: string, text: string): string => {
    writeFileSync(join(root, name), text, { mode: 0o600 })
    return join(root, name)
  }
  const shared = [`--tls-ca=${file("ca.crt", ca)}`, `--tokens=${file("tokens", `${line}\n`)}`]
  const argsOf = (id: string) => {
    const { certificate, key } = pairOf(id)
    return [...shared, `--tls-cert=${file(`${id}.crt`, certificate)}`, `--tls-key=${file(`${id}.key`, key)}`]
  }
  const status = (url: string) =>
    Effect.tryPromise({
      try: () =>
        new Promise<LocalCluster.Status>((resolve, reject) => {
          const options = { ca, headers: { authorization: `Bearer ${token}` }, agent: false }
          Https.get(`${url}/v1/status`, options, (response) => resolve(json(response) as never)).on("error", reject)
        }),
      catch: () => new LocalCluster.NotReady({ message: url })
    })
  const cluster = yield* LocalCluster.make({ size: 3, root, args, secured: { argsOf, status } })
  yield* cluster.leader
  return { urls: cluster.urls, options: { ca, token } }
})

type Outcome = "committed" | "not applied" | "unknown"

const outcomeOf = (code: string | undefined): Outcome =>
  code === undefined ? "committed" : code === "OUTCOME_UNKNOWN" ? "unknown" : "not applied"

/** Inserts `id` three times, in one request or in five. It goes on after errors. */
const transact = async (id: number, urls: ReadonlyArray<string>): Promise<Outcome> => {
  const at = (i: number): string => shopAt(urls[(id + i) % urls.length] ?? "")
  const stream = new Stream(at(0))
  const statements = [insert(id), insert(id), insert(id)]
  if (id % 2 === 0) {
    return outcomeOf(resultOf(await stream.send(transaction(statements))).step_errors.find(Boolean)?.code)
  }
  let last: Answer = {}
  for (const [i, sql] of ["begin", ...statements, "commit"].entries()) {
    stream.url = at(i)
    last = await stream.send(execute(sql))
  }
  return outcomeOf(last.error?.code)
}

/** Runs transactions at the followers, and calls `kill` in their middle. */
const underLoad = async (urls: ReadonlyArray<string>, kill: () => Promise<unknown>): Promise<void> => {
  const outcomes = new Map<number, Outcome>()
  let next = 0
  const work = async (): Promise<void> => {
    for (let id; (id = next++) < 40;) {
      const running = transact(id, urls)
      if (id === 16) await kill()
      outcomes.set(id, await running)
    }
  }
  await Promise.all([work(), work(), work(), work()])
  const stored = (await new Stream(shopAt(urls[0] ?? "")).rows("select v from t")).split(" ").map(Number)
  const allowed = { "committed": [3], "not applied": [0], "unknown": [0, 3] }
  for (const [id, outcome] of outcomes) {
    assert.include(allowed[outcome], stored.filter((one) => one === id).length, `${id} is ${outcome}`)
  }
  assert.include([...outcomes.values()].slice(-10), "committed")
}

const killLeader = async (urls: ReadonlyArray<string>, leader: LocalCluster.LocalNode): Promise<void> => {
  const followers = urls.filter((url) => url !== leader.url)
  const open = (url = followers[0] ?? "") => new Stream(shopAt(url))
  const lost = open(leader.url)
  const unsure = open(leader.url)
  const surviving = open()
  await runAcross(open(), urls)
  await open().run("delete from t", "create table other (v)")
  await lost.run("begin")
  await unsure.run("begin", "insert into other values (1)")
  lost.url = unsure.url = surviving.url
  // The leader commits, but the reads after the commit keep it from answering.
  const unanswered = unsure.send(sequence(`commit; ${"select 1;".repeat(200_000)}`))
  for (let i = 0; i < 1000 && await open().rows("select v from other") === ""; i++);
  const reader = open()
  await reader.run("begin", "select v from other")

  await underLoad(followers, async () => {
    await surviving.run("begin", "insert into other values (2)")
    await Effect.runPromise(leader.stop("SIGKILL"))
  })
  assert.strictEqual(codeOf(await unanswered), "OUTCOME_UNKNOWN")
  assert.deepStrictEqual(await lost.codes(insert(-1), "commit"), ["STREAM_EXPIRED", "STREAM_EXPIRED"])
  await surviving.run("insert into other values (3)", "commit")
  assert.strictEqual(await open().rows("select v from other"), "1 2 3")
  assert.strictEqual(await reader.rows("select v from other"), "1")
}

describe("libSQL's protocol at three servers", () => {
  it.live("with TLS and a limited token, the requests of one transaction may reach any server", () =>
    Effect.flatMap(
      startWithTls,
      ({ options, urls }) => Effect.promise(() => runAcross(new Stream(shopAt(urls[0] ?? ""), options), urls))
    ))

  it.live("when the leader is killed, each transaction commits as a whole or not at all, and an unknown outcome says so", () =>
    withCluster(
      ({ leader, urls }) => Effect.flatMap(leader, (node) => Effect.promise(() => killLeader(urls, node))),
      args
    ))
})
