import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { join } from "node:path"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import type { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import * as FirstStart from "../../../../src/features/archive/reading/FirstStart.ts"
import * as BackupFile from "../../../../src/layers/storage/backups/BackupFile.ts"
import * as Restore from "../../../../src/layers/storage/backups/Restore.ts"
import * as StorageFile from "../../../../src/layers/storage/StorageFile.ts"
import { type Recovered, Storage } from "../../../../src/services/Storage.ts"
import { temporaryDirectory } from "../../../layers/storageDirectory.ts"
import { warnings } from "../../../layers/warnings.ts"

const nowMs = Date.UTC(2027, 0, 1)

/** Restores a server with this time, and returns a storage that answers from memory. */
const restored = Effect.fnUntraced(function*(restoredAtMs: number) {
  yield* TestClock.setTime(nowMs)
  const directory = yield* temporaryDirectory
  const file = join(import.meta.dirname, "../../../fixtures/server-2/000000000000004-4.snapshot")
  const urls = new Map([["n1", "http://127.0.0.1:7101"]])
  const options = { directory, nodeId: "n1", urls, skippedIndices: 0, restoredAtMs }
  const { identity: { clusterId } } = yield* Restore.restore(yield* BackupFile.open(file), options)
  return yield* Effect.gen(function*() {
    const storage = yield* Storage
    return { storage, recovered: yield* storage.recover(Configuration.unknown) }
  }).pipe(Effect.provide(StorageFile.layer({ directory, clusterId, nodeId: "n1" })))
})

const start = (storage: Storage["Service"], recovered: Recovered, archive?: Archive["Service"]) =>
  FirstStart.checking({ ...storage, recover: () => Effect.succeed(recovered) }, archive, "--archive")
    .recover(Configuration.unknown)

describe("a restored server whose revisions are ahead of the clock", () => {
  it.effect("starts only with an archive, until the clock has caught up", () =>
    Effect.gen(function*() {
      const { recovered, storage } = yield* restored(nowMs + 3_600_000)
      const { message } = yield* Effect.flip(start(storage, recovered))
      assert.match(message, /ahead of this machine's clock until 2027-01-01T01:00:00Z.* Give all servers --archive/)
      yield* start(storage, recovered, ArchiveMemory.make())
      yield* TestClock.adjust("1 hour")
      yield* start(storage, recovered)
    }))

  it.effect("waits for the clock if that is only seconds behind", () =>
    Effect.gen(function*() {
      const { recovered, storage } = yield* restored(nowMs + 30_000)
      const starting = yield* Effect.forkChild(start(storage, recovered))
      yield* TestClock.adjust("29 seconds")
      assert.isUndefined(starting.pollUnsafe())
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(starting)
    }))
})

describe("a restored server whose archive doesn't answer", () => {
  it.effect("waits at its first start, says how to go on, and starts once the archive answers", () =>
    Effect.gen(function*() {
      const { recovered, storage } = yield* restored(nowMs)
      const memory = ArchiveMemory.make()
      let isDown = true
      const archive = { ...memory, folders: Effect.suspend(() => isDown ? Effect.never : memory.folders) }
      const { lines, logged } = warnings()
      const starting = yield* Effect.forkChild(logged(start(storage, recovered, archive)))
      yield* TestClock.adjust("10 minutes")
      assert.isUndefined(starting.pollUnsafe())
      assert.match(lines[0] ?? "", /waits for the archive memory.* another --archive or none/)
      isDown = false
      yield* TestClock.adjust("10 minutes")
      yield* Fiber.join(starting)
    }))

  it.effect("doesn't wait once it has voted or met another server, even if its log has no entries", () =>
    Effect.gen(function*() {
      const { recovered, storage } = yield* restored(nowMs)
      const archive = { ...ArchiveMemory.make(), folders: Effect.die("the archive was asked") }
      yield* start(storage, { ...recovered, hardState: { ...recovered.hardState, votedFor: "n1" } }, archive)
      const knownDisks = { ...storage.knownDisks, disks: new Map([["n2", storage.identity.diskId]]) }
      yield* start({ ...storage, knownDisks }, recovered, archive)
    }))
})
