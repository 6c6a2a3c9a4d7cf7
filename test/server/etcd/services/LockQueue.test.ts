/** Requests for a lock that clients repeat with the same lease, after they gave up the first. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import type { Call } from "../../../../src/server/etcd/Call.ts"
import type { EtcdError } from "../../../../src/server/etcd/Errors.ts"
import * as Errors from "../../../../src/server/etcd/Errors.ts"
import * as Callers from "../../../../src/server/etcd/protocol/Callers.ts"
import { run } from "../../../../src/server/etcd/services/Kv.ts"
import * as LockQueue from "../../../../src/server/etcd/services/LockQueue.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import { start } from "../etcdServer.ts"
import * as FakeHere from "../fakeHere.ts"

const name = new TextEncoder().encode("job")

/** Runs `use` with the calls of a client at a server of one node. */
const withCall = <A>(use: (call: Call) => Effect.Effect<A, EtcdError>) =>
  Effect.gen(function*() {
    const { node } = yield* start()
    const client = Layer.provide(RaftClient.layerNode(), Layer.succeed(RaftNode, node))
    const admit = yield* Callers.make(FakeHere.make({ service: node }), () => client)
    return yield* admit(undefined, () => undefined, use)
  })

const grant = ({ store }: Call) =>
  Effect.mapError(
    Effect.map(store.write({ _tag: "GrantLease", ttlMs: 100_000 }, ["Granted"]), ({ lease }) => BigInt(lease)),
    Errors.from
  )

/** Returns the keys of the queue, with the number of times that each was written. */
const queue = (call: Call) =>
  Effect.map(
    run(call, { _tag: "Get", keys: { from: new Uint8Array(0), to: new Uint8Array(0) } }, "Got"),
    ({ result }) => result.items.map(({ lease, version }) => [BigInt(lease), version])
  )

describe("a call for a lock that repeats another one", () => {
  it.live("keeps the place when the client gives up the first", () =>
    withCall(Effect.fnUntraced(function*(call) {
      const owner = yield* grant(call)
      const lease = yield* grant(call)
      const { place } = yield* LockQueue.acquire(call, { name, lease: owner })
      const acquired = LockQueue.acquire(call, { name, lease })
      const written = (times: number) =>
        Effect.repeat(queue(call), { until: ([, own]) => own?.[1] === times, schedule: Schedule.spaced(5) })
      const first = yield* Effect.forkChild(acquired)
      yield* written(1)
      const second = yield* Effect.forkChild(acquired)
      yield* written(2)
      yield* Fiber.interrupt(first)
      yield* LockQueue.leave(call, place)
      yield* Fiber.join(second)
      assert.deepStrictEqual(yield* queue(call), [[lease, 2]])
    })))

  it.live("does not release a lock that the client holds", () =>
    withCall(Effect.fnUntraced(function*(call) {
      const lease = yield* grant(call)
      const acquired = LockQueue.acquire(call, { name, lease })
      yield* acquired
      yield* Fiber.interrupt(yield* Effect.forkChild(acquired, { startImmediately: true }))
      assert.deepStrictEqual(yield* queue(call), [[lease, 2]])
    })))

  it.live("leaves the lock to the first when the client gives it up after that has got the lock", () =>
    withCall(Effect.fnUntraced(function*(call) {
      const owner = yield* grant(call)
      const lease = yield* grant(call)
      const { place } = yield* LockQueue.acquire(call, { name, lease: owner })
      const acquired = LockQueue.acquire(call, { name, lease })
      const first = yield* Effect.forkChild(acquired)
      yield* Effect.repeat(queue(call), { until: ({ length }) => length === 2, schedule: Schedule.spaced(5) })
      // Another server does this for the second call.
      const key = new TextEncoder().encode(`job/${lease.toString(16)}`)
      const { revision } = yield* run(call, { _tag: "Put", key, lease: Number(lease) }, "Wrote")
      yield* LockQueue.leave(call, place)
      const held = yield* Fiber.join(first)
      yield* LockQueue.leave(call, held.place, revision)
      assert.deepStrictEqual(yield* queue(call), [[lease, 3]])
    })))
})
