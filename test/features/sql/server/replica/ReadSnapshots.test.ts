import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as TestClock from "effect/testing/TestClock"
import { join } from "node:path"
import { snapshotLimits } from "../../../../../src/features/sql/model/Limits.ts"
import { DatabaseSync } from "../../../../../src/features/sql/model/Sqlite.ts"
import { ReadSnapshots, type Snapshot } from "../../../../../src/features/sql/server/replica/ReadSnapshots.ts"
import { inThread } from "../../../../../src/features/sql/server/SqliteProcess.ts"
import * as Titan from "../../../../cli/titan.ts"

describe("a read snapshot", () => {
  it.effect.each(["is closed", "is old", "keeps a long WAL"])(
    "lets checkpoints go on once it %s",
    (reason) =>
      Effect.gen(function*() {
        const path = join(yield* Titan.directory, "shop.db")
        const file = new DatabaseSync(path)
        file.exec("pragma journal_mode = wal; create table t (v)")
        let walBytes = 0
        const snapshots = new ReadSnapshots({
          options: { path },
          makeHost: inThread,
          fork: yield* FiberSet.makeRuntime<never, unknown, never>(),
          hasFile: () => true,
          walBytes: () => walBytes,
          checkpoint: Effect.void
        })
        yield* Effect.addFinalizer(() => Effect.map(snapshots.stop, () => file.close()))
        const snapshot = (yield* snapshots.open(0, { changes: 0, lastInsertRowid: 0 }, 60_000)) as Snapshot
        const state = Effect.map(snapshot.read({ sql: "select * from t", values: [] }), (reply) => ({
          isOpen: reply !== undefined,
          busy: file.prepare("pragma wal_checkpoint(truncate)").get()?.["busy"]
        }))
        yield* TestClock.adjust(snapshotLimits.ageMs - 1)
        assert.deepStrictEqual(yield* state, { isOpen: true, busy: 1 })
        if (reason === "is closed") yield* snapshot.close
        else if (reason === "is old") yield* TestClock.adjust(1)
        else walBytes = snapshotLimits.walBytes
        assert.deepStrictEqual(yield* state, { isOpen: false, busy: 0 })
      })
  )
})
