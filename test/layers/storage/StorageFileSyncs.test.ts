/** Tests that no failed sync is ignored or repeated. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import * as ClusterName from "../../../src/server/ClusterName.ts"
import { noKnownDisks, type Storage, type StorageError } from "../../../src/services/Storage.ts"
import { idOf, receive, sent } from "../../contracts/sentSnapshots.ts"
import { entryAt, reopen, session, writeOf } from "../../contracts/storage.ts"
import { failing, quietly, temporaryDirectory, watchChanges } from "../storageDirectory.ts"
import { install, Model } from "./pages/model.ts"

const layerOf = (directory: string) =>
  StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 })

/** Makes the next sync of `directory` fail. Later ones succeed, as they do on Linux. */
const failingOnce = (directory: string, code: string) => {
  let calls = 0
  return failing("fsync", code, (fd) => Fs.fstatSync(Number(fd)).ino !== Fs.statSync(directory).ino || ++calls > 1)
}

const incoming = sent(idOf(3, 9), "the state at nine")

const operations: Readonly<Record<string, (storage: Storage["Service"]) => Effect.Effect<void, StorageError>>> = {
  "a new file of the log": (storage) => storage.persist(writeOf([entryAt(1, 2, 6000)])),
  "an installed snapshot": (storage) =>
    storage.persist(writeOf([], { term: 3, votedFor: undefined }, { snapshot: incoming.snapshot, keepsLog: false })),
  "the known disks": (storage) => storage.rememberDisks(noKnownDisks)
}

describe.each(["EIO", "ENOSPC"])("a sync of a directory that fails with %s", (code) => {
  it.live.each(Object.entries(operations))("for $0 ends the log", ([, operation]) =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* session(layerOf(directory), (storage) =>
        Effect.scoped(Effect.gen(function*() {
          yield* storage.persist(writeOf([entryAt(1, 1, 10)], { term: 1, votedFor: "n2" }))
          yield* receive(storage, incoming)
          yield* failingOnce(directory, code)
          const error = yield* Effect.flip(operation(storage))
          assert.deepStrictEqual([error.reason, error.message.includes(code)], ["Failed", true])
          assert.strictEqual(yield* Effect.flip(storage.persist(writeOf([]))), error)
        })))
    }).pipe(quietly))

  it.live("above a new data directory prevents the start", () =>
    Effect.gen(function*() {
      const parent = yield* temporaryDirectory
      Fs.mkdirSync(Path.join(parent, "data"), { mode: 0o700 })
      yield* failingOnce(parent, code)
      assert.include((yield* Effect.flip(reopen(layerOf(Path.join(parent, "data"))))).message, `sync ${parent}:`)
    }))

  it.live("for the name of the cluster is an error", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* failingOnce(directory, code)
      assert.include((yield* Effect.flip(ClusterName.ifPossible(ClusterName.write(directory, "a")))).message, code)
    }))
})

it.live("a start writes the log's version again, because a failed change may be only in the cache", () =>
  Effect.gen(function*() {
    const directory = yield* temporaryDirectory
    const { bytes, of } = yield* new Model(1).capture
    // A snapshot with a feature level changes the version.
    const snapshot = { ...of, sizeBytes: bytes.length }
    yield* session(layerOf(directory), (storage) => install(storage, { snapshot, bytes }))
    const opening = Fs.readFileSync(Path.join(directory, "000000000000001.wal")).subarray(0, 16)
    const changes = yield* watchChanges
    yield* reopen(layerOf(directory))
    assert.isTrue(changes.some((one) => one._tag === "Write" && opening.equals(one.bytes)))
  }))
