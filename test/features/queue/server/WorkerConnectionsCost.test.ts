/**
 * The cost of jobs, in commands and in woken workers.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { inBackground, type Program, startCluster } from "../QueueProcesses.ts"

const sum = (programs: ReadonlyArray<Program>) => programs.reduce((total, { link }) => total + link.writes, 0)

it.effect("a job takes three commands, however many programs wait for it", () =>
  Effect.gen(function*() {
    const { program } = yield* startCluster()
    const programs: Array<Program> = []
    const taken: Array<string> = []
    for (let i = 0; i < 5; i++) {
      const worker = yield* program
      const queue = yield* worker.texts()
      programs.push(worker)
      yield* inBackground(Effect.forever(queue.take((text) => Effect.sync(() => taken.push(text)))))
    }
    yield* TestClock.adjust("2 seconds")
    const producer = yield* program
    const queue = yield* producer.texts()
    const before = sum(programs)
    const texts = Array.from({ length: 10 }, (_, i) => String(i))
    for (const text of texts) {
      yield* inBackground(queue.offer(text))
      yield* TestClock.adjust("1 second")
    }
    assert.deepStrictEqual(taken, texts)
    assert.strictEqual(producer.link.writes, 10)
    // After its first job, each program has to show that it takes more than one.
    assert.strictEqual(sum(programs) - before, 20 + programs.length)
  }))

it.effect("a worker gets a new job, even if others that have finished are woken first", () =>
  Effect.gen(function*() {
    const { program } = yield* startCluster()
    const source = yield* (yield* program).texts()
    for (let i = 0; i < 5; i++) {
      const queue = yield* (yield* program).texts()
      yield* inBackground(queue.take(() => Effect.void))
      yield* TestClock.adjust("1 second")
      yield* inBackground(source.offer("first"))
      yield* TestClock.adjust("1 second")
    }
    const taken: Array<string> = []
    const queue = yield* (yield* program).texts()
    yield* inBackground(queue.take((text) => Effect.sync(() => taken.push(text))))
    yield* TestClock.adjust("1 second")
    yield* inBackground(source.offer("second"))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(taken, ["second"])
  }))
