/** Runs SQLite in real processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { statSync, utimesSync } from "node:fs"
import { join } from "node:path"
import { vi } from "vitest"
import { migrationMsMax } from "../../../../src/layers/sql/model/Limits.ts"
import { encodeCommand, type Outcome, replies, type Work } from "../../../../src/layers/sql/model/Messages.ts"
import { inProcess } from "../../../../src/layers/sql/server/Host.ts"
import { Replica } from "../../../../src/layers/sql/server/Replica.ts"
import { temporaryDirectory } from "../../../processes/withCluster.ts"

const endless = "with recursive c(x) as (select 1 union all select x from c) select count(*) from c"
const patientMs = 50_000

const workOf = (sql: string): Work => ({ timeMs: 0, seed: new Uint8Array(16), statements: [{ sql, values: [] }] })

const rowsOf = (reply: Uint8Array) => (replies.decode(reply) as Extract<Outcome, { _tag: "Done" }>).results[0]?.rows

const start = Effect.gen(function*() {
  const replica = new Replica(join(yield* temporaryDirectory, "shop.db"), false)
  yield* Effect.addFinalizer(() => replica.close)
  let index = 0
  const apply = (sql: string) => {
    const proof = { schema: replica.state.schema, sqlite: 0 }
    return replica.apply([{
      index: ++index,
      term: 1,
      command: encodeCommand({ _tag: "Write", work: workOf(sql), proof })
    }])
  }
  const read = (sql: string, limitMs = patientMs) => replica.readers.read({ sql, values: [] }, replica.state, limitMs)
  yield* apply("create table t (v)")
  return { apply, read, replica }
})

describe("a statement that never ends", { tags: ["slow"] }, () => {
  it.live("holds up no other read and no write", () =>
    Effect.gen(function*() {
      const { apply, read, replica } = yield* start
      const running = yield* Effect.forkDetach(read(endless), { startImmediately: true })
      yield* apply("insert into t values (1)")
      assert.deepEqual(rowsOf(yield* read("select v from t")), [[1]])
      assert.isUndefined(running.pollUnsafe())
      yield* replica.close
      assert.include((yield* Effect.flip(Fiber.join(running))).message, "closed")
    }))

  it.live("may hold up commands for longer if it is a migration", () =>
    Effect.gen(function*() {
      const { apply, replica } = yield* start
      const work = { ...workOf(`insert into t ${endless}`), isMigration: true }
      yield* Effect.forkDetach(Effect.ignore(replica.rehearse(work, patientMs)), { startImmediately: true })
      assert.strictEqual(replica.patienceMs(5000), 0)
      const applying = yield* Effect.forkChild(apply("insert into t values (1)"), { startImmediately: true })
      assert.isAbove(replica.patienceMs(5000), migrationMsMax)
      yield* replica.close
      assert.isTrue(Exit.hasInterrupts(yield* Fiber.await(applying)))
    }))

  it.live("is stopped at its time limit, and the calls behind it still run", () =>
    Effect.gen(function*() {
      const { apply, read, replica } = yield* start
      assert.isTrue((yield* Effect.flip(read(endless, 50))).isTimeout)
      const rehearsal = Effect.flip(replica.rehearse(workOf(`insert into t ${endless}`), 50))
      const running = yield* Effect.forkChild(rehearsal, { startImmediately: true })
      yield* apply("insert into t values (1)")
      assert.isTrue((yield* Fiber.join(running)).isTimeout)
      assert.deepEqual(rowsOf(yield* read("select v from t")), [[1]])
    }))
})

describe("a process", () => {
  it.live("has its temporary files beside the database", () =>
    Effect.gen(function*() {
      const [own, other] = [yield* temporaryDirectory, yield* temporaryDirectory]
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.stubEnv("TMPDIR", other)),
        () => Effect.sync(() => vi.unstubAllEnvs())
      )
      const host = inProcess(() => ({ role: "Writer", options: { path: join(own, "shop.db"), isFrozen: false } }))
      yield* Effect.addFinalizer(() => host.stop)
      yield* host.call("state", [])
      // SQLite deletes such a file at once, which leaves only a new time on its folder.
      for (const folder of [own, other]) utimesSync(folder, 0, 0)
      const rows = "with recursive c(x) as (select 1 union all select x + 1 from c where x < 50)"
      yield* host.call("rehearse", [workOf(`${rows} select count(distinct x || zeroblob(100000)) from c`)])
      assert.deepEqual([own, other].map((folder) => statSync(folder).mtimeMs > 0), [true, false])
    }))

  it.live("fails its calls if it can't be started", () =>
    Effect.gen(function*() {
      const path = join(yield* temporaryDirectory, "shop.db")
      const host = inProcess(() => ({ role: "Writer", options: { path, isFrozen: false } }))
      // `spawn` throws for this name, as it does without memory.
      const { execPath } = process
      process.execPath = "\0"
      const error = yield* Effect.ensuring(
        Effect.flip(host.call("state", [])),
        Effect.sync(() => process.execPath = execPath)
      )
      assert.include(error.message, "cannot start")
    }))
})
