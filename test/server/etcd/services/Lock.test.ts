/**
 * Locks that the server manages, as clients of the JSON gateway see them.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { settings, start } from "../etcdServer.ts"
import { callsOf, text } from "../jsonCalls.ts"

const path = (name: string, lease: string) => `${name}/${BigInt(lease).toString(16)}`

describe("locks of etcd clients", () => {
  it.live("belong to the oldest key below their name", () =>
    Effect.gen(function*() {
      const { call, keys, waiting } = callsOf(yield* start())
      const first = yield* call("lease/grant", { TTL: "100" })
      const second = yield* call("lease/grant", { TTL: "100" })
      const held = yield* call("lock/lock", { name: text("jobs"), lease: first.ID })
      assert.strictEqual(held.key, text(path("jobs", first.ID)))
      // Another name with the same beginning is another lock.
      yield* call("lock/lock", { name: text("job"), lease: second.ID })

      const next = yield* Effect.forkChild(call("lock/lock", { name: text("jobs"), lease: second.ID }))
      yield* waiting("jobs/", 2)
      assert.deepStrictEqual(yield* call("lock/lock", { name: text("jobs"), lease: first.ID }), {
        ...held,
        header: { ...held.header, revision: (yield* keys("jobs/")).header.revision }
      })
      assert.isUndefined(next.pollUnsafe())
      yield* call("lock/unlock", { key: held.key })
      assert.strictEqual((yield* Fiber.join(next)).key, text(path("jobs", second.ID)))
    }))

  it.live("pass on when the lease of their owner ends, in the order of the requests", () =>
    Effect.gen(function*() {
      const { call, waiting } = callsOf(yield* start())
      const { ID } = yield* call("lease/grant", { TTL: "100" })
      yield* call("lock/lock", { name: text("a"), lease: ID })
      const order: Array<number> = []
      const lock = (i: number) =>
        Effect.gen(function*() {
          const { key } = yield* call("lock/lock", { name: text("a") })
          order.push(i)
          yield* call("lock/unlock", { key })
        })
      const waiters = []
      for (const i of [1, 2, 3]) {
        waiters.push(yield* Effect.forkChild(lock(i)))
        yield* waiting("a/", i + 1)
      }
      assert.deepStrictEqual(order, [])
      yield* call("lease/revoke", { ID })
      yield* Effect.forEach(waiters, Fiber.join)
      assert.deepStrictEqual(order, [1, 2, 3])
    }))

  it.live("get a lease of 60 seconds if the client has none", () =>
    Effect.gen(function*() {
      const { call, keys } = callsOf(yield* start())
      yield* call("lock/lock", { name: text("a") })
      const { kvs: [own] } = yield* keys("a/")
      const found = yield* call("lease/timetolive", { ID: own?.lease, keys: true })
      assert.deepStrictEqual([found.grantedTTL, found.keys], ["60", [own?.key]])
    }))

  it.live("are forgotten by a client that disconnects while it waits", () =>
    Effect.gen(function*() {
      const { call, keys, waiting } = callsOf(yield* start())
      const owner = yield* call("lease/grant", { TTL: "100" })
      const other = yield* call("lease/grant", { TTL: "100" })
      const held = yield* call("lock/lock", { name: text("a"), lease: owner.ID })
      for (const lease of [other.ID, undefined]) {
        const waiter = yield* Effect.forkChild(call("lock/lock", { name: text("a"), lease }))
        yield* waiting("a/", 2)
        yield* Fiber.interrupt(waiter)
        yield* waiting("a/", 1)
      }
      assert.deepStrictEqual((yield* keys("a/")).kvs.map(({ key }) => key), [held.key])
      // The lease that the server had granted ends, too.
      const leases = Effect.map(call("lease/leases", {}), (answer) => (answer.leases ?? []).length)
      yield* Effect.repeat(leases, { until: (count) => count === 2, schedule: Schedule.spaced(5) })
    }))

  it.live("are forgotten by a client whose server stops", () =>
    Effect.gen(function*() {
      const first = yield* freePorts(6)
      const ids = ["n1", "n2", "n3"]
      const peers = Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${first + i}`]))
      const stopping = yield* Scope.fork(yield* Effect.scope)
      yield* Effect.forEach(ids, (id, i) => {
        const started = start({ id, peers, settings, etcdListen: `127.0.0.1:${first + 3 + i}` })
        return id === "n3" ? Scope.provide(started, stopping) : started
      })
      const callsAt = (port: number) => callsOf({ url: `http://127.0.0.1:${port}` })
      const { call, keys, waiting } = callsAt(first + 3)
      const held = yield* call("lock/lock", { name: text("a") })
      yield* Effect.forkChild(Effect.exit(callsAt(first + 5).call("lock/lock", { name: text("a") })))
      yield* waiting("a/", 2)
      yield* Scope.close(stopping, Exit.void)
      assert.deepStrictEqual((yield* keys("a/")).kvs.map(({ key }) => key), [held.key])
    }), { tags: "slow" })

  it.live("fail for a client whose lease has ended", () =>
    Effect.gen(function*() {
      const { call, waiting } = callsOf(yield* start())
      const held = yield* call("lock/lock", { name: text("a") })
      const { ID } = yield* call("lease/grant", { TTL: "100" })
      const waiter = yield* Effect.forkChild(Effect.flip(call("lock/lock", { name: text("a"), lease: ID })))
      yield* waiting("a/", 2)
      yield* call("lease/revoke", { ID })
      yield* call("lock/unlock", { key: held.key })
      const expired = { status: 500, code: 2, message: "mutex: session is expired" }
      assert.deepInclude(yield* Fiber.join(waiter), expired)

      const missing = { status: 500, code: 2, message: "etcdserver: requested lease not found" }
      assert.deepInclude(yield* Effect.flip(call("lock/lock", { name: text("a"), lease: ID })), missing)
      const noKey = { status: 500, code: 2, message: "etcdserver: key is not provided" }
      assert.deepInclude(yield* Effect.flip(call("lock/unlock", {})), noKey)
    }))
})
