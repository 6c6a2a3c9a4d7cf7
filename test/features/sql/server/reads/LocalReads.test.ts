/** Stale reads in the process of a server. */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as LocalReads from "../../../../../src/features/sql/server/reads/LocalReads.ts"
import { serve } from "../../../../../src/promise.ts"
import { directory } from "../../../../cli/titan.ts"
import { freePorts } from "../../../../processes/LocalCluster.ts"

const stale = { consistency: "stale" } as const
const sql = "select * from t where id = 1"

it("a local read that was put off ends even if its fiber runs much later", async () => {
  const done = { _tag: "Done" }
  const replica = { present: { isOpen: () => true }, revision: 0, readAtOnce: () => done }
  const read = LocalReads.make(replica as never, { counts: { reads: 0 } } as never, () => Effect.never)
  const now = vi.spyOn(performance, "now").mockReturnValueOnce(0).mockReturnValueOnce(100)
  read({ sql, values: [] }, 0)
  const late = read({ sql, values: [] }, 0)
  now.mockRestore()
  await new Promise(setImmediate)
  assert.strictEqual<unknown>(await Effect.runPromise(late ?? Effect.void), done)
})

describe("a stale read in a server's program", { tags: "slow" }, () => {
  it.live("sees its own file, and lets the event loop run", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const root = yield* directory
      const options = { id: "n1", peers: { n1: `http://127.0.0.1:${port}` }, directory: join(root, "n1") }
      const titan = yield* Effect.acquireRelease(
        Effect.promise(() => serve({ ...options, databases: { shop: {} }, client: { deadlineMs: 50_000 } })),
        (started) => Effect.promise(() => started.close())
      )
      yield* Effect.promise(async () => {
        const shop = titan.database("shop")
        await shop.migrate("create table t (id integer primary key, a); insert into t values (1, 9007199254740993)")
        await shop.get(sql, [], stale)
        const loop = { hasRun: false }
        setImmediate(() => loop.hasRun = true)
        for (let reads = 0; reads < 100_000; reads++) {
          assert.deepEqual(await shop.get(sql, [], stale), { id: 1, a: 9007199254740993n })
          if (loop.hasRun) break
        }
        assert.isTrue(loop.hasRun)
        const { revision } = await shop.run("alter table t rename a to b")
        for (let i = 0; i < 2; i++) {
          assert.hasAllKeys(await shop.get(sql, [], { ...stale, minIndex: revision }), ["id", "b"])
        }
      })
    }))
})
