/** The order of reads, with processes that the test ends by hand. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import type { Trouble } from "../../../../../src/features/sql/engine/ProcessCalls.ts"
import { ReadQueue, trialMs } from "../../../../../src/features/sql/server/replica/ReadQueue.ts"
import { HostError } from "../../../../../src/features/sql/server/SqliteProcess.ts"

const limitMs = 5000
const timeout = { isTimeout: true }

const times = <A>(count: number, make: () => Effect.Effect<A>) => Effect.replicateEffect(Effect.suspend(make), count)

/** The processes are numbered: 0 is the shared one, 1 is for trials, and the others are slow. */
const make = () => {
  let hosts = 0
  const queue = new ReadQueue(() => hosts++)
  const running: Array<{ sql: string; host: number; limitMs: number; end: (how: number | Partial<Trouble>) => void }> =
    []
  const read = (sql: string, rows: number | Effect.Effect<number> = 1) =>
    Effect.forkDetach(
      queue.run({
        sql,
        limitMs,
        estimate: () => typeof rows === "number" ? Effect.succeed(rows) : rows,
        run: (host, timed) =>
          Effect.callback<string, HostError>((resume) => {
            const end = (how: number | Partial<Trouble>): void => {
              if (typeof how === "number" || how.isTimeout) timed.onTime?.(typeof how === "number" ? how : Infinity)
              const failure = new HostError({ message: "failed", isFatal: false, ...Object(how) })
              resume(typeof how === "number" ? Effect.succeed(sql) : Effect.fail(failure))
            }
            running.push({ sql, host, limitMs: timed.limitMs, end })
          })
      }),
      { startImmediately: true }
    )
  /** Ends the first run of a text after so many milliseconds, or with an error. */
  const end = (sql: string, how: number | Partial<Trouble>): void => {
    const at = running.findIndex((one) => one.sql === sql)
    assert.isAtLeast(at, 0, `${sql} is not running`)
    running.splice(at, 1)[0]?.end(how)
  }
  const on = (host: number) => running.find((one) => one.host === host)
  return { end, on, read, running, fill: Effect.forEach(["a", "b", "c"], (sql) => read(sql)) }
}

it.effect("the smallest waiting read gets the next trial, and the latest among equals", () =>
  Effect.gen(function*() {
    const { end, fill, on, read, running } = make()
    yield* fill
    yield* Effect.all([read("first", 1e9), read("old", 5), read("lookup", 5), read("report", 1e9)])
    assert.lengthOf(running, 4)
    assert.deepInclude(on(1), { sql: "first", limitMs: trialMs })
    end("first", timeout)
    for (const sql of ["lookup", "old", "report"]) end(sql, 1)
    assert.isUndefined(on(1))
  }))

it.effect("a read keeps its place after a failed trial, and then gets its whole time", () =>
  Effect.gen(function*() {
    const { end, fill, read, running } = make()
    yield* fill
    const [first] = yield* Effect.all([read("first", 1e9), read("second", 1e9)])
    for (const sql of ["first", "second"]) end(sql, timeout)
    end("a", 1000)
    assert.deepInclude(running.at(-1), { sql: "first", limitMs })
    end("first", timeout)
    assert.isTrue((yield* Effect.flip(Fiber.join(first))).isTimeout)
  }))

it.effect("a text that was slow gets its trial last", () =>
  Effect.gen(function*() {
    const { end, fill, on, read } = make()
    yield* fill
    yield* Effect.all([read("report"), read("lookup", 100), read("report")])
    end("report", timeout)
    end("lookup", 1)
    assert.strictEqual(on(1)?.sql, "report")
  }))

it.effect("a small read gets a second trial before the large ones, but no third", () =>
  Effect.gen(function*() {
    const { end, fill, on, read } = make()
    yield* fill
    yield* Effect.all([read("lookup"), read("report", 1e9)])
    for (let i = 0; i < 2; i++) end("lookup", timeout)
    assert.strictEqual(on(1)?.sql, "report")
  }))

it.effect("a quick text leaves the shared process when it turns slow", () =>
  Effect.gen(function*() {
    const { end, on, read, running } = make()
    yield* read("a")
    end("a", 1)
    const second = yield* read("a")
    assert.deepInclude(on(0), { sql: "a", limitMs: trialMs })
    end("a", timeout)
    assert.deepInclude(running[0], { host: 4, limitMs })
    end("a", 1000)
    assert.strictEqual(yield* Fiber.join(second), "a")
  }))

/** Returns a queue whose trial has one of `count` reads, and whose slow processes are busy. */
const withBacklog = Effect.fnUntraced(function*(count: number) {
  const made = make()
  yield* made.fill
  const reads = yield* times(count, () => made.read("d", 1e6))
  const inTrial = () => made.running.filter(({ host }) => host === 1).map(({ sql }) => sql)
  const endTrial = (how: number | Partial<Trouble>) => inTrial().map((sql) => made.end(sql, how)).length
  return { ...made, endTrial, reads }
})

it.effect("waiting reads share trials while their text is quick", () =>
  Effect.gen(function*() {
    const { endTrial, reads } = yield* withBacklog(204)
    assert.deepEqual([1, 100, 1, 1, 1, 1].map(endTrial), [1, 100, 1, 100, 2, 0])
    assert.lengthOf(yield* Fiber.joinAll(reads), 204)
  }))

it.effect("a slow read costs the others of its trial no trial, and spares the shared process", () =>
  Effect.gen(function*() {
    const { end, endTrial, on, read } = yield* withBacklog(6)
    endTrial(1)
    yield* read("lookup")
    end("d", timeout)
    endTrial({ isPassedOver: true })
    assert.strictEqual(on(1)?.sql, "lookup")
    assert.deepEqual([1, 1].map(endTrial), [1, 1])
    assert.isUndefined(on(0))
    assert.deepEqual([1, 1].map(endTrial), [3, 0])
  }))

it.effect("reads whose process has ended share no further trial", () =>
  Effect.gen(function*() {
    const { endTrial } = yield* withBacklog(4)
    assert.deepEqual([1, { hasEnded: true }, 1, 1, 1].map(endTrial), [1, 3, 1, 1, 1])
  }))

it.effect("waiting reads of one text share an estimate, also if the first one gives up", () =>
  Effect.gen(function*() {
    const { end, fill, on, read } = make()
    yield* fill
    const answered = Latch.makeUnsafe()
    let estimates = 0
    const rows = Effect.andThen(Effect.sync(() => estimates++), Effect.as(answered.await, 1))
    const [first] = yield* times(3, () => read("d", rows))
    first?.interruptUnsafe()
    answered.openUnsafe()
    for (let i = 0; i < 2; i++) end("d", 100)
    assert.deepEqual([estimates, on(1)], [1, undefined])
    yield* read("d", rows)
    assert.deepEqual([estimates, on(1)?.sql], [2, "d"])
  }))

it.effect("a read that gives up waiting takes no process", () =>
  Effect.gen(function*() {
    const { end, fill, read, running } = make()
    yield* fill
    yield* read("trial")
    yield* Fiber.interrupt(yield* read("gone"))
    for (const sql of ["trial", "a"]) end(sql, 1)
    yield* Effect.all([read("d"), read("e")])
    assert.deepEqual(running.map(({ sql }) => sql), ["b", "c", "d", "e"])
  }))

it.effect("a read that always ends its process fails after three attempts", () =>
  Effect.gen(function*() {
    const { end, read, running } = make()
    const reading = yield* read("a")
    for (let i = 0; i < 3; i++) end("a", { hasEnded: true })
    assert.isEmpty(running)
    assert.isTrue((yield* Effect.flip(Fiber.join(reading))).hasEnded)
  }))
