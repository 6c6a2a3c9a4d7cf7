import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as Struct from "effect/Struct"
import { WriteBatching } from "../../../../src/features/sql/client/WriteBatching.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import { decodeCommand, encodeCommand, groups, replies, type Run } from "../../../../src/features/sql/model/Messages.ts"
import { TooLarge } from "../../../../src/services/errors/RaftErrors.ts"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import { order, shopTest, upTo } from "../shopCluster.ts"

const together = <A, E>(all: ReadonlyArray<Effect.Effect<A, E>>) => Effect.all(all, { concurrency: "unbounded" })

const reasonOf = (write: Effect.Effect<unknown, Database.SqlFailure>) =>
  Effect.match(write, { onSuccess: () => "done", onFailure: (error) => Object(error).reason })

/** Notes the number of writes in each command, and answers when `answered` opens. */
const batching = (onSend = (): void => {}) => {
  const sizes = [] as Array<number>
  const answered = Latch.makeUnsafe()
  const done = replies.encode({ _tag: "Done", revision: 0, results: [] })
  const writes = new WriteBatching(({ isGroup, work }: Run) => {
    const all = isGroup === true ? groups.decode(work) : [work]
    sizes.push(all.length)
    onSend()
    return Effect.as(answered.await, { _tag: "Several", revision: 1, replies: all.map(() => done) })
  })
  const write = () => Effect.runFork(writes.run({ work: Uint8Array.of(1) }, true))
  return { answered, sizes, write }
}

const ticks = Effect.replicateEffect(Effect.yieldNow, 10)

describe("writes of one tick", () => {
  shopTest("share revisions, and keep their order and their own results", ({ items, shop }) =>
    Effect.gen(function*() {
      const all = yield* together(upTo(70).map((n) => shop.run(order, [n])))
      assert.deepEqual(
        all.map(({ changes, lastInsertRowid }) => [changes, lastInsertRowid]),
        upTo(70).map((n) => [1, n])
      )
      const revisions = all.map(({ revision }) => revision - (all[0]?.revision ?? 0))
      assert.deepEqual(revisions, upTo(70).map((n) => n <= 64 ? 0 : 1))
      assert.deepEqual(yield* items, upTo(70))
    }))

  shopTest(
    "give a write that returns rows its own revision, in its place",
    ({ items, shop }) =>
      Effect.gen(function*() {
        const all = yield* together(upTo(5).map((n) => shop.execute(n === 3 ? `${order} returning id` : order, [n])))
        assert.deepEqual(all.map(({ revision }) => revision - (all[0]?.revision ?? 0)), [0, 0, 1, 2, 2])
        assert.deepEqual(yield* items, upTo(5))
      })
  )

  shopTest("fail one by one", ({ items, shop }) =>
    Effect.gen(function*() {
      yield* shop.migrate("create table lines (id references orders deferrable initially deferred)")
      const reasons = yield* together([
        shop.run(order, ["tea"]),
        shop.batch([{ sql: order, values: ["lost"] }, { sql: "insert or rollback into orders values (1, 'twice')" }]),
        shop.run("insert into lines values (2)"),
        shop.run("insert into nowhere values (1)"),
        shop.run(order, ["milk"])
      ].map(reasonOf))
      assert.deepEqual(reasons, ["done", "Constraint", "Constraint", "Statement", "done"])
      assert.deepEqual(yield* items, ["tea", "milk"])
    }))

  shopTest("leave out a write that is interrupted before it is sent", ({ items, shop }) =>
    Effect.gen(function*() {
      const start = (item: string) => Effect.forkChild(shop.run(order, [item]), { startImmediately: true })
      const first = yield* start("tea")
      const second = yield* start("milk")
      yield* Fiber.interrupt(first)
      yield* Fiber.join(second)
      assert.deepEqual(yield* items, ["milk"])
    }))

  shopTest(
    "keep their order behind one that changes many rows of several tables",
    ({ items, shop }) =>
      Effect.gen(function*() {
        yield* shop.migrate(`create table a (n); create table b (n);
        create trigger audit after insert on a begin insert into b values (new.n); end`)
        const many = shop.run("insert into a select value from json_each(?)", [JSON.stringify(upTo(600))])
        yield* together([many, ...upTo(70).map((n) => shop.run(order, [n]))])
        assert.deepEqual(yield* items, upTo(70))
      })
  )

  shopTest("travel alone if they are too large together", ({ cluster: { client }, items }) =>
    Effect.gen(function*() {
      const limitBytes = 65_536
      const propose = (command: Uint8Array) =>
        command.length > limitBytes
          ? Effect.fail(new TooLarge({ sizeBytes: command.length, limitBytes }))
          : client.propose(command)
      const shop = Database.make({ ...Struct.omit(client, ["lane"]), propose }, "shop")
      yield* together(upTo(8).map(() => shop.run(order, ["x".repeat(10_000)])))
      assert.lengthOf(yield* items, 8)
    }))

  shopTest(
    "are withdrawn if all callers give up before a leader has them",
    ({ cluster, items, shop }) =>
      Effect.gen(function*() {
        const ids = [...cluster.disks.keys()]
        yield* Effect.forEach(ids, (id) => cluster.crash(id))
        yield* Effect.timeoutOption(together(upTo(3).map((n) => shop.run(order, [n]))), 300)
        yield* Effect.forEach(ids, (id) => cluster.restart(id))
        yield* Effect.delay(shop.run(order, ["tea"]), 2000)
        assert.deepEqual(yield* items, ["tea"])
      })
  )

  shopTest(
    "send the rest again, in order, if the leader has ended their group early",
    ({ cluster: { client }, items }) =>
      Effect.gen(function*() {
        const propose = (bytes: Uint8Array) => {
          const command = decodeCommand(NamedRequests.decode(bytes)?.request ?? bytes)
          if (command?._tag !== "Run" || command.isGroup !== true) return client.propose(bytes)
          const work = groups.encode(groups.decode(command.work).slice(0, 2))
          return client.propose(NamedRequests.encode("sql.shop", encodeCommand({ ...command, work })))
        }
        const shop = Database.make({ ...Struct.omit(client, ["lane"]), propose }, "shop")
        const all = yield* together(upTo(4).map((n) => shop.run(order, [n])))
        assert.deepEqual(all.map(({ revision }) => revision - (all[0]?.revision ?? 0)), [0, 0, 1, 2])
        assert.deepEqual(yield* items, upTo(4))
      })
  )

  it.effect("travel alone while 64 groups have no answer", () =>
    Effect.gen(function*() {
      const { answered, sizes, write } = batching()
      const all = upTo(64 * 64 + 2).map(write)
      yield* ticks
      assert.deepEqual(sizes, [...upTo(64).map(() => 64), 1, 1])
      yield* Effect.andThen(answered.open, Fiber.joinAll(all))
      yield* Fiber.joinAll(upTo(2).map(write))
      assert.deepEqual(sizes.slice(66), [2])
    }))

  it.effect("leave out a write that is interrupted while earlier groups are sent", () =>
    Effect.gen(function*() {
      const { sizes, write } = batching(() => all.at(-1)?.interruptUnsafe())
      const all = upTo(67).map(write)
      yield* ticks
      assert.deepEqual(sizes, [64, 2])
    }))

  shopTest(
    "leave out a write whose caller gives up while its group waits for a leader",
    ({ cluster, items, shop }) =>
      Effect.gen(function*() {
        const ids = [...cluster.disks.keys()]
        yield* Effect.forEach(ids, (id) => cluster.crash(id))
        const restart = Effect.delay(Effect.forEach(ids, (id) => cluster.restart(id)), 400)
        const [, tea, milk] = yield* Effect.all(
          [
            Effect.timeoutOption(shop.run(order, ["gone"]), 300),
            shop.run(order, ["tea"]),
            shop.run(order, ["milk"]),
            restart
          ],
          { concurrency: "unbounded" }
        )
        assert.deepEqual([tea.lastInsertRowid, milk.lastInsertRowid, tea.revision], [1, 2, milk.revision])
        assert.deepEqual(yield* items, ["tea", "milk"])
      })
  )

  shopTest("let a watch go on behind each of them", ({ shop }) =>
    Effect.gen(function*() {
      const changes = yield* shop.startWatch("orders")
      const two = shop.run("insert into orders (item) values ('b'), ('c')")
      yield* together([shop.run(order, ["a"]), two, shop.run(order, ["d"])])
      yield* shop.run(order, ["e"])
      const all = yield* Stream.runCollect(Stream.take(changes, 4))
      assert.equal(new Set(all.map(({ revision }) => revision)).size, 1)
      const next = ({ position }: Database.Change) =>
        Effect.map(Stream.runCollect(Stream.take(shop.watch("orders", { after: position }), 1)), ([one]) => one?.after)
      const following = yield* Effect.forEach(all, next)
      assert.deepEqual(following.map((row) => row?.["item"]), ["b", "b", "d", "e"])
    }))
})
