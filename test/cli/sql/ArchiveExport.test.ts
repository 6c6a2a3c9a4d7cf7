import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { Archive } from "../../../src/features/archive/Archive.ts"
import * as LogObject from "../../../src/features/archive/formats/LogObject.ts"
import * as ArchiveLocation from "../../../src/features/archive/places/ArchiveLocation.ts"
import * as Store from "../../../src/features/KeyValueStore.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import type { Additions } from "../../../src/features/sql/engine/UserFunctions.ts"
import * as Machine from "../../../src/features/sql/server/Machine.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import type { Source } from "../../../src/layers/storage/backups/Restore.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import { writer } from "../../features/archive/archivedObjects.ts"
import { Total } from "../../fixtures/machines.ts"
import { record } from "../../layers/recordedCluster.ts"
import { temporaryDirectory } from "../../layers/storageDirectory.ts"
import * as Titan from "../titan.ts"

const additions: Additions = {
  extensions: [],
  functions: [{ name: "twice", deterministic: true }],
  call: (_, [value]) => ({ value: `${String(value)}${String(value)}` })
}

const raw = Layer.succeed(StateMachine)({
  apply: (commands) => Effect.succeed(commands.map(({ command }) => command)),
  query: Effect.succeed,
  snapshot: Effect.succeed(Stream.empty),
  restore: () => Effect.void
})

const start = Effect.gen(function*() {
  const cluster = yield* record((directory) => {
    const database = (name: string) => Machine.layer({ path: join(directory, name), isInThread: true, additions })
    return Store.layerWithMachines({ "sql.shop": database("shop"), "sql.other": database("other"), total: Total, raw })
  })
  yield* KeyValueClient.make(cluster.client).put("first", "value")
  const location = yield* temporaryDirectory
  const folder = yield* temporaryDirectory
  const file = join(folder, "before.db")
  /** Each entry is a second after the one before, and the base is at the full hour. */
  const timeOf = (base: Source, index: number) => Date.UTC(2026, 0) + 1000 * (index - base.snapshot.last.index)
  const archive = (base: Source) =>
    Effect.gen(function*() {
      const { index } = base.snapshot.last
      const entries = cluster.entries.filter((entry) => entry.index > index)
      const marks = entries.map((entry) => ({ index: entry.index, timeMs: timeOf(base, entry.index) }))
      yield* writer(yield* Archive).base(index, timeOf(base, index), Fs.readFileSync(base.path))
      return yield* LogObject.put(yield* Archive, "h", { marks, batches: [entries] })
    }).pipe(Effect.provide(ArchiveLocation.layer(location)))
  const run = (name: string, ...args: ReadonlyArray<string>) =>
    Titan.runHere(["sql", name, "--export", file, "--overwrite", "--archive", location, ...args])
  const items = (): ReadonlyArray<unknown> => {
    using database = new DatabaseSync(file, { readOnly: true })
    return database.prepare("select item from orders not indexed").all().map((row) => row["item"])
  }
  const order = (name: string, item: string, part: Txn.Operation<unknown>) =>
    Database.make(cluster.client, name).transaction((tx) =>
      Effect.andThen(tx.execute("insert into orders values (?)", [item]), tx.store(part))
    )
  const shop = Database.make(cluster.client, "shop")
  return { ...cluster, shop, location, folder, file, timeOf, archive, run, items, order }
})

describe("titan sql --export --archive", () => {
  it.live("reads the directory archive-1", () =>
    Effect.gen(function*() {
      const file = join(yield* temporaryDirectory, "shop.db")
      const location = join(import.meta.dirname, "../../fixtures/archive-1")
      for (const [at, items] of [[["--at", "2026-12-31T01:44:22Z"], ["tea", "milk"]], [[], ["tea"]]] as const) {
        yield* Titan.runHere(["sql", "shop", "--export", file, "--overwrite", "--archive", location, ...at])
        using database = new DatabaseSync(file, { readOnly: true })
        assert.deepStrictEqual(database.prepare("select item from orders").all().map(({ item }) => item), [...items])
      }
    }))

  it.live("reads the directory archive-2, also by the location of a side", () =>
    Effect.gen(function*() {
      const archive = join(import.meta.dirname, "../../fixtures/archive-2")
      for (const location of [archive, join(archive, "20c9782bf0503ac4.519aa66a7f5407cc@e0b6b610f3a3")]) {
        const file = join(yield* temporaryDirectory, "shop.db")
        const { code, stderr } = yield* Titan.runHere(["sql", "shop", "--export", file, "--archive", location])
        assert.strictEqual(code, 0, stderr)
        using database = new DatabaseSync(file, { readOnly: true })
        assert.deepStrictEqual(database.prepare("select item from orders").all().map(({ item }) => item), ["tea"])
      }
    }))

  it.live("names a missing folder of the file, and does not create it", () =>
    Effect.gen(function*() {
      const folder = join(Fs.realpathSync(yield* temporaryDirectory), "missing")
      const location = join(import.meta.dirname, "../../fixtures/archive-1")
      const file = join(folder, "shop.db")
      const { code, stderr } = yield* Titan.runHere(["sql", "shop", "--export", file, "--archive", location])
      assert.include(stderr, `create the folder ${folder} first`)
      assert.deepStrictEqual([code, Fs.existsSync(folder)], [1, false])
    }))

  it.live("saves the rows of a time, of a revision and of the end, or nothing", () =>
    Effect.gen(function*() {
      const { archive, backup, file, folder, items, location, run, shop, timeOf } = yield* start
      yield* shop.migrate("create table orders (item); create index doubled on orders (twice(item))")
      const base = yield* backup
      const { revision } = yield* shop.execute("insert into orders values ('tea')")
      yield* shop.execute("insert into orders values ('milk')")
      yield* shop.execute("delete from orders where item = 'tea'")
      const log = yield* archive(base)
      const atTime = yield* run("shop", "--at", new Date(timeOf(base, revision)).toISOString(), "--json")
      assert.deepInclude(JSON.parse(atTime.stdout || "{}"), { revision, atRevision: revision }, atTime.stderr)
      assert.deepStrictEqual(items(), ["tea"])
      yield* run("shop", "--at-revision", `${base.snapshot.last.index}`)
      assert.deepStrictEqual(items(), [])
      assert.match(
        (yield* run("shop")).stdout,
        /^saved database shop as it was at revision \d+ \(2026-01-01T.* history \S+\/h\. Its last change .* revision \d+/s
      )
      assert.deepStrictEqual(items(), ["milk"])
      assert.strictEqual(Fs.statSync(file).mode & 0o777, 0o600)
      assert.strictEqual(Fs.readFileSync(file)[18], 1, "the file needs no WAL")

      const unknown = yield* run("shops")
      assert.match(unknown.stderr, /no database shops at .*It had other and shop/)
      assert.strictEqual(unknown.code, 3)
      Fs.truncateSync(join(location, log.name), 100)
      const damaged = yield* run("shop", "--at-revision", `${revision}`)
      assert.include(damaged.stderr, "is damaged")
      assert.strictEqual(damaged.code, 1)
      assert.deepStrictEqual(items(), ["milk"])
      assert.deepStrictEqual(Fs.readdirSync(folder), ["before.db"])
    }), { tags: "slow" })

  it.live(
    "follows conditions on keys, and refuses if a machine of the program may have changed those",
    () =>
      Effect.gen(function*() {
        const { archive, backup, client, entries, items, order, run } = yield* start
        const base = yield* backup
        for (const name of ["shop", "other"]) yield* Database.make(client, name).migrate("create table orders (item)")
        yield* order("other", "key", Txn.put("open", "yes"))
        yield* Total.on(client, "total").propose(1)
        yield* order("shop", "tea", Txn.if(Txn.exists("open")).then(Txn.put("tea", "sold")))
        yield* client.propose(NamedRequests.encode("raw", Uint8Array.of(1)))
        yield* order("shop", "milk", Txn.put("milk", "sold"))
        const last = entries.at(-1)?.index ?? 0
        yield* archive(base)
        const refused = yield* run("shop")
        assert.match(refused.stderr, new RegExp(`could be wrong: .* state machine raw, .* --at-revision ${last - 1},`))
        assert.strictEqual(refused.code, 1)
        assert.include((yield* run("shop", "--at-revision", `${last - 1}`)).stderr, "state machine total")
        assert.deepStrictEqual(items(), ["tea"])
      }),
    { tags: "long/faults" }
  )

  it.live.each(
    [
      [["select 1", "--archive", "a"], "--archive: only with --export"],
      [["--export", "a.db", "--at", "1 hour ago"], "--at: only with --export and --archive"],
      [["--export", "a.db", "--archive", "a", "--at", "2026-01-01T10:00"], "the time has no zone"]
    ] as const
  )("refuses %j", ([args, message]) =>
    Effect.gen(function*() {
      const { code, stderr } = yield* Titan.runHere(["sql", "shop", ...args])
      assert.include(stderr, message)
      assert.strictEqual(code, 2)
    }))
})
