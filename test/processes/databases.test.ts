/**
 * Real processes with a database. Each order is a row and a job, and none may be lost or repeated.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Fs from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import * as Database from "../../src/features/sql/Database.ts"
import { encodeCommand, replies } from "../../src/features/sql/model/Messages.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as NamedRequests from "../../src/services/machine/encoding/NamedRequests.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as Titan from "../cli/titan.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const timeout = 600_000

const patiently = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.retry(effect, { schedule: Schedule.spaced(100), times: 900 })

const until = (what: string, isSo: () => boolean) =>
  patiently(Effect.suspend(() => isSo() ? Effect.void : Effect.fail(new LocalCluster.NotReady({ message: what }))))

const fileOf = ({ dataDir }: LocalCluster.LocalNode): string => join(dataDir, "sql", "shop.db")

const allOrders = "select group_concat(id) as ids from (select id from orders order by id)"

/** Returns the orders in a server's own file. */
const ordersIn = (node: LocalCluster.LocalNode) =>
  Effect.try(() => {
    using database = new DatabaseSync(fileOf(node), { readOnly: true })
    return database.prepare(allOrders).get()?.["ids"]
  })

const makeShop = Effect.fnUntraced(function*(nodes: ReadonlyArray<LocalCluster.LocalNode>) {
  const client = RaftClientHttp.layer({ endpoints: nodes.map(({ url }) => url), deadlineMs: 10_000 })
  const context = yield* Layer.build(Layer.provideMerge(KeyValueClient.KeyValueClient.layer, client))
  const shop = yield* Effect.provide(Database.named("shop"), context)
  const emails = yield* Effect.provide(JobQueue.make<number>({ name: "emails" }), context)
  const acknowledged = new Set<number>()
  const unknown = new Set<number>()
  let sent = 0
  /** The table has no key, so that a repeated row would stay. */
  const create = shop.migrate("create table if not exists orders (id integer, filler default (randomblob(2000)))")
  const order = Effect.suspend(() => {
    const id = ++sent
    unknown.add(id)
    return shop.transaction((tx) =>
      Effect.andThen(tx.run("insert into orders (id) values (?)", [id]), tx.add(emails, id))
    )
      .pipe(
        Effect.map(() => void acknowledged.add(id)),
        Effect.tapError((error) =>
          Effect.sync(() => "outcome" in error && error.outcome !== "unknown" && unknown.delete(id))
        )
      )
  })
  /** Compares the orders with the client's outcomes, with the jobs, and with each server's file. */
  const check = Effect.fnUntraced(function*(servers: ReadonlyArray<LocalCluster.LocalNode>) {
    const stored = Effect.all([shop.get(allOrders), emails.counts, shop.get(allOrders)])
    const [row, { waiting }] = yield* patiently(Effect.filterOrFail(stored, ([a, , b]) => a?.["ids"] === b?.["ids"]))
    const ids = String(row?.["ids"]).split(",").map(Number)
    assert.deepEqual(ids, [...new Set(ids)])
    assert.includeMembers(ids, [...acknowledged])
    assert.includeMembers([...unknown], ids)
    assert.strictEqual(waiting, ids.length)
    for (const node of servers) yield* patiently(Effect.filterOrFail(ordersIn(node), (own) => own === row?.["ids"]))
  })
  return {
    context,
    shop,
    acknowledged,
    create,
    check,
    orders: (count: number) => Effect.replicateEffect(patiently(order), count, { concurrency: 4 }),
    /** Orders until `work` ends, and lets the last requests finish. */
    during: Effect.fnUntraced(function*<A, E, R>(work: Effect.Effect<A, E, R>) {
      let isOver = false
      const ordering = Effect.repeat(Effect.ignore(order), { schedule: Schedule.spaced(5), until: () => isOver })
      const clients = yield* Effect.forkChild(Effect.replicateEffect(ordering, 4, { concurrency: 4 }))
      yield* work
      isOver = true
      yield* Fiber.join(clients)
    })
  }
})

/** `given` has the variables of the next start of each server. */
const start = Effect.fnUntraced(function*(size: number, given?: Record<string, string>) {
  const flags = given ?? { TITAN_DATABASES: "shop", TITAN_STATEMENT_MS_MAX: "200000" }
  const root = yield* temporaryDirectory
  const args = ["--snapshot-entries", "20", ...LocalCluster.patient]
  const cluster = yield* LocalCluster.make({ size, sizeMax: size + 1, root, args, envOf: () => flags })
  yield* patiently(cluster.leader)
  return { root, cluster, ...yield* makeShop(cluster.nodes) }
})

const titan = Effect.fnUntraced(function*(...args: ReadonlyArray<string>) {
  const { code, stderr } = yield* Titan.runHere(args)
  assert.strictEqual(code, 0, stderr)
})

const read = (path: string): string =>
  Effect.runSync(Effect.orElseSucceed(Effect.try(() => Fs.readFileSync(path, "utf8")), () => ""))

const childrenOf = (node: LocalCluster.LocalNode): ReadonlyArray<string> =>
  read(`/proc/${node.pid()}/task/${node.pid()}/children`).split(" ").filter((pid) => pid !== "")

/** Returns the state of a process, and its processor time in hundredths of a second. */
const statusOf = (pid: string) => {
  const [state = "X", ...numbers] = read(`/proc/${pid}/stat`).split(") ")[1]?.split(" ") ?? []
  return { isAlive: !"XZ".includes(state), ticks: Number(numbers[10] ?? 0) }
}

const counting = "with recursive c(x) as (select 1 union all select x from c"

const endless = `create table never as ${counting}) select count(*) from c`

describe("three servers with a database", () => {
  it.live(
    "get it by a rolling restart, keep each order through kills, and pass it to a new server",
    () =>
      Effect.gen(function*() {
        const flags: Record<string, string> = { TITAN_STATEMENT_MS_MAX: "200000" }
        const { check, cluster, create, during, orders } = yield* start(3, flags)
        flags["TITAN_DATABASES"] = "shop"
        for (const [i, node] of cluster.nodes.entries()) {
          const isRefusal = ({ message }: Error) => /once every member has it|has no database/.test(message)
          if (i === 2) yield* patiently(Effect.filterOrFail(Effect.flip(create), isRefusal))
          yield* Effect.andThen(node.stop("SIGTERM"), node.start)
          yield* patiently(LocalCluster.status(node.url))
        }
        yield* patiently(create)
        yield* during(Effect.gen(function*() {
          yield* orders(8)
          const leader = yield* patiently(cluster.leader)
          yield* Effect.andThen(leader.stop("SIGKILL"), leader.start)
          yield* orders(8)
          yield* Effect.forEach(cluster.nodes, (node) => node.stop("SIGKILL"), { concurrency: 3 })
          yield* Effect.forEach(cluster.nodes, (node) => node.start)
          yield* orders(8)
        }))
        yield* cluster.join()
        yield* check(cluster.nodes)
      }),
    timeout
  )

  it.live(
    "end a statement that never ends, refuse one with a forged proof, and answer a put meanwhile",
    () =>
      Effect.gen(function*() {
        const limited = { TITAN_DATABASES: "shop", TITAN_STATEMENT_MS_MAX: "1000" }
        const { check, cluster, context, create, orders } = yield* start(3, limited)
        yield* Effect.andThen(patiently(create), orders(1))
        const work = { timeMs: 0, seed: new Uint8Array(16), statements: [{ sql: endless, values: [] }] }
        const forged = encodeCommand({ _tag: "Write", work, proof: { schema: 1, sqlite: 3_053_000 } })
        const { url } = yield* cluster.leader
        const body = JSON.stringify({ sql: endless })
        const request = { method: "POST", headers: { "content-type": "application/json" }, body }
        const [reply, answer] = yield* Effect.all([
          Context.get(context, RaftClient).propose(NamedRequests.encode("sql.shop", forged)),
          Effect.promise(async () => (await fetch(`${url}/v1/sql/shop`, request)).json()),
          Context.get(context, KeyValueClient.KeyValueClient).put("is", "up")
        ], { concurrency: 3 })
        assert.include(replies.decode(reply), { _tag: "Failed", reason: "Refused" })
        assert.include(answer, { reason: "TimeLimit", outcome: "not-applied" })
        yield* Effect.andThen(orders(1), check(cluster.nodes))
      }),
    timeout
  )
})

describe("a server with a database", () => {
  it.live("has its orders after a recovery, and those of a backup after a restore", () =>
    Effect.gen(function*() {
      const { acknowledged, check, cluster, create, orders, root } = yield* start(3)
      const [left = assert.fail(), ...others] = [yield* cluster.leader, ...cluster.nodes]
      const backup = join(root, "backup")
      yield* Effect.andThen(patiently(create), orders(5))
      yield* titan("snapshot", "save", backup, "--endpoint", left.url)
      const saved = new Set(acknowledged)
      yield* orders(5)
      yield* check([left])
      for (const node of others) yield* node.stop("SIGKILL")
      yield* titan("recover", "--data-dir", left.dataDir, "--as-single-node", "--yes")
      yield* Effect.andThen(left.start, orders(5))
      yield* check([left])

      yield* left.stop("SIGKILL")
      Fs.renameSync(left.dataDir, join(root, "old"))
      const own = ["--id", left.id, "--data-dir", left.dataDir, "--peer", `${left.id}=${left.url}`]
      yield* titan("snapshot", "restore", backup, ...own)
      // The restored cluster must not continue with the later file.
      Fs.renameSync(join(root, "old", "sql"), join(left.dataDir, "sql"))
      const lost = [...acknowledged].filter((id) => !saved.has(id))
      for (const id of lost) acknowledged.delete(id)
      yield* Effect.andThen(left.start, orders(1))
      yield* check([left])
      assert.notIncludeMembers(String(yield* ordersIn(left)).split(",").map(Number), lost.slice(0, 1))
    }), timeout)

  it.live.skipIf(process.platform !== "linux")(
    "runs a write again if SQLite is killed, and leaves no process behind when it is killed itself",
    () =>
      Effect.gen(function*() {
        const { check, cluster, create, orders, shop } = yield* start(1)
        const node = yield* cluster.leader
        yield* Effect.andThen(patiently(create), orders(3))
        const ticks = () => childrenOf(node).reduce((sum, pid) => sum + statusOf(pid).ticks, 0)
        const running = Effect.suspend(() => {
          const before = ticks()
          return until("the slow statement", () => ticks() > before + 20)
        })
        const slow = yield* Effect.forkChild(
          shop.run(`create table counted as ${counting} limit 5e6) select count(*) from c`)
        )
        yield* running
        for (const pid of childrenOf(node)) process.kill(Number(pid), "SIGKILL")
        yield* Effect.andThen(Fiber.join(slow), orders(4))
        assert.deepStrictEqual((yield* shop.execute("select * from counted")).rows, [[5e6]])
        yield* check([node])

        yield* Effect.andThen(Effect.forkChild(shop.run(endless)), running)
        const children = childrenOf(node)
        yield* node.stop("SIGKILL")
        yield* until("the end of SQLite's processes", () => !children.some((pid) => statusOf(pid).isAlive))
      }),
    timeout
  )
})
