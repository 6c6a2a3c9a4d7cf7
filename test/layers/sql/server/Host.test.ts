/** Runs SQLite in real processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { join } from "node:path"
import { encodeCommand, type Outcome, replies, type Work } from "../../../../src/layers/sql/model/Messages.ts"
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
