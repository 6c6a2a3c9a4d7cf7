/**
 * Queues whose programs run on machines with wrong clocks.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as TestClock from "effect/testing/TestClock"
import { Process } from "../../../../src/testing/cluster/Process.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { inBackground, startCluster, startProgram } from "../QueueProcesses.ts"

const { whileTimePasses } = TestCluster

const hourMs = 3_600_000

/** A machine whose clock is ahead by `byMs`. */
const machine = Effect.fnUntraced(function*(byMs: number) {
  const process = new Process({ scheduler: yield* Scheduler.Scheduler, clock: yield* Clock.Clock })
  process.setWallClock(byMs)
  const on = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    effect.pipe(
      Effect.provideService(Clock.Clock, process.clock),
      Effect.provideService(Scheduler.Scheduler, process)
    )
  return { process, on }
})

describe("a delayed job runs in time", () => {
  for (const [adder, worker] of [[hourMs, 0], [-hourMs, 0], [0, hourMs], [0, -hourMs]] as const) {
    it.effect(`if the clocks of its program and its worker are wrong by ${adder} and ${worker} ms`, () =>
      Effect.gen(function*() {
        const { cluster } = yield* startCluster()
        const first = yield* machine(adder)
        const second = yield* machine(worker)
        const source = yield* (yield* whileTimePasses(first.on(startProgram(cluster.client)))).texts()
        const queue = yield* (yield* whileTimePasses(second.on(startProgram(cluster.client)))).texts()
        const taken: Array<string> = []
        yield* inBackground(second.on(Effect.forever(queue.take((text) => Effect.sync(() => taken.push(text))))))
        yield* whileTimePasses(first.on(source.offer("text", { delay: "30 seconds" })))
        yield* TestClock.adjust("29 seconds")
        assert.deepStrictEqual(taken, [])
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(taken, ["text"])
      }))
  }

  it.effect("although the clocks of all servers were an hour ahead when it was added", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* startCluster()
      for (const server of cluster.processes.values()) server.setWallClock(hourMs)
      const queue = yield* (yield* program).texts()
      const taken: Array<string> = []
      yield* inBackground(Effect.forever(queue.take((text) => Effect.sync(() => taken.push(text)))))
      yield* whileTimePasses(queue.offer("text", { delay: "30 seconds" }))
      yield* TestClock.adjust("5 seconds")
      for (const server of cluster.processes.values()) server.setWallClock(-hourMs)
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(taken, [])
      yield* TestClock.adjust("25 seconds")
      assert.deepStrictEqual(taken, ["text"])
    }))

  it.effect("after a failure, although the clock of its worker is set meanwhile", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      const { on, process } = yield* machine(hourMs)
      const queue = yield* (yield* whileTimePasses(on(startProgram(cluster.client)))).texts()
      const taken: Array<number> = []
      const work = (_: string, { attempts }: { readonly attempts: number }) => {
        taken.push(attempts)
        return attempts === 1 ? Effect.fail("boom") : Effect.void
      }
      yield* inBackground(on(Effect.forever(Effect.ignore(queue.take(work)))))
      yield* whileTimePasses(on(queue.offer("text")))
      yield* TestClock.adjust(100)
      process.setWallClock(-hourMs)
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(taken, [1, 2])
    }))
})
