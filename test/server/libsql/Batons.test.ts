import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type * as Access from "../../../src/features/sql/client/Access.ts"
import { Batons, parse } from "../../../src/server/libsql/Batons.ts"
import { Connection } from "../../../src/server/libsql/Connection.ts"
import { idleMs, streamsMax } from "../../../src/server/libsql/Limits.ts"
import { Stream } from "../../../src/server/libsql/Stream.ts"

const owner = { token: "a", database: "shop" }

const state = { changes: 2, lastInsertRowid: -(2n ** 63n), hasForeignKeys: false }

/** A transaction without statements needs no cluster. */
const unused = Effect.die("the stream has called the cluster")
const access: Access.Access = {
  name: "shop",
  cluster: Effect.undefined,
  circumstances: Effect.succeed({ timeMs: 0, seed: new Uint8Array() }),
  ask: () => unused,
  run: () => unused,
  subscribe: assert.fail as never
}

const host = { database: () => undefined, isStopping: () => false }

const inTransaction = Effect.suspend(() => {
  const stream = new Stream(new Connection(access, state, host))
  return Effect.as(stream.answer({ type: "execute", stmt: { sql: "begin" } }), stream)
})

describe("the batons of a server", () => {
  it.effect("carry a stream without a transaction, and name no server", () =>
    Effect.gen(function*() {
      const baton = yield* new Batons("n1").put(owner, new Stream(new Connection(access, state, host)))
      assert.deepStrictEqual(parse(baton), { state, server: "" })
    }))

  it.effect("work once, and only with their own token and database", () =>
    Effect.gen(function*() {
      const batons = new Batons("n1")
      const stream = yield* inTransaction
      const baton = yield* batons.put(owner, stream)
      const takers = [{ ...owner, token: "b" }, { ...owner, database: "other" }, owner, owner]
      assert.deepStrictEqual(takers.map((taker) => batons.take(taker, baton) === stream), [false, false, true, false])
      assert.strictEqual(parse(baton)?.server, "n1")
    }))

  it.effect("expire when they are idle, which rolls their transaction back", () =>
    Effect.gen(function*() {
      const batons = new Batons("n1")
      const idle = yield* inTransaction
      const busy = yield* inTransaction
      yield* Effect.forkScoped(batons.expire, { startImmediately: true })
      const ofIdle = yield* batons.put(owner, idle)
      const first = yield* batons.put(owner, busy)
      yield* TestClock.adjust(idleMs)
      assert.strictEqual(batons.take(owner, first), busy)
      const second = yield* batons.put(owner, busy)
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual([batons.take(owner, ofIdle), idle.connection.isAutocommit], [undefined, true])
      assert.strictEqual(batons.take(owner, second), busy)
    }))

  it.effect("are limited for each token, and the stream beyond the limit expires", () =>
    Effect.gen(function*() {
      const batons = new Batons("n1")
      for (let i = 0; i < streamsMax - 1; i++) yield* batons.put(owner, yield* inTransaction)
      const last = yield* inTransaction
      const beyond = yield* inTransaction
      const other = { ...owner, token: "b" }
      const kept = yield* batons.put(owner, last)
      const expired = yield* batons.put(owner, beyond)
      assert.isDefined(batons.take(other, yield* batons.put(other, yield* inTransaction)))
      assert.strictEqual(batons.take(owner, kept), last)
      assert.deepStrictEqual([batons.take(owner, expired), beyond.connection.isAutocommit], [undefined, true])
      // Otherwise the next statements would commit one by one.
      assert.strictEqual(parse(expired)?.server, "n1")
    }))
})
