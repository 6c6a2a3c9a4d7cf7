/**
 * The leader of a database, with requests that clients send at unlucky moments.
 *
 * @module-tag long/features
 */
import { assert, describe, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import { join } from "node:path"
import * as Store from "../../../../../src/features/KeyValueStore.ts"
import * as Database from "../../../../../src/features/sql/Database.ts"
import { Writer } from "../../../../../src/features/sql/engine/Writer.ts"
import * as Messages from "../../../../../src/features/sql/model/Messages.ts"
import { emptyPart, parts } from "../../../../../src/features/sql/pages/ChangedPages.ts"
import * as Machine from "../../../../../src/features/sql/server/Machine.ts"
import { MigrationGate } from "../../../../../src/features/sql/server/migrations/MigrationGate.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import * as NamedRequests from "../../../../../src/services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../../../../src/services/machine/encoding/Reply.ts"
import { commandIn } from "../../../../../src/services/machine/interface/EntryCommand.ts"
import type * as TestCluster from "../../../../../src/testing/TestCluster.ts"
import { directory } from "../../../../cli/titan.ts"
import { order, type Shop, shopTest, timeOf } from "../../shopCluster.ts"

const together = { concurrency: "unbounded" } as const
const single = { size: 1 }

const named = (command: Messages.Command): Uint8Array =>
  NamedRequests.encode("sql.shop", Messages.encodeCommand(command))

const request = (texts: ReadonlyArray<string>, run: Omit<Messages.Run, "work">): Uint8Array => {
  const statements = texts.map((sql) => ({ sql, values: [] }))
  return named({ _tag: "Run", work: Messages.encodeWork({ timeMs: 0, seed: new Uint8Array(16), statements }), ...run })
}

/** The request has all statements of its transaction. */
const skip = 0

const tea = "insert into orders (item) values ('tea')"

const slowDisks = ({ cluster }: Shop, syncMs: number): void => {
  for (const disk of cluster.disks.values()) disk.syncDelayMs = syncMs
}

/** The store refuses it only after the SQL has run. */
const refusedOrder = (shop: Database.Database) =>
  Effect.flip(shop.transaction((tx) => Effect.all([tx.run(order, ["no"]), tx.store(Txn.put("a", "", { lease: 7 }))])))

/** A cluster of one whose store and database have options that `TestCluster` lacks. */
const withOptions = (limits: Store.Limits, options: () => Partial<Machine.Options> = () => ({})) => ({
  ...single,
  stateMachine: Layer.unwrap(Effect.map(directory, (root) => {
    const database = Machine.layer({ path: join(root, "shop.db"), isInThread: true, ...options() })
    return Store.layerWithMachines({ "sql.shop": database }, limits)
  }))
})

const failingWriter = (method: "run" | "next") =>
  Effect.acquireRelease(
    Effect.sync(() => vi.spyOn(Writer.prototype, method)),
    (spy) => Effect.sync(() => spy.mockRestore())
  )

const die = (): never => {
  throw new Error("the process has ended")
}

describe("a request that arrives twice", () => {
  shopTest(
    "runs once, whether its first copy is on its way or applied",
    Effect.fn(function*(given) {
      const node = given.cluster.node("n1")
      const sequenced = { session: yield* node.openSession, sequence: 1, firstUnanswered: 1 }
      const send = node.proposeInSession(request([tea], { skip }), sequenced)
      slowDisks(given, 50)
      const [first, second] = yield* Effect.all([send, Effect.delay(send, 10)], together)
      assert.deepEqual([second, yield* send], [first, first])
      assert.strictEqual((yield* given.shop.run(order, ["jam"])).lastInsertRowid, 2)
    }),
    single
  )

  shopTest(
    "is not taken back by a deposed leader after another has committed it",
    Effect.fn(function*(given) {
      const { cluster, items, leader } = given
      const session = yield* cluster.node(leader).openSession
      yield* cluster.isolate(leader)
      yield* given.shop.run(order, ["jam"])
      const node = cluster.node(String(yield* cluster.leader))
      const open = Messages.replies.decode(yield* node.propose(request([tea], { skip, holdMs: 1000 })))
      const commit = request([], { turn: open._tag === "Open" ? open.turn : assert.fail() })
      const sequenced = { session, sequence: 1, firstUnanswered: 1 }
      yield* node.proposeInSession(commit, sequenced)
      assert.strictEqual((yield* cluster.node(leader).status).role, "Leader")
      const second = yield* Effect.result(cluster.node(leader).proposeInSession(commit, sequenced))
      assert.nestedPropertyVal(second, "failure.outcome", "unknown")
      assert.deepEqual(yield* items, ["jam", "tea"])
    }),
    { settings: { checkQuorum: false }, requestTimeoutMs: 500 }
  )

  shopTest(
    "drops no table that was created after its first copy",
    Effect.fn(function*({ cluster, shop }) {
      const node = cluster.node("n1")
      const sequenced = { session: yield* node.openSession, sequence: 1, firstUnanswered: 1 }
      const drop = node.proposeInSession(request(["drop table if exists later"], { skip }), sequenced)
      yield* Effect.all([drop, shop.run("create table later (a)"), drop, shop.all("select * from later")])
    }),
    single
  )
})

describe("a reply without an entry", () => {
  shopTest(
    "waits until the rows that it shows are committed",
    Effect.fn(function*(given) {
      slowDisks(given, 300)
      yield* Effect.forkChild(given.shop.run(order, ["tea"]))
      const read = given.cluster.node("n1").propose(
        request(["select * from orders"], { skip, holdMs: 0, revision: 0 })
      )
      assert.isAbove(yield* Effect.delay(timeOf(read), 10), 250)
    }),
    single
  )

  shopTest(
    "doesn't come from a deposed leader",
    Effect.fn(function*({ cluster, leader, shop }) {
      yield* Effect.andThen(cluster.isolate(leader), shop.run(order, ["tea"]))
      for (const run of [{ skip }, { skip, holdMs: 0 }, { skip, holdMs: 1000 }]) {
        const error = yield* Effect.flip(cluster.node(leader).propose(request(["select * from orders"], run)))
        assert.strictEqual(error._tag, "NotLeader")
      }
    }),
    { settings: { checkQuorum: false }, requestTimeoutMs: 200 }
  )
})

describe("after a refusal by the store", () => {
  shopTest(
    "later writes and transactions run again without its rows",
    Effect.fn(function*(given) {
      const { cluster, items, shop } = given
      yield* refusedOrder(shop)
      slowDisks(given, 100)
      const refused = yield* Effect.forkChild(refusedOrder(shop))
      yield* Effect.sleep(30)
      const write = yield* Effect.forkChild(cluster.node("n1").propose(request([tea], { skip })))
      const open = cluster.node("n1").propose(request(["select item from orders"], { skip, holdMs: 1000 }))
      assert.isBelow(
        yield* timeOf(Effect.map(Effect.delay(open, 10), (reply) => {
          assert.deepNestedInclude(Messages.replies.decode(reply), { "results[0].rows": [] })
        })),
        700
      )
      assert.strictEqual(Messages.replies.decode(yield* Fiber.join(write))._tag, "Again")
      assert.propertyVal(yield* Fiber.join(refused), "_tag", "LeaseNotFound")
      assert.deepEqual(yield* items, [])
    }),
    single
  )

  shopTest(
    "a quota has its reserved room again",
    Effect.fn(function*({ items, shop, store }) {
      const place = (key: string, last: Txn.Condition, lease = {}) =>
        shop.transaction((tx) =>
          Effect.all([tx.run(order, [key]), tx.store(Txn.put(key, "x".repeat(2500), lease)), tx.require(last)])
        )
      const isTrue = Txn.isMissing("never")
      assert.propertyVal(yield* Effect.flip(place("shop/a", Txn.exists("never"))), "reason", "Condition")
      assert.propertyVal(yield* Effect.flip(place("shop/b", isTrue, { lease: 7 })), "_tag", "LeaseNotFound")
      const both = yield* Effect.forEach(["shop/c", "shop/d"], (key) => Effect.result(place(key, isTrue)), together)
      assert.sameMembers(both.map((one) => one._tag === "Failure" && one.failure._tag), [false, "DiskFull"])
      const winner = both[0]?._tag === "Success" ? "shop/c" : "shop/d"
      assert.deepEqual([yield* items, (yield* store.range("shop/")).items.length], [[winner], 1])
    }),
    withOptions({ quotas: ["shop/=4KiB"] })
  )
})

describe("a writer that fails", { concurrent: false }, () => {
  shopTest(
    "runs the request again, and fails it the third time",
    Effect.fn(function*({ items, shop }) {
      const run = (yield* failingWriter("run")).mockImplementationOnce(die).mockImplementationOnce(die)
      yield* shop.run(order, ["tea"])
      run.mockImplementation(die)
      assert.include((yield* Effect.flip(shop.run(order, ["jam"]))).message, "not applied: SQLite has failed 3 times")
      assert.deepEqual(yield* items, ["tea"])
    }),
    single
  )

  shopTest(
    "within a large transaction leaves none of its parts",
    Effect.fn(function*(given) {
      const { items, shop } = given
      const next = (yield* failingWriter("next")).mockImplementation(die)
      slowDisks(given, 10)
      const error = yield* Effect.flip(shop.run(order, ["x".repeat(600_000)]))
      assert.include(error.message, "SQLite has failed 3 times")
      next.mockRestore()
      yield* shop.run(order, ["tea"])
      assert.deepEqual(yield* items, ["tea"])
    }),
    single
  )
})

describe("a transaction that misses a table", () => {
  let gate = new MigrationGate("shop", true)
  shopTest(
    "waits for the leader's migrations",
    Effect.fn(function*({ shop }) {
      const late = (table: string) =>
        shop.transaction((tx) => Effect.all([tx.run(order, ["tea"]), tx.run(`insert into ${table} values (1)`)]))
      assert.propertyVal(yield* Effect.flip(late("never")), "reason", "Migration")
      const waiting = yield* Effect.forkChild(late("later"))
      yield* Effect.delay(shop.migrate("create table later (a)"), 200)
      gate.end()
      yield* Fiber.join(waiting)
      assert.deepEqual(yield* shop.all("select a from later"), [{ a: 1 }])
    }),
    withOptions({}, () => ({ gate: gate = new MigrationGate("shop", true) }))
  )
})

describe("pages from a client", () => {
  const logged: Array<string | undefined> = []
  const observe: TestCluster.Options["observe"] = ({ commands }) => {
    const entries = commands.flatMap((command) => command._tag === "Persist" ? command.write.entries : [])
    logged.push(...entries.map((entry) => commandIn(entry)?.join()))
  }
  shopTest(
    "never reach the log, with or without a session",
    Effect.fn(function*({ cluster }) {
      const node = cluster.node("n1")
      const part = parts.encode({ ...emptyPart, end: { reply: Reply.success(Uint8Array.of(7)) } })
      const forged = named({ _tag: "Pages", base: { term: 0, serial: 0 }, serial: 9, part })
      const sequenced = { session: yield* node.openSession, sequence: 1, firstUnanswered: 1 }
      assert.deepEqual(yield* node.propose(forged), Reply.unreadable)
      assert.deepEqual(yield* node.proposeInSession(forged, sequenced), Reply.unreadable)
      // The log decides about these: a number that has an answer, and a session that doesn't exist.
      yield* node.proposeInSession(request([tea], { skip }), sequenced)
      yield* node.proposeInSession(forged, sequenced)
      yield* Effect.flip(node.proposeInSession(forged, { ...sequenced, session: sequenced.session + 99 }))
      assert.include(logged, NamedRequests.encode("sql.shop", Uint8Array.of(255)).join())
      assert.notInclude(logged, forged.join())
    }),
    { ...single, observe }
  )
})

describe("a client of 0.2.0", () => {
  shopTest(
    "is told to upgrade when it sends a write, a trial run, or a step of an import by rows",
    Effect.fn(function*({ cluster: { client }, items }) {
      const work = { timeMs: 0, seed: new Uint8Array(16), statements: [{ sql: tea, values: [] }] }
      const step = Messages.encodeWork({ ...work, isMigration: true, isUnchecked: true })
      const all = yield* Effect.all([
        client.propose(named({ _tag: "Write", work, proof: { schema: 0, sqlite: 0 } })),
        client.read(NamedRequests.encode("sql.shop", Messages.queries.encode({ _tag: "Rehearse", work }))),
        client.propose(named({ _tag: "Run", work: step, skip }))
      ])
      for (const outcome of all.map(Messages.replies.decode)) {
        assert(outcome._tag === "Failed")
        assert.include(outcome.message, "upgrade it to Titan 0.7.0 or later")
      }
      assert.isEmpty(yield* items)
    }),
    single
  )
})
