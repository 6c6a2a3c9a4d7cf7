/** Records the snapshots and entries of a server, and makes sources for a restore from them. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Path from "node:path"
import type { Entry, LogIndex } from "../../src/domain/Entry.ts"
import * as BackupFile from "../../src/layers/storage/backups/BackupFile.ts"
import * as Restore from "../../src/layers/storage/backups/Restore.ts"
import type { StateMachine } from "../../src/services/StateMachine.ts"
import { firstLevel } from "../../src/support/Features.ts"
import { clientOf, start } from "./soleServer.ts"
import { quietly, temporaryDirectory } from "./storageDirectory.ts"

export type Machines = (directory: string) => Layer.Layer<StateMachine>

/** Starts the server in `directory` until the scope closes. */
export const open = Effect.fnUntraced(
  function*(directory: string, machines: Machines, wrap?: Parameters<typeof start>[2]) {
    const server = yield* Effect.acquireRelease(
      quietly(start(directory, machines(directory), wrap)),
      ({ stop }) => stop
    )
    return { ...server, client: yield* clientOf(() => server) }
  }
)

/** Returns the base, with the entries after it up to `index`. */
export const sourceOf = (base: Restore.Source, all: ReadonlyArray<Entry>, index: LogIndex): Restore.Source => {
  const entries = all.filter((entry) => entry.index > base.snapshot.last.index && entry.index <= index)
  const { term } = entries.at(-1) ?? base.snapshot.last
  // Blocks of three entries, so that a replay crosses many of their ends.
  return { ...base, log: { last: { term, index }, entries: Stream.grouped(Stream.fromIterable(entries), 3) } }
}

export const record = Effect.fnUntraced(function*(machines: Machines) {
  const directory = yield* temporaryDirectory
  const entries: Array<Entry> = []
  const server = yield* open(directory, machines, (storage) => ({
    ...storage,
    persist: (write) => {
      entries.push(...write.entries)
      return storage.persist(write)
    }
  }))
  const backup = Effect.gen(function*() {
    yield* server.node.takeSnapshot
    const { read, snapshot: { last, sizeBytes } } = (yield* server.node.openSnapshot) ?? assert.fail("no snapshot")
    const path = Path.join(directory, `${last.index}.backup`)
    yield* BackupFile.write(path, sizeBytes, Stream.fromEffect(read(0, sizeBytes)))
    return yield* BackupFile.open(path)
  })
  const upTo = (base: Restore.Source, index = entries.at(-1)?.index ?? 0) => sourceOf(base, entries, index)
  return { ...server, entries, backup, upTo }
})

export const options = {
  nodeId: "n1",
  urls: new Map([["n1", "http://127.0.0.1:1"]]),
  skippedIndices: Restore.skippedIndicesDefault,
  restoredAtMs: 0,
  segmentBytes: 1 << 14,
  levelMin: firstLevel.timelines
}

/** Restores into a temporary directory, and returns that. */
export const restored = (source: Restore.Source, given: Partial<Restore.Options> = {}) =>
  Effect.tap(temporaryDirectory, (directory) => Restore.restore(source, { ...options, directory, ...given }))
