import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

it.effect("the first call of a program outlasts migrations that take longer than the default deadline", () =>
  Effect.gen(function*() {
    const databases = { shop: { migrations: { 1: "create table t (n)" } } }
    const cluster = yield* TestCluster.make({ size: 1, seed: 1, databases })
    yield* cluster.pause("n1")
    const rows = yield* Effect.forkChild(Database.make(cluster.client, "shop").all("select * from t"))
    yield* TestClock.adjust("8 seconds")
    yield* cluster.resume("n1")
    assert.deepStrictEqual(yield* TestCluster.whileTimePasses(Fiber.join(rows)), [])
  }))
