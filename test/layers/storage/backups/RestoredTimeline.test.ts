/**
 * Clients that outlive their cluster: what they hold from a stored directory stays valid there, and
 * is refused after a restore or a recovery.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as StoreAccess from "../../../../src/layers/kv/client/StoreAccess.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as BackupFile from "../../../../src/layers/storage/backups/BackupFile.ts"
import * as Restore from "../../../../src/layers/storage/backups/Restore.ts"
import { clientOf, recover, start } from "../../soleServer.ts"
import { temporaryDirectory } from "../../storageDirectory.ts"

/** The directory that `test/fixtures/store.ts` has written. */
const fixture = Path.join(import.meta.dirname, "../../../fixtures/store-2")
const known = { id: "261bfeef22f673f4", revision: 4009024028675 }

const copied = Effect.map(temporaryDirectory, (parent) => {
  const directory = Path.join(parent, "copy")
  Fs.cpSync(fixture, directory, { recursive: true })
  return directory
})

/** Starts the server, and returns its store. */
const open = Effect.fnUntraced(function*(directory: string) {
  const server = yield* Effect.acquireRelease(start(directory), ({ stop }) => stop)
  return { ...server, store: KeyValueClient.make(yield* clientOf(() => server)) }
})

type Store = KeyValueClient.Service

const valueAt = (store: Store, revision?: number) =>
  Effect.match(store.get("plain", revision === undefined ? {} : { revision }), {
    onFailure: ({ _tag }) => _tag,
    onSuccess: (found) => found._tag === "Some" ? new TextDecoder().decode(found.value.value) : "none"
  })

/** Returns the next value of the key after a position, or the error that ends the watch. */
const next = (store: Store, options: KeyValueClient.WatchOptions) =>
  Effect.match(Stream.runHead(store.watch("plain", options)), {
    onFailure: ({ _tag }) => _tag,
    onSuccess: (found) =>
      found._tag === "Some" && found.value.type === "put" ? new TextDecoder().decode(found.value.value) : "none"
  })

/** Returns the error of a watch, or tells that it has begun. */
const beginning = (store: Store, options: KeyValueClient.WatchOptions) =>
  Effect.match(Stream.runHead(store.watchRevisions("plain", options)), {
    onFailure: ({ _tag }) => _tag,
    onSuccess: () => "begun"
  })

const renewal = (store: Store) =>
  Effect.match(store.leases.keepAlive(7), { onFailure: ({ _tag }) => _tag, onSuccess: () => "renewed" })

/** Returns the revisions of the three values. */
const revisionsOf = (store: Store) =>
  Effect.map(
    Stream.runCollect(Stream.take(store.watch("plain", { from: known.revision }), 3)),
    (changes) => changes.map(({ revision }) => revision)
  )

describe("a directory that a server of feature level 2 has written", () => {
  it.live("has its keys, history, lease and timeline", () =>
    Effect.scoped(Effect.gen(function*() {
      const { store } = yield* open(yield* copied)
      const timeline = yield* store.timeline
      assert.deepInclude(timeline, known)
      const [first = 0, second = 0, third = 0] = yield* revisionsOf(store)
      assert.deepStrictEqual(
        yield* Effect.forEach([first, second, third], (revision) => valueAt(store, revision)),
        ["first", "second", "third"]
      )
      assert.strictEqual(yield* next(store, { after: `${first}@${known.id}` }), "second")
      assert.strictEqual(yield* renewal(store), "renewed")
    })), { tags: ["slow"] })
})

describe("a directory that a server of feature level 3 has written", () => {
  it.live(
    "has its keys, its lease, and the deletion of the compacted revision",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const directory = Path.join(yield* temporaryDirectory, "copy")
        Fs.cpSync(Path.join(fixture, "../store-3"), directory, { recursive: true })
        const { node, store } = yield* open(directory)
        assert.deepStrictEqual([yield* valueAt(store), yield* renewal(store)], ["third", "renewed"])
        const { compactedRevision: revision } = yield* store.describe
        const key = new TextEncoder().encode("deleted")
        const query = { _tag: "CompactedDeletions", keys: { from: key }, revision } as const
        const { keys = [] } = yield* StoreAccess.direct(node).read(query, ["CompactedDeletions"])
        assert.deepStrictEqual(keys.map((one) => new TextDecoder().decode(one)), ["deleted"])
        // Titan's own watches can't begin there, and say so.
        assert.strictEqual(yield* beginning(store, { from: revision }), "Compacted")
        assert.strictEqual(yield* next(store, { from: revision + 1 }), "first")
      })),
    { tags: ["slow"] }
  )
})

describe("after a restore, and after a recovery", () => {
  const check = Effect.fnUntraced(function*(directory: string, last: number, value: string) {
    const { stop, store } = yield* open(directory)
    const timeline = yield* store.timeline
    assert.notStrictEqual(timeline?.id, known.id)
    assert.isAbove(timeline?.revision ?? 0, last)
    assert.strictEqual(yield* valueAt(store, last), value)
    assert.strictEqual(yield* valueAt(store, last + 1), "Compacted")
    // A connection that is cut before the first write must not make the position valid.
    for (let i = 0; i < 2; i++) {
      assert.strictEqual(yield* beginning(store, { from: last + 3 }), "Compacted")
      assert.strictEqual(yield* beginning(store, { after: `${last}@${known.id}` }), "Compacted")
    }
    yield* store.delete("missing")
    assert.strictEqual(yield* beginning(store, { from: last + 3 }), "Compacted")
    assert.strictEqual(yield* renewal(store), "LeaseNotFound")
    yield* store.put("plain", "new")
    assert.strictEqual(yield* next(store, { from: last + 1 }), "new")
    yield* stop
    return timeline?.id
  })

  it.live("numbers, positions and leases of the lost cluster are refused", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = yield* copied
      const before = yield* open(directory)
      const [, second = 0, third = 0] = yield* revisionsOf(before.store)
      yield* before.stop
      const snapshot = Fs.readdirSync(fixture).find((name) => name.endsWith(".snapshot")) ?? ""
      const ids: Array<string | undefined> = []
      for (const name of ["a", "b"]) {
        const restored = Path.join(Path.dirname(directory), name)
        const backup = yield* BackupFile.open(Path.join(fixture, snapshot))
        yield* Restore.restore(backup, {
          directory: restored,
          nodeId: "n1",
          urls: new Map([["n1", "http://127.0.0.1:1"]]),
          skippedIndices: Restore.skippedIndicesDefault,
          restoredAtMs: 0,
          segmentBytes: 1 << 14
        })
        ids.push(yield* check(restored, second, "second"))
      }
      assert.notStrictEqual(ids[0], ids[1])
      yield* recover(directory)
      const { store } = yield* open(directory)
      assert.notInclude([known.id, ...ids], (yield* store.timeline)?.id)
      assert.strictEqual(yield* valueAt(store), "third")
      // The lost servers may have written something else since the last snapshot.
      assert.strictEqual(yield* valueAt(store, third), "Compacted")
      assert.strictEqual(yield* beginning(store, { from: third + 1 }), "Compacted")
      assert.strictEqual(yield* renewal(store), "LeaseNotFound")
    })), { tags: ["slow"] })
})
