/** Runs SQLite in real processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { watch } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { vi } from "vitest"
import { type Outcome, replies } from "../../../../src/features/sql/model/Messages.ts"
import { inProcess } from "../../../../src/features/sql/server/SqliteProcess.ts"
import { temporaryDirectory } from "../../../processes/withCluster.ts"

const endless = "with recursive c(x) as (select 1 union all select x from c) select count(*) from c"

const start = Effect.gen(function*() {
  const folder = yield* temporaryDirectory
  const path = join(folder, "shop.db")
  new DatabaseSync(path).close()
  const host = inProcess(() => ({ role: "Reader", options: { path } }))
  yield* Effect.addFinalizer(() => host.stop)
  const read = (sql: string, limitMs?: number) =>
    Effect.map(
      host.call("read", [{ sql, values: [] }, 0, 0], limitMs === undefined ? undefined : { limitMs }),
      ({ reply }) => (replies.decode(reply) as Extract<Outcome, { _tag: "Done" }>).results[0]?.rows
    )
  return { folder, read }
})

describe("a process", () => {
  it.live("is stopped at the time limit of a call, and passes over the calls behind it", () =>
    Effect.gen(function*() {
      const { read } = yield* start
      const [slow, next] = yield* Effect.all([read(endless, 50), read("select 1", 50)].map(Effect.flip), {
        concurrency: 2
      })
      assert.deepEqual([slow?.isTimeout, next?.isPassedOver, yield* read("select 1")], [true, true, [[1]]])
    }))

  it.live("has its temporary files beside the database", () =>
    Effect.gen(function*() {
      const other = yield* temporaryDirectory
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.stubEnv("TMPDIR", other)),
        () => Effect.sync(() => vi.unstubAllEnvs())
      )
      const { folder: own, read } = yield* start
      // Watch for writes, because such a file leaves no trace. On Linux, SQLite opens it with
      // `O_TMPFILE`, which doesn't even change the time of its folder.
      const used = new Set<string>()
      for (const folder of [own, other]) {
        const watcher = watch(folder, (_, name) => name?.startsWith("shop.db") || used.add(folder))
        yield* Effect.addFinalizer(() => Effect.sync(() => watcher.close()))
      }
      yield* read("select 1")
      assert.deepEqual([...used], [])
      const rows = "with recursive c(x) as (select 1 union all select x + 1 from c where x < 50)"
      yield* read(`${rows} select count(distinct x || zeroblob(100000)) from c`)
      yield* Effect.promise(() => vi.waitFor(() => assert.deepEqual([...used], [own]), 10_000))
    }))

  it.live("fails its calls if it can't be started", () =>
    Effect.gen(function*() {
      const { read } = yield* start
      // `spawn` throws for this name, as it does without memory.
      const { execPath } = process
      process.execPath = "\0"
      const error = yield* Effect.ensuring(
        Effect.flip(read("select 1")),
        Effect.sync(() => process.execPath = execPath)
      )
      assert.include(error.message, "cannot start")
    }))
})
