/** Tests the owners of sessions and leases in what `test/fixtures/owners.ts` has written. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as BackupFile from "../../../src/layers/storage/backups/BackupFile.ts"
import * as Restore from "../../../src/layers/storage/backups/Restore.ts"
import * as SessionContent from "../../../src/services/snapshot-content/SessionContent.ts"
import { storeOf } from "../../fixtures/owners.ts"
import { clientOf, latestSnapshot, recover, type Server, start } from "../soleServer.ts"
import { imageOf, quietly, temporaryDirectory } from "../storageDirectory.ts"

const fixtures = Path.join(import.meta.dirname, "../../fixtures")

const copyOf = (name: string) =>
  Effect.tap(
    temporaryDirectory,
    (directory) => Effect.sync(() => Fs.cpSync(Path.join(fixtures, name), directory, { recursive: true }))
  )

/** Starts the server, and waits until it has applied its log. */
const open = Effect.fnUntraced(function*(directory: string) {
  const server = yield* Effect.acquireRelease(quietly(start(directory)), ({ stop }) => stop)
  yield* KeyValueClient.make(yield* clientOf(() => server)).get("plain")
  return server
})

const ownersIn = Effect.fnUntraced(function*(server: Server) {
  yield* server.node.takeSnapshot
  const { sessions } = yield* SessionContent.read(
    Stream.succeed((yield* latestSnapshot(server)).content),
    Stream.runDrain
  )
  return sessions.map(({ owner }) => owner)
})

const versionsIn = (directory: string): ReadonlyArray<number> =>
  [...imageOf(directory)].filter(([name]) => name.endsWith(".wal")).map(([, bytes]) => bytes.readUInt32BE(8))

describe("a directory with sessions and leases of limited tokens", () => {
  it.live("has their owners", () =>
    Effect.gen(function*() {
      const server = yield* open(yield* copyOf("owners-3"))
      assert.deepStrictEqual(yield* ownersIn(server), [undefined, "shop", "pay"])
      yield* (yield* storeOf(server, "shop")).leases.keepAlive(7)
      assert.isTrue(yield* Effect.isFailure((yield* storeOf(server, "pay")).leases.keepAlive(7)))
    }))

  it.live("keeps the owners of sessions when it is recovered", () =>
    Effect.gen(function*() {
      const directory = yield* copyOf("owners-3")
      yield* quietly(recover(directory))
      assert.strictEqual(versionsIn(directory).at(-1), 6)
      const server = yield* open(directory)
      // The log has moved, although the version of its file is not 5.
      assert.isAbove((yield* server.node.status).lastLogIndex, 4071455358985 + 1e9)
      // A recovery ends the sessions that were opened after the last snapshot.
      assert.deepStrictEqual(yield* ownersIn(server), [undefined, "shop"])
    }))

  it.live("keeps the owners of sessions when it is restored", () =>
    Effect.gen(function*() {
      const directory = Path.join(yield* temporaryDirectory, "restored")
      const backup = yield* BackupFile.open(Path.join(fixtures, "owners-3/004071455358983-124250957.snapshot"))
      yield* Restore.restore(backup, {
        directory,
        nodeId: "n1",
        urls: new Map([["n1", "http://127.0.0.1:1"]]),
        skippedIndices: Restore.skippedIndicesDefault,
        restoredAtMs: 0,
        segmentBytes: 1 << 14
      })
      assert.deepStrictEqual(yield* ownersIn(yield* open(directory)), [undefined, "shop"])
    }))

  it.live("gets a new version of its log with the first such session, and keeps it in later files", () =>
    Effect.gen(function*() {
      const directory = yield* copyOf("store-3")
      const server = yield* open(directory)
      yield* server.node.openSession
      assert.deepStrictEqual(versionsIn(directory), [4])
      const shop = yield* storeOf(server, "shop")
      for (let i = 0; i < 2; i++) yield* shop.put("shop/large", new Uint8Array(8000))
      yield* server.stop
      assert.deepStrictEqual(versionsIn(directory).slice(0, 2), [6, 6])
    }))
})
