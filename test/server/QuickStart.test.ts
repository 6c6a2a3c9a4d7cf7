/**
 * Restarts of a server whose snapshot has shared or damaged pages of a database.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { join } from "node:path"
import * as Database from "../../src/features/sql/Database.ts"
import { Output } from "../../src/layers/wire/MessageBytes.ts"
import * as Server from "../../src/server/Server.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { RaftNode } from "../../src/services/RaftNode.ts"
import { numbers } from "../features/sql/engine/work.ts"
import { temporaryDirectory } from "../layers/storageDirectory.ts"
import { freePorts } from "../processes/LocalCluster.ts"

const silently = Effect.provideService(References.MinimumLogLevel, "None")

const names = ["bank", "shop"]

const inEach = <A, E>(use: (database: Database.Database) => Effect.Effect<A, E>) =>
  Effect.flatMap(RaftClient, (client) => Effect.forEach(names, (name) => use(Database.make(client, name))))

const takeSnapshot = Effect.flatMap(RaftNode, (node) => node.takeSnapshot)

const makeServer = Effect.gen(function*() {
  const port = yield* freePorts(1)
  const directory = yield* temporaryDirectory
  const server = Server.layer({
    id: "n1",
    peers: { n1: `http://127.0.0.1:${port}` },
    directory,
    databases: { bank: { statementMsMax: 60_000 }, shop: { statementMsMax: 60_000 } },
    client: { deadlineMs: 60_000 }
  })
  const removeFiles = Effect.sync(() => Fs.rmSync(join(directory, "sql"), { recursive: true }))
  return { directory, server, removeFiles }
})

/** Returns a stopped server with two databases of 2 MB. Its snapshot is damaged in the first. */
const damaged = Effect.gen(function*() {
  const { directory, removeFiles, server } = yield* makeServer
  const filling = inEach((database) =>
    database.migrate("create table files (bytes); insert into files values (zeroblob(1000000)), (zeroblob(1000000))")
  )
  yield* Effect.provide(Effect.andThen(filling, takeSnapshot), server)
  const path = join(directory, "pages")
  const bytes = Fs.readFileSync(path)
  // Each database begins with this text, so this finds the first page of the first database.
  const at = bytes.indexOf("SQLite format 3")
  bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at)
  Fs.writeFileSync(path, bytes)
  return { server, removeFiles }
})

const hasRows = Effect.map(
  inEach((database) => database.get("select sum(length(bytes)) as bytes from files")),
  (sums) => assert.deepEqual(sums, [{ bytes: 2e6 }, { bytes: 2e6 }])
)

const untilIntact = Effect.flatMap(RaftNode, (node) =>
  Effect.retry(
    Effect.scoped(Effect.flatMap(node.openSnapshot, (reader) => Stream.runDrain(reader?.content ?? Stream.empty))),
    Schedule.spaced(20)
  ))

describe("a server with databases", () => {
  it.live("rebuilds a file from a snapshot that has read only scattered pages of it", () =>
    Effect.gen(function*() {
      const { removeFiles, server } = yield* makeServer
      const changing = Effect.gen(function*() {
        const shop = yield* Database.named("shop")
        yield* shop.migrate("create table t (id integer primary key, n, body)")
        yield* shop.run(`${numbers(210)} insert into t (n, body) select 2, randomblob(4000) from n`)
        yield* takeSnapshot
        yield* shop.run("update t set n = 3 where id % 7 = 0")
        yield* takeSnapshot
        yield* shop.run("update t set n = 4 where id % 70 = 1")
      })
      const rows = Effect.flatMap(Database.named("shop"), (shop) => shop.all("select id, n from t"))
      const before = yield* Effect.provide(changing.pipe(Effect.andThen(takeSnapshot), Effect.andThen(rows)), server)
      yield* removeFiles
      assert.lengthOf(before, 210)
      assert.deepEqual(yield* Effect.provide(rows, server), before)
    }).pipe(silently))

  it.live("starts without reading their pages, and then replaces its damaged snapshot", () =>
    Effect.gen(function*() {
      const { removeFiles, server } = yield* damaged
      yield* Effect.provide(Effect.andThen(hasRows, untilIntact), server)
      yield* removeFiles
      yield* Effect.provide(hasRows, server)
    }).pipe(silently))

  it.live.each(["kept", "lost"].flatMap((files) => ["plain", "compressed"].map((blocks) => ({ files, blocks }))))(
    "loses only the history that is damaged, and tells watches (files $files, blocks $blocks)",
    ({ blocks, files }) =>
      Effect.gen(function*() {
        const { directory, removeFiles, server } = yield* makeServer
        const writing = Effect.gen(function*() {
          const shop = yield* Database.named("shop")
          yield* shop.migrate("create table t (id integer primary key, note, body)")
          const body = blocks === "plain" ? "randomblob(40000)" : "hex(randomblob(20000))"
          const write = (n: number) => shop.run(`replace into t values (1, 'round ${n} ', ${body})`)
          const results = yield* Effect.forEach([0, 1, 2, 3, 4], write)
          yield* takeSnapshot
          return results.map(({ revision }) => revision)
        })
        const revisions = yield* Effect.provide(writing, server)
        const path = join(directory, "pages")
        // The revision is in the heads of two compressed blocks of the history. The text is in
        // plain blocks, and in the bytes that packed changes refer to.
        const out = new Output()
        out.number(revisions[1] ?? 0)
        const revision = String.fromCharCode(...out.done())
        const stored = Fs.readFileSync(path, "latin1")
        const changed = blocks === "plain" ? stored : stored.replaceAll(revision, "x".repeat(revision.length))
        Fs.writeFileSync(path, changed.replaceAll("round 1 ", "round 9 "), "latin1")
        if (files === "lost") yield* removeFiles
        const reading = Effect.gen(function*() {
          const shop = yield* Database.named("shop")
          const watch = (round: number, count: number) =>
            Stream.runCollect(Stream.take(shop.watch("t", { from: revisions[round] }), count))
          assert.deepEqual(yield* shop.all("select substr(note, 1, 7) as note from t"), [{ note: "round 4" }])
          assert.strictEqual((yield* Effect.flip(watch(0, 2)))._tag, "Compacted")
          assert.strictEqual((yield* watch(4, 1))[0]?.revision, revisions[4])
          yield* untilIntact
        })
        yield* Effect.provide(reading, server)
      }).pipe(silently)
  )

  it.live("answers its first query with the true value, although its file has another", () =>
    Effect.gen(function*() {
      const { directory, removeFiles, server } = yield* makeServer
      const script = "create table t (balance); insert into t values ('EUR 1000')"
      const writing = Effect.flatMap(Database.named("shop"), (shop) => shop.migrate(script))
      const reading = Effect.flatMap(Database.named("shop"), (shop) => shop.get("select balance from t"))
      yield* Effect.provide(Effect.andThen(writing, takeSnapshot), server)
      // A rebuild puts the row into the main file.
      yield* Effect.andThen(removeFiles, Effect.provide(reading, server))
      const path = join(directory, "sql", "shop.db")
      const stored = Fs.readFileSync(path, "latin1")
      assert.include(stored, "EUR 1000")
      Fs.writeFileSync(path, stored.replace("EUR 1000", "EUR 9000"), "latin1")
      assert.deepEqual(yield* Effect.provide(reading, server), { balance: "EUR 1000" })
    }).pipe(silently))

  it.live("has lost its state if it needs the damaged pages, like a server without databases", () =>
    Effect.gen(function*() {
      const { removeFiles, server } = yield* damaged
      yield* removeFiles
      const { message } = yield* Effect.flip(Effect.provide(Effect.void, server))
      assert.match(message, /is lost here: .* is damaged .* There is no other server to get it from/)
    }).pipe(silently))
})
