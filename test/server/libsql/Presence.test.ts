import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Batons } from "../../../src/server/libsql/Batons.ts"
import { goneMs } from "../../../src/server/libsql/Limits.ts"
import { type Link, Presence } from "../../../src/server/libsql/Presence.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { execute, start } from "./simulated.ts"

const newLink = () => ({ socket: { destroyed: false }, keptMs: 57_000 })

const after = (...requests: ReadonlyArray<Link | undefined>): Presence => {
  const presence = new Presence()
  for (const link of requests) presence.onRequest(link)
  return presence
}

const isGoneLater = (presence: Presence): boolean => {
  presence.onIdle(goneMs)
  return presence.isGone
}

describe("a program", () => {
  it("has gone when all its connections have closed, until its next request", () => {
    const first = newLink()
    const second = newLink()
    const presence = after(first, second, undefined)
    second.socket.destroyed = true
    assert.isFalse(isGoneLater(presence))
    first.socket.destroyed = true
    assert.isTrue(isGoneLater(presence))
    presence.onRequest(undefined)
    assert.isFalse(isGoneLater(presence))
  })

  it("has not gone if its connection ends with the request, or by its timeout", () => {
    assert.isFalse(isGoneLater(after(undefined)))
    const link = newLink()
    const presence = after(link)
    presence.onIdle(link.keptMs)
    link.socket.destroyed = true
    assert.isFalse(isGoneLater(presence))
  })
})

/** Returns a stream that has the lock, and waits for its next request. */
const holding = Effect.fnUntraced(function*(read: string) {
  const { open, shop } = yield* start
  yield* shop.run("create table t (v)")
  const batons = new Batons("n1")
  yield* Effect.forkScoped(batons.expire)
  const stream = open()
  const link = newLink()
  stream.presence.onRequest(link)
  for (const sql of ["begin immediate", read, "insert into t values ('own')"]) yield* execute(stream, sql)
  yield* batons.put({ token: "", database: "shop" }, stream)
  return { shop, socket: link.socket, stream }
})

describe("the write lock of a stream", { tags: "slow" }, () => {
  it.effect("stays with a slow program, and is free within ten seconds after it has gone", () =>
    TestCluster.whileTimePasses(Effect.gen(function*() {
      const { shop, socket, stream } = yield* holding("select count(*) from t")
      const other = yield* Effect.forkChild(shop.run("insert into t values ('other')"))
      yield* Effect.sleep(12_000)
      assert.isUndefined(other.pollUnsafe())
      socket.destroyed = true
      yield* Effect.timeout(Fiber.join(other), 10_000)
      assert.strictEqual((yield* Effect.flip(execute(stream, "commit"))).code, "SQLITE_BUSY")
      assert.deepEqual(yield* shop.all("select v from t"), [{ v: "other" }])
    })))

  it.effect("returns to a program that connects again before another write", () =>
    TestCluster.whileTimePasses(Effect.gen(function*() {
      const { shop, socket, stream } = yield* holding("select random()")
      socket.destroyed = true
      yield* Effect.sleep(10_000)
      stream.presence.onRequest(newLink())
      yield* execute(stream, "insert into t values ('again')")
      const other = yield* Effect.forkChild(shop.run("insert into t values ('other')"))
      yield* Effect.delay(execute(stream, "commit"), 6000)
      yield* Fiber.join(other)
      assert.deepEqual(yield* shop.all("select v from t"), [{ v: "own" }, { v: "again" }, { v: "other" }])
    })))
})
