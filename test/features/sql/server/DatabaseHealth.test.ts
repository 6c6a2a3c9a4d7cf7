/** The readiness of a server whose database fails. */
import { assert, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { rmSync } from "node:fs"
import { Reader } from "../../../../src/features/sql/engine/Reader.ts"
import { Writer, Writers } from "../../../../src/features/sql/engine/Writer.ts"
import { Files } from "../../../../src/features/sql/server/Files.ts"
import { firstFailure, ready } from "../../../../src/services/status/Readiness.ts"
import { order, type Shop, shopTest } from "../shopCluster.ts"

const single = { size: 1 }

const during = <S extends { readonly mockRestore: () => void }>(spy: S) =>
  Effect.acquireRelease(Effect.succeed(spy), () => Effect.sync(() => spy.mockRestore()))

/** Returns why the server isn't ready after `ms`, and the problem of its database. */
const healthAfter = ({ cluster }: Shop, ms: number) =>
  Effect.map(
    Effect.delay(cluster.node("n1").status, ms),
    (status) => [firstFailure(ready(status)), status.machines?.[0]?.writeProblem]
  )

const healthy = [undefined, undefined]
const failing = ["n1 cannot use a database", "no memory"]
const fail = (): never => assert.fail("no memory")

shopTest(
  "readers that keep failing make a server unready, which ends without a further read",
  Effect.fn(function*(given) {
    const read = yield* during(vi.spyOn(Reader.prototype, "run").mockImplementation(fail))
    yield* Effect.flip(given.items)
    assert.deepEqual(yield* healthAfter(given, 1500), failing)
    read.mockRestore()
    assert.deepEqual(yield* healthAfter(given, 1500), healthy)
  }),
  single
)

shopTest(
  "a statement that makes its reader fail leaves the server ready",
  Effect.fn(function*(given) {
    const { run } = Reader.prototype
    yield* during(
      vi.spyOn(Reader.prototype, "run").mockImplementation(function(this: Reader, ...values) {
        return values[0].sql.includes("orders") ? fail() : run.apply(this, values)
      })
    )
    yield* Effect.flip(given.items)
    for (const ms of [0, 1500]) assert.deepEqual(yield* healthAfter(given, ms), healthy)
  }),
  single
)

for (const [problem, expected] of [["no memory", failing], ["ENOSPC", [undefined, "ENOSPC"]]] as const) {
  shopTest(
    `a writer that doesn't open makes a server unready, unless it lacks room: ${problem}`,
    Effect.fn(function*(given) {
      yield* during(vi.spyOn(Writer.prototype, "run").mockImplementationOnce(fail))
      const open = yield* during(vi.spyOn(Writers.prototype, "open").mockImplementation(() => assert.fail(problem)))
      yield* Effect.flip(given.shop.run(order, ["tea"]))
      assert.deepEqual(yield* healthAfter(given, 0), [...expected])
      open.mockRestore()
      assert.deepEqual(yield* healthAfter(given, 13_000), healthy)
    }),
    single
  )
}

shopTest(
  "a server is unready while it builds a missing file, which is no failure",
  Effect.fn(function*(given) {
    const { cluster, shop } = given
    yield* shop.run("insert into orders (item) values (zeroblob(600000)), (zeroblob(600000))")
    const path = cluster.databaseFile("n1", "shop")
    yield* cluster.crash("n1")
    rmSync(path, { force: true })
    const { remove } = Files.prototype
    yield* during(
      vi.spyOn(Files.prototype, "remove").mockImplementation(function(this: Files, ...values) {
        return Effect.delay(remove.apply(this, values), 3000)
      })
    )
    yield* cluster.restart("n1")
    assert.deepEqual(yield* healthAfter(given, 2000), ["n1 is checking or building the file of a database", undefined])
    assert.deepEqual(yield* healthAfter(given, 8000), healthy)
  }),
  single
)

shopTest(
  "a writer that opens makes a server unready only if it fails at every statement",
  Effect.fn(function*(given) {
    const run = yield* during(vi.spyOn(Writer.prototype, "run"))
    run.mockImplementationOnce(fail).mockImplementationOnce(fail).mockImplementationOnce(fail)
    yield* Effect.flip(given.shop.run(order, ["tea"]))
    assert.deepEqual(yield* healthAfter(given, 100), healthy)
    run.mockImplementation(fail)
    yield* Effect.flip(given.shop.run(order, ["tea"]))
    assert.deepEqual(yield* healthAfter(given, 100), failing)
    run.mockRestore()
    assert.deepEqual(yield* healthAfter(given, 13_000), healthy)
  }),
  single
)
