/**
 * Recovers a memory disk as `titan recover` recovers a data directory (`backups/LostQuorum.ts`).
 *
 * The rules that a `TestCluster` checks follow from the whole log. So it can't use a recovered disk
 * with a snapshot.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Configuration from "../../src/domain/Configuration.ts"
import type { LogIndex } from "../../src/domain/Entry.ts"
import { batchesOf } from "../../src/layers/storage/backups/LostQuorum.ts"
import { MemoryDisk } from "../../src/layers/storage/MemoryDisk.ts"
import * as SnapshotFile from "../../src/layers/storage/snapshots/SnapshotFile.ts"
import * as StorageMemory from "../../src/layers/storage/StorageMemory.ts"
import { Storage, type StorageError } from "../../src/services/Storage.ts"

const on = <A>(disk: StorageMemory.Disk, work: Effect.Effect<A, StorageError, Storage>) =>
  Effect.provide(work, StorageMemory.layer({ disk }), { local: true })

const readSnapshot = Effect.gen(function*() {
  const storage = yield* Storage
  yield* storage.recover(Configuration.unknown)
  const reader = yield* Effect.scoped(storage.openSnapshot)
  return reader === undefined ? undefined : yield* Stream.runCollect(reader.content)
})

/**
 * Returns a new disk whose server is the only member of the cluster `clusterId`. It has the state
 * of `from`, whose server must be down, and continues after `movesTo`.
 */
export const recoverDisk = Effect.fnUntraced(function*(
  from: StorageMemory.Disk,
  { clusterId, movesTo }: { readonly clusterId: string; readonly movesTo: LogIndex }
): Effect.fn.Return<StorageMemory.Disk, StorageError> {
  const { identity: { nodeId }, syncDelayMs } = from
  const content = yield* on(from, readSnapshot)
  const { entries, hardState, snapshot } = from.durable()
  const disk = StorageMemory.makeDisk({ clusterId, nodeId, syncDelayMs })
  if (!(from instanceof MemoryDisk && disk instanceof MemoryDisk)) {
    return yield* Effect.die(new Error(`the disk of ${nodeId} is not in memory`))
  }
  const configuration = Configuration.ofVoters([nodeId])
  const copied = Effect.fnUntraced(function*(pieces: ReadonlyArray<Uint8Array>) {
    const contentBytes = pieces.reduce((sum, { length }) => sum + length, 0)
    const copy = yield* SnapshotFile.copyContent(
      { ...snapshot, configuration },
      Stream.fromIterable(pieces),
      contentBytes
    )
    return typeof copy === "string" ? yield* Effect.die(new Error(copy)) : { snapshot: copy, keepsLog: false }
  })
  yield* on(
    disk,
    Effect.gen(function*() {
      const storage = yield* Storage
      yield* storage.recover(configuration)
      yield* storage.persist({
        hardState: { term: hardState.term + 1, votedFor: undefined },
        install: content === undefined ? undefined : yield* copied(content),
        entries: [...batchesOf(entries, snapshot.last.index)].flat()
      })
    })
  )
  disk.machineNotes = from.machineNotes
  disk.movesTo = movesTo
  return disk
})
