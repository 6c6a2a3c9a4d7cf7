/** Simulated servers whose cluster can be restored from a backup, or recovered from one disk. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import type { Snapshot } from "../../../src/domain/Snapshot.ts"
import * as Restore from "../../../src/layers/storage/backups/Restore.ts"
import * as Succession from "../../../src/layers/storage/backups/Succession.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import { firstLevel } from "../../../src/support/Features.ts"
import { Servers } from "../../../src/testing/programs/Servers.ts"
import { recoverDisk } from "../RecoveredDisk.ts"

/** A snapshot of the store, with which another cluster can begin. */
export interface Backup {
  readonly snapshot: Snapshot
  readonly content: ReadonlyArray<Uint8Array>
  /** The entries after the snapshot, if the backup is from an archive. */
  readonly log?: Restore.Source["log"]
}

/** Takes a backup from the leader, or from a server that may lag behind it. */
export const backupOf = Effect.fnUntraced(function*(servers: Servers, id: NodeId) {
  if (!servers.running().includes(id)) return undefined
  const node = servers.node(id)
  return yield* Effect.scoped(Effect.gen(function*() {
    yield* node.takeSnapshot
    const reader = yield* node.openSnapshot
    if (reader === undefined) return undefined
    const { content, snapshot } = reader
    return { snapshot, content: yield* Stream.runCollect(content) } satisfies Backup
  })).pipe(Effect.catch(() => Effect.undefined))
})

export class ReplaceableServers extends Servers {
  /** The store of the new cluster of `ids` is empty, or has the contents of a backup. */
  override create(backup?: Backup, ids = this.ids): Effect.Effect<void> {
    return this.replace(backup && ((disk) => this.#restore(disk, backup, ids)), ids)
  }

  /** Loses all servers but one, and does what `titan recover` does to that one. */
  readonly recover = Effect.fnUntraced({ self: this }, function*(this: ReplaceableServers, id: NodeId) {
    yield* this.stop
    const from = this.diskOf(id)
    if (from === undefined) return
    const { entries, prev } = from.durable()
    if (prev.index + entries.length === 0) return yield* this.start
    // A day passes between two clusters, so each begins at the clock's index.
    const movesTo = Succession.indexAt(this.nextMs)
    const disk = yield* Effect.orDie(recoverDisk(from, { clusterId: this.nextId, movesTo }))
    yield* this.begin(new Map([[id, disk]]))
  })

  /** Writes what `titan snapshot restore` writes. */
  #restore(
    disk: StorageMemory.Disk,
    { content, log, snapshot }: Backup,
    ids: ReadonlyArray<NodeId>
  ): Effect.Effect<void> {
    const urls = new Map(ids.map((id) => [id, `http://${id}`]))
    const skippedIndices = Restore.skippedIndicesDefault
    const options = { urls, skippedIndices, restoredAtMs: this.nextMs, levelMin: firstLevel.timelines }
    const beginning = Restore.planBeginning({ snapshot, log }, options)
    return Restore.begin({ content: Stream.fromIterable(content), log }, beginning).pipe(
      Effect.provide(StorageMemory.layer({ disk }), { local: true }),
      Effect.orDie
    )
  }

  /** Sets the duration of a sync on all disks. */
  slowDown(syncDelayMs: number): void {
    for (const disk of this.ids.flatMap((id) => this.diskOf(id) ?? [])) disk.syncDelayMs = syncDelayMs
  }

  readonly backup = (id: NodeId) => backupOf(this, id)
}
