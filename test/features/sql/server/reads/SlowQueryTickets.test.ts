import { afterEach, assert, beforeEach, describe, it, vi } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as SlowQueries from "../../../../../src/features/sql/client/SlowQueries.ts"
import { type Outcome, type Query, replies } from "../../../../../src/features/sql/model/Messages.ts"
import { SlowQueryTickets } from "../../../../../src/features/sql/server/reads/SlowQueryTickets.ts"

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }))
afterEach(() => void vi.useRealTimers())

const done: Outcome = { _tag: "Done", revision: 1, results: [] }
const query: Query = { _tag: "Read", statement: { sql: "select 1", values: [] } }

/** Asks the servers in turn, as a stale read does. Their statements end with `finish`. */
const begin = Effect.fnUntraced(function*(servers: ReadonlyArray<SlowQueryTickets>) {
  const result = yield* Deferred.make<Uint8Array>()
  const counts = { requests: 0, begun: 0, interrupted: 0 }
  const statement = Effect.onInterrupt(Deferred.await(result), () => Effect.sync(() => counts.interrupted++))
  const read = (one: Query) => {
    const server = servers[counts.requests++ % servers.length] as SlowQueryTickets
    if (one._tag !== "Fetch") counts.begun++
    return Effect.map(one._tag === "Fetch" ? server.fetch(one.ticket) : server.run(statement), replies.decode)
  }
  const client = yield* Effect.forkChild(SlowQueries.ask(read, query), { startImmediately: true })
  return { client, counts, finish: Deferred.succeed(result, replies.encode(done)) }
})

const pass = (ms: number) =>
  Effect.replicateEffect(
    Effect.andThen(Effect.sync(() => vi.advanceTimersByTime(100)), TestClock.adjust(100)),
    ms / 100
  )

describe("a slow statement", () => {
  it.effect("runs once, although each request goes to another server", () =>
    Effect.gen(function*() {
      const { client, counts, finish } = yield* begin([
        new SlowQueryTickets(),
        new SlowQueryTickets(),
        new SlowQueryTickets()
      ])
      yield* Effect.all([pass(20_000), finish, pass(200)])
      assert.deepEqual(yield* Fiber.join(client), done)
      assert.deepInclude(counts, { begun: 1, interrupted: 0 })
      assert.isAbove(counts.requests, 100)
    }))

  it.effect("begins again if its server has lost it", () =>
    Effect.gen(function*() {
      const server = new SlowQueryTickets()
      const { client, counts, finish } = yield* begin([server])
      yield* Effect.all([pass(200), Effect.sync(() => server.close()), pass(200), finish, pass(200)])
      assert.deepEqual(yield* Fiber.join(client), done)
      assert.strictEqual(counts.begun, 2)
    }))

  it.effect("begins again if five servers in turn lose it at once", () =>
    Effect.gen(function*() {
      const outcomes: Array<Outcome> = Array.from({ length: 5 }, () => ({ _tag: "NoTicket" }))
      assert.deepEqual(yield* SlowQueries.ask(() => Effect.succeed(outcomes.pop() ?? done), query), done)
    }))

  it.effect("is given up when its client no longer asks", () =>
    Effect.gen(function*() {
      const { client, counts } = yield* begin([new SlowQueryTickets()])
      yield* Effect.all([pass(200), Fiber.interrupt(client), pass(16_000)])
      assert.strictEqual(counts.interrupted, 1)
    }))
})
