/** The deadline alone decides whether a slow server can answer, and failover stays fast. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { type Connection, make } from "../../../src/services/RaftClient.ts"
import type { ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import { connected, each, silent } from "../../layers/scriptedServers.ts"
import { status } from "../../ui/overview/views.ts"

const done = Uint8Array.of(1)

/** Returns the result of a request, and the simulated milliseconds that it took. */
const timed = Effect.fnUntraced(function*<A, E>(request: Effect.Effect<A, E>) {
  const beganMs = yield* Clock.currentTimeMillis
  const fiber = yield* Effect.forkChild(Effect.zip(request, Clock.currentTimeMillis))
  yield* TestClock.adjust("2 minutes")
  const [result, endedMs] = yield* Fiber.join(fiber)
  return { result, ms: endedMs - beganMs }
})

const answering = (ms: number): Partial<Connection> => ({
  openSession: Effect.delay(Effect.succeed(5), ms),
  propose: (commands) => Effect.delay(each(commands, () => Effect.succeed(done)), ms),
  read: (queries) => Effect.delay(each(queries, () => Effect.succeed(done)), ms),
  readStale: () => Effect.delay(Effect.succeed({ answer: done, appliedIndex: 3, leaderContactAgeMs: 5 }), ms)
})

describe("a server that needs longer than an attempt", () => {
  it.effect("answers writes and every kind of read, and later requests need one attempt", () =>
    Effect.gen(function*() {
      const { client } = yield* connected({ a: () => answering(2500) }, { deadlineMs: 20_000, sessions: true })
      const requests: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
        client.propose(done),
        client.read(done),
        client.read(done, { consistency: "follower" }),
        client.readStale(done)
      ]
      for (const request of requests) {
        yield* timed(request)
        assert.strictEqual((yield* timed(request)).ms, 2500)
      }
    }))

  it.effect("may take more than eight attempts' time if the deadline allows it", () =>
    Effect.gen(function*() {
      const { client } = yield* connected({ a: () => answering(12_000) }, { deadlineMs: 60_000 })
      assert.deepStrictEqual((yield* timed(client.read(done))).result, done)
    }))

  it.effect("costs one short attempt each time while another server answers", () =>
    Effect.gen(function*() {
      const { client } = yield* connected({ a: () => ({}), b: () => answering(1) }, { deadlineMs: 60_000 })
      const times: Array<number> = []
      for (let i = 0; i < 5; i++) times.push((yield* timed(client.readStale(done))).ms)
      assert.deepStrictEqual(times, [1001, 1, 1001, 1, 1001])
    }))

  it.effect("has until the deadline to connect, for its status and for a snapshot", () =>
    Effect.gen(function*() {
      const snapshot = { snapshotIndex: 5, snapshotTerm: 1, sizeBytes: 9, tookMs: 1 }
      const server = {
        ...silent,
        status: Effect.delay(Effect.succeed(status("n1")), 3000),
        takeSnapshot: Effect.succeed(snapshot)
      }
      const client = yield* make(
        { endpoints: ["a"], deadlineMs: 8000 },
        () => Effect.delay(Effect.succeed(server), 4000)
      )
      assert.strictEqual((yield* timed(client.status)).result[0]?._tag, "Up")
      assert.strictEqual((yield* timed(client.takeSnapshots)).result[0]?._tag, "Taken")
    }))
})

describe("the status of a server that is silent", () => {
  const members = ["n1", "n2"].map((id) => ({ id, url: `http://${id}`, role: "voter" as const }))

  /** Asks n1, which loses contact to n2 after `lostMs`, and n2 at `url`. */
  const ask = Effect.fnUntraced(function*(lostMs: number, url = "http://n2") {
    const beganMs = yield* Clock.currentTimeMillis
    const n1 = Effect.map(Clock.currentTimeMillis, (nowMs): ServerStatus => {
      const problem = nowMs - beganMs >= lostMs ? "Silent" : null
      return status("n1", { members, peers: [{ id: "n2", problem, reason: null, contactAgeMs: 0, roundTripMs: 1 }] })
    })
    const { client } = yield* connected(
      { "http://n1": () => ({ status: n1 }), [url]: () => ({}) },
      { deadlineMs: 20_000 }
    )
    const { ms, result } = yield* timed(client.status)
    assert.deepStrictEqual(result.map(({ _tag }) => _tag), ["Up", "Down"])
    return ms
  })

  it.effect("is awaited until the deadline while the others reach it", () =>
    Effect.map(ask(Infinity), (ms) => assert.strictEqual(ms, 20_000)))

  it.effect("is given up once the others report that it is down, under any name", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual([yield* ask(0), yield* ask(1500), yield* ask(0, "http://proxy")], [1000, 2000, 1000])
    }))
})
