/** Tests restores of a backup with the entries after it, which the server replays at its start. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Entry } from "../../../../src/domain/Entry.ts"
import { trimEvery } from "../../../../src/domain/Session.ts"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as Machine from "../../../../src/features/sql/server/Machine.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { summarize } from "../../../../src/layers/kv/store/Summary.ts"
import * as LostQuorum from "../../../../src/layers/storage/backups/LostQuorum.ts"
import * as Restore from "../../../../src/layers/storage/backups/Restore.ts"
import * as EditedHandlers from "../../../../src/services/node/recovery/EditedHandlers.ts"
import type { RaftClient } from "../../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { StorageError } from "../../../../src/services/Storage.ts"
import { fileIn } from "../../../fixtures/databases.ts"
import { Total } from "../../../fixtures/machines.ts"
import { Waiting } from "../../../fixtures/ordered.ts"
import { copyOf, sourceIn } from "../../../fixtures/replay.ts"
import { type Machines, open, options, record, restored, sourceOf } from "../../recordedCluster.ts"
import { latestSnapshot } from "../../soleServer.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const store: Machines = () => Store.layer

const withShop = (others: Store.Machines = {}): Machines => (directory) =>
  Store.layerWithMachines({ ...others, "sql.shop": Machine.layer({ path: fileIn(directory), isInThread: true }) })

const bytesOf = ({ content }: Restore.Source) => Effect.map(Stream.runCollect(content), (all) => Buffer.concat(all))

/** Omits the head of a machine's events, whose floor changes whenever a snapshot is read. */
const comparable = (content: Buffer): string =>
  content.toString("latin1").replaceAll(/.{8}\{"index":\d+,"floor":\d+/gs, "")

const itemsIn = ({ client }: { readonly client: RaftClient["Service"] }) =>
  Effect.map(Database.make(client, "shop").all("select item from orders"), (rows) => rows.map((row) => row["item"]))

const failure = (reason: StorageError["reason"]) => new StorageError({ reason, path: "test", message: "planned" })

const lastIndexOf = ({ log, snapshot }: Restore.Source): number => (log ?? snapshot).last.index

const assertAdvice = (message: string): void => {
  assert.match(message, /[^.]\. Start the version of the program that ran at that time, or .* --at-revision$/)
  assert.notMatch(message, /Error:|other servers|every server/)
}

describe("a replay", () => {
  it.live(
    "leads to the bytes of the cluster's own snapshot, with keys, sessions, jobs and timers",
    () =>
      Effect.gen(function*() {
        const machines = () => Store.layerWithMachines({ total: Total, waiting: Waiting })
        const cluster = yield* record(machines)
        const keys = KeyValueClient.make(cluster.client)
        yield* keys.put("early", "1")
        const base = yield* cluster.backup
        yield* Total.on(cluster.client, "total").propose(5)
        yield* Waiting.on(cluster.client, "waiting").propose("m")
        const queue = yield* Effect.provideService(
          JobQueue.make<string>({ name: "mail" }),
          KeyValueClient.KeyValueClient,
          keys
        )
        yield* queue.add("later", { delay: "1 day" })
        yield* keys.leases.grant({ ttl: "1 day", id: 7 })
        const puts = Array.from({ length: trimEvery + 10 }, (_, i) => keys.put(`key${i % 50}`, `${i}`))
        yield* Effect.all(puts, { concurrency: 200 })
        const expected = yield* cluster.backup
        const { revision } = yield* keys.put("late", "lost")
        const server = yield* open(yield* restored(cluster.upTo(base, lastIndexOf(expected))), machines)
        assert.strictEqual(comparable((yield* latestSnapshot(server)).content), comparable(yield* bytesOf(expected)))
        const now = KeyValueClient.make(server.client)
        assert.deepStrictEqual(yield* now.get("key7"), yield* keys.get("key7"))
        assert.isTrue(Option.isNone(yield* now.get("late")))
        assert.isAbove((yield* now.put("late", "new")).revision, revision + 1e8)
        assert.isTrue(yield* Effect.isFailure(now.leases.keepAlive(7)))
      }),
    { tags: ["slow"] }
  )

  it.live("gives servers the same cluster and state, whichever backup they begin with", () =>
    Effect.gen(function*() {
      const cluster = yield* record(store)
      const bases: Array<Restore.Source> = []
      for (const key of ["a", "b", "c"]) {
        yield* KeyValueClient.make(cluster.client).put(key, key)
        bases.push(yield* cluster.backup)
      }
      const begun = (source: Restore.Source) =>
        Effect.gen(function*() {
          const server = yield* open(yield* restored(source), store)
          return [(yield* server.node.status).clusterId, yield* latestSnapshot(server)]
        })
      const expected = yield* begun(bases[2] as Restore.Source)
      // The log after the last base is empty.
      for (const base of bases) assert.deepStrictEqual(yield* begun(cluster.upTo(base)), expected)
    }))

  it.live("gives different states different clusters, also with the same time", () =>
    Effect.gen(function*() {
      const cluster = yield* record(store)
      const backupAfter = (key: string) =>
        Effect.andThen(KeyValueClient.make(cluster.client).put(key, ""), cluster.backup)
      const one = yield* backupAfter("a")
      const other = yield* backupAfter("b")
      const restoredAtMs = Date.now()
      const countIds = (...sources: ReadonlyArray<Restore.Source>) =>
        Effect.forEach(sources, (source) => Effect.flatMap(restored(source, { restoredAtMs }), LostQuorum.read)).pipe(
          Effect.map((all) => new Set(all.map(({ identity }) => identity.clusterId)).size)
        )
      const end = cluster.upTo(one)
      assert.strictEqual(yield* countIds(end, cluster.upTo(one, lastIndexOf(one)), { ...end, folder: "other" }), 3)
      assert.strictEqual(yield* countIds(one, other), 2)
    }))

  it.live("follows a level that rises in the entries, and then begins at the lowest level", () =>
    Effect.gen(function*() {
      const base = yield* sourceIn(yield* copyOf("store-2"))
      const { index, term } = base.snapshot.last
      const rising = (level: number): ReadonlyArray<Entry> => [
        { term, index: index + 1, payload: { _tag: "Noop" } },
        { term, index: index + 2, payload: { _tag: "Level", level } }
      ]
      const levelAfter = Effect.fnUntraced(function*(level: number, levelMin: number) {
        const { node } = yield* open(yield* restored(sourceOf(base, rising(level), index + 2), { levelMin }), store)
        return (yield* node.openSnapshot)?.snapshot.level
      })
      assert.deepStrictEqual(yield* levelAfter(4, 3), { level: 4, index: index + 2 })
      assert.deepStrictEqual(yield* levelAfter(3, 4), { level: 4, index: index + 2 + options.skippedIndices })
      const { message } = yield* Effect.flip(levelAfter(99, 3))
      assert.match(message, /has used feature level 99 since entry/)
      assertAdvice(message)
    }))

  it.live("names a missing machine, and succeeds with the right program", () =>
    Effect.gen(function*() {
      const machines = () => Store.layerWithMachines({ total: Total })
      const base = yield* sourceIn(yield* copyOf("store-3"))
      const directory = yield* restored({ ...base, log: undefined })
      const first = yield* sourceIn(yield* restored({ ...base, log: undefined }))
      const before = yield* open(directory, machines)
      yield* Total.on(before.client, "total").propose(5)
      yield* before.stop
      const { entries } = yield* LostQuorum.read(directory)
      const again = yield* restored(sourceOf(first, entries, entries.at(-1)?.index ?? 0))
      const { message } = yield* Effect.flip(open(again, store))
      assert.match(message, /has the state machine total since entry \d+, and this program does not have it/)
      assertAdvice(message)
      assert.strictEqual(yield* Total.on((yield* open(again, machines)).client, "total").read(), 105)
    }))

  for (const name of [undefined, "total"]) {
    it.live(`stops before a command of another schema, ${name === undefined ? "alone" : "beside the store"}`, () =>
      Effect.gen(function*() {
        const Changed = StateMachine.reducer({
          command: Schema.Struct({ add: Schema.Int }),
          state: Schema.Int,
          initial: 100,
          apply: (total, { add }) => total + add
        })
        const of = (machine: typeof Total | typeof Changed): Machines => () =>
          name === undefined ? machine.layer : Store.layerWithMachines({ [name]: machine })
        const cluster = yield* record(of(Total))
        yield* Total.on(cluster.client, name).propose(1)
        const base = yield* cluster.backup
        yield* Total.on(cluster.client, name).propose(20)
        const directory = yield* restored(cluster.upTo(base), { levelMin: 0 })
        const error = yield* Effect.flip(open(directory, of(Changed))).pipe(
          Effect.provideService(EditedHandlers.AreRefused, false)
        )
        assert.match(error.message, /^the replay of the restored entries stopped.*the command of entry \d+/)
        assertAdvice(error.message)
        assert.strictEqual(yield* Total.on((yield* open(directory, of(Total))).client, name).read(), 121)
      }))
  }
})

describe("a replay of a database", () => {
  it.live(
    "has whole transactions at each index, also after a start that could not finish",
    () =>
      Effect.gen(function*() {
        const cluster = yield* record(withShop())
        const shop = Database.make(cluster.client, "shop")
        yield* KeyValueClient.make(cluster.client).put("key", "value")
        const empty = yield* cluster.backup
        yield* shop.migrate("create table orders (item, data)")
        const { revision: tea } = yield* shop.execute("insert into orders values ('tea', 1)")
        const small = yield* cluster.backup
        const { revision: large } = yield* shop.execute("insert into orders values ('large', randomblob(3000000))")
        yield* shop.execute("delete from orders")
        assert.isAbove(large, tea + 2)
        for (const [base, index, items] of [[empty, large - 1, ["tea"]], [small, large, ["tea", "large"]]] as const) {
          const directory = yield* restored(cluster.upTo(base, index))
          // The file is then ahead of the base, as after a kill.
          const full = open(directory, withShop(), (storage) => ({
            ...storage,
            saveSnapshot: () => Effect.fail(failure("DiskFull"))
          }))
          assert.deepInclude(yield* Effect.flip(full), { reason: "DiskFull" })
          assert.isTrue(Fs.existsSync(fileIn(directory)))
          const server = yield* open(directory, withShop())
          assert.deepStrictEqual(yield* itemsIn(server), [...items])
          yield* Database.make(server.client, "shop").execute("insert into orders values ('new', 1)")
          yield* server.stop
          Fs.rmSync(Path.dirname(fileIn(directory)), { recursive: true })
          assert.deepStrictEqual(yield* itemsIn(yield* open(directory, withShop())), [...items, "new"])
        }
      }),
    { tags: ["long/faults"] }
  )

  for (const name of ["databases-1", "databases-2"]) {
    it.live(`reads the snapshot and the log of ${name}`, () =>
      Effect.gen(function*() {
        const directory = yield* restored(yield* sourceIn(yield* copyOf(name)))
        assert.deepStrictEqual(yield* itemsIn(yield* open(directory, withShop())), ["tea", "milk"])
      }))
  }

  it.live("reads the directory replay-5, whose snapshot is no backup before the start", () =>
    Effect.gen(function*() {
      const directory = yield* copyOf("replay-5")
      const summary = Effect.flatMap(sourceIn(directory), ({ content }) => summarize(content))
      assert.match(Object(yield* summary).problem, /Start that server once/)
      const server = yield* open(directory, withShop())
      assert.deepStrictEqual(yield* itemsIn(server), ["tea", "milk"])
      yield* server.stop
      assert.deepInclude(yield* summary, { keys: 2 })
    }))

  it.live("follows a recovery of the directory", () =>
    Effect.gen(function*() {
      const directory = Path.join(yield* temporaryDirectory, "n1")
      const urls = new Map(["n1", "n2", "n3"].map((id, i) => [id, `http://127.0.0.1:${i + 1}`]))
      yield* Restore.restore(yield* sourceIn(yield* copyOf("databases-3")), { ...options, directory, urls })
      yield* Effect.scoped(Effect.flatMap(LostQuorum.examine(directory), (found) =>
        found._tag === "Member"
          ? LostQuorum.recover(found, { segmentBytes: options.segmentBytes })
          : assert.fail(found._tag)))
      assert.deepStrictEqual(yield* itemsIn(yield* open(directory, withShop())), ["tea", "milk"])
    }))
})

describe("a restore with entries", () => {
  it.live("leaves no usable directory if a stream fails at its end, or lacks an entry", () =>
    Effect.gen(function*() {
      const source = yield* sourceIn(yield* copyOf("queues-5"))
      const { entries, last } = source.log ?? assert.fail("no log")
      const directory = yield* temporaryDirectory
      const failing = Stream.fail(failure("Corrupt"))
      const withLog = (given: typeof entries): Restore.Source => ({ ...source, log: { last, entries: given } })
      const cases: ReadonlyArray<readonly [Restore.Source, RegExp]> = [
        [{ ...source, content: Stream.concat(source.content, failing) }, /^planned$/],
        [{ ...source, content: Stream.concat(source.content, failing), log: undefined }, /^planned$/],
        [withLog(Stream.concat(entries, failing)), /^planned$/],
        [withLog(Stream.drop(entries, 1)), /lead from index (\d+) only to \1,/],
        [withLog(Stream.take(entries, 1)), /lead from index \d+ only to/],
        [{ ...source, log: { entries, last: { ...last, term: last.term + 1 } } }, /not to entry \d+ of term/]
      ]
      for (const [broken, message] of cases) {
        const error = yield* Effect.flip(Restore.restore(broken, { ...options, directory }))
        assert.strictEqual(error.reason, "Corrupt")
        assert.match(error.message, message)
        assert.match((yield* Effect.flip(open(directory, store))).message, /a restore into .* was interrupted/)
      }
      yield* quietly(Restore.restore(source, { ...options, directory }))
      yield* open(directory, store)
    }))
})
