/**
 * Checks small services, with and without bugs, with `Simulation.checkService`.
 *
 * @module-tag long/seeds
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import { stat } from "node:fs"
import { readdir } from "node:fs/promises"
import { deflate, deflateSync } from "node:zlib"
import { vi } from "vitest"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import { shop } from "./shop.ts"

type Service = Simulation.Service<Array<string>, never>

const put = (key: string) => KeyValueClient.use((store) => store.put(key, ""))
const keys = KeyValueClient.use((store) => Effect.map(store.range("k"), ({ items }) => items.map(({ key }) => key)))

const plain: Service = {
  world: () => [],
  layer: () => Layer.empty,
  request: (_, { id }) => put(`k${id}`),
  rules: { holds: () => true }
}

const throughPromise = () => KeyValueClient.use((store) => Effect.promise(() => Effect.runPromise(store.get("k"))))

const brief = { seeds: 1, size: 1, programs: 2, faultyMs: 2000, settleMs: 0 }

const failureOf = (changes: Partial<Service>, options: Simulation.ServiceOptions = { ...brief, kinds: [] }) =>
  Effect.flip(Simulation.checkService({ ...plain, ...changes }, options))

const defectOf = (check: Effect.Effect<unknown, unknown>) =>
  Effect.map(Effect.flip(Effect.sandbox(check)), (cause) => String(Cause.squash(cause)))

describe("checkService finds bugs", { tags: "slow" }, () => {
  it.effect("one warning names the queue of a workflow whose request outside of steps is interrupted", () =>
    Effect.gen(function*() {
      const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {})
      yield* Effect.addFinalizer(() => Effect.sync(() => warn.mockRestore()))
      const jobs = JobQueue.make({ name: "jobs", payload: Schema.Int })
      const ask = Effect.timeoutOption(Deferred.await(Deferred.makeUnsafe<void>()), "2 minutes")
      const work = Effect.flatMap(
        jobs,
        (queue) => queue.workflow((_, job) => Effect.all([ask, job.waitFor("paid")], { concurrency: 2 }))
      )
      yield* Simulation.checkService(
        {
          ...plain,
          layer: () => Layer.effectDiscard(Effect.forkScoped(work)),
          request: (_, { id }) => Effect.flatMap(jobs, (queue) => queue.add(id))
        },
        { ...brief, seeds: 2, faultyMs: 500, kinds: [], settleMs: 70_000 }
      )
      assert.lengthOf(warn.mock.calls, 1)
      assert.match(String(warn.mock.calls[0]), /queue "jobs" leaves to wait.*may then time out/)
    }))

  it.effect("an email after the commit is lost through one kill, and the seed repeats that", () =>
    Effect.gen(function*() {
      const options = { size: 1, faultyMs: 5000, settleMs: 0, kinds: ["KillAfterWrite"] } as const
      const failure = yield* Effect.flip(Simulation.checkService(shop(false), options))
      const { keep, message, property, seed } = failure
      assert.strictEqual(property, "every user gets an email")
      assert.lengthOf(keep, 1)
      assert.match(message, /user(\d+) got none[^]*AfterWrite of p\d[^]*request \1\b/)
      assert.include(message, "logs: sends user")
      const again = { ...options, firstSeed: seed, seeds: 1, keep }
      assert.isTrue(message.endsWith(`again: Simulation.checkService(service, ${JSON.stringify(again)})`))
      assert.strictEqual((yield* Effect.flip(Simulation.checkService(shop(false), again))).message, message)
    }))

  it.effect("an email before the commit is sent without its key", () =>
    Effect.gen(function*() {
      const { keep, message } = yield* failureOf(
        {
          request: (sent, { id }) => Effect.andThen(Effect.sync(() => sent.push(`k${id}`)), put(`k${id}`)),
          rules: { stored: (sent) => Effect.map(keys, (all) => sent.every((key) => all.includes(key))) }
        },
        { ...brief, seeds: 5, kinds: ["KillBeforeWrite"] }
      )
      assert.lengthOf(keep, 1)
      assert.include(message, "the rule returned false")
    }))

  it.effect("a write with an unknown outcome is counted twice if the service repeats it", () =>
    Effect.gen(function*() {
      const Log = StateMachine.reducer({
        command: Schema.Int,
        state: Schema.Array(Schema.Int),
        initial: [],
        apply: (all, id) => [...all, id]
      })
      const log = RaftClient.useSync((client) => Log.on(client, "log"))
      const { property } = yield* failureOf(
        {
          machines: { log: Log },
          request: (_, { id }) => Effect.flatMap(log, (one) => Effect.retry(one.propose(id), { times: 3 })),
          rules: {
            once: () => Effect.map(Effect.flatMap(log, (one) => one.read()), (all) => new Set(all).size === all.length)
          }
        },
        { ...brief, seeds: 5, kinds: ["CutAfterWrite"] }
      )
      assert.strictEqual(property, "once")
    }))
})

describe("checkService runs a service", { tags: "slow" }, () => {
  it.effect("an email in a job is never lost", () =>
    Effect.gen(function*() {
      const { runs, succeeded } = yield* Simulation.checkService(shop(true), { seeds: 1, faultyMs: 5000 })
      assert.strictEqual(runs, 1)
      assert.isAbove(succeeded, 5)
    }))

  it.effect("a seed gives the same ids, times and numbers, also with promises and real input", () =>
    Effect.gen(function*() {
      const jobs = JobQueue.make({ name: "jobs", payload: Schema.Int })
      const eventsOf = Effect.fnUntraced(function*(firstSeed: number) {
        const events: Array<string> = []
        const request: Service["request"] = Effect.fnUntraced(function*(_, { id }) {
          const beforeMs = yield* Clock.currentTimeMillis
          yield* Effect.promise(() => readdir("."))
          yield* Effect.callback<void>((resume) => stat(".", () => resume(Effect.void)))
          assert.strictEqual(yield* Clock.currentTimeMillis, beforeMs)
          events.push(JSON.stringify([beforeMs, yield* Random.next, yield* (yield* jobs).add(id)]))
        })
        yield* Simulation.checkService({ ...plain, request }, { ...brief, faultyMs: 4000, firstSeed })
        return events
      })
      const events = yield* eventsOf(1)
      assert.isAbove(events.length, 3)
      assert.deepStrictEqual(yield* eventsOf(1), events)
      assert.notDeepEqual(yield* eventsOf(2), events)
    }))

  it.effect("waits for a compression, unless that is synchronous", () => {
    const request: Service["request"] = Effect.fnUntraced(function*(_, { id }) {
      const beforeMs = yield* Clock.currentTimeMillis
      yield* Effect.callback<void>((resume) => deflate("text", () => resume(Effect.void)))
      assert.strictEqual(yield* Clock.currentTimeMillis, beforeMs)
      const clock = yield* Clock.Clock
      // The fiber begins to wait for another one in the operation that compresses.
      yield* Effect.callback<void>((resume) => {
        deflateSync("text")
        Effect.runFork(Effect.andThen(clock.sleep(Duration.millis(1)), Effect.sync(() => resume(Effect.void))))
      })
      yield* put(`k${id}`)
    })
    return Simulation.checkService({ ...plain, request }, { ...brief, kinds: [] })
  })

  it.effect("each run has a new world, each start a new layer, and all layers are released", () =>
    Effect.gen(function*() {
      const worlds: Array<Array<string>> = []
      const layer = (events: Array<string>) =>
        Layer.effectDiscard(
          Effect.acquireRelease(Effect.sync(() => events.push("open")), () => Effect.sync(() => events.push("close")))
        )
      yield* Simulation.checkService(
        {
          ...plain,
          world: () => worlds[worlds.push([]) - 1] ?? [],
          layer,
          rules: { "a kill runs no finalizer": (events) => !events.includes("close") }
        },
        { ...brief, seeds: 2, faultyMs: 5000, kinds: ["KillAfterWrite"] }
      )
      assert.lengthOf(worlds, 2)
      for (const events of worlds) {
        const opened = events.filter((event) => event === "open").length
        assert.isAbove(opened, 2)
        assert.lengthOf(events, 2 * opened)
      }
    }))

  it.effect("a promise that waits for the cluster gets an error that says so", () =>
    Effect.gen(function*() {
      const defect = yield* defectOf(Simulation.checkService({ ...plain, request: throughPromise }, brief))
      assert.match(defect, /waited 4000 ms for a promise.*can't wait for the cluster/)
    }))
})

describe("checkService explains", () => {
  const cases: ReadonlyArray<readonly [string, Partial<Service>, RegExp]> = [
    ["requests that all fail", { request: () => Effect.fail("no table") }, /prove nothing. The last error: no table/],
    ["a defect of a request", { request: () => Effect.die(new Error("a bug")) }, /p\d\.1: Error: a bug/],
    ["a request without an end", { request: () => Effect.never }, /p1\.1 waits for request \d/],
    ["a layer that fails", { layer: () => Layer.effectDiscard(Effect.fail("no key")) }, /can't start: no key/],
    ["a rule that throws", { rules: { sum: () => assert.fail("3 is not 4") } }, /breaks: sum\n.*3 is not 4/]
  ]
  for (const [name, changes, expected] of cases) {
    it.effect(name, () => Effect.map(failureOf(changes), ({ message }) => assert.match(message, expected)))
  }

  it.effect("a failure that does not repeat", () =>
    Effect.gen(function*() {
      let runs = 0
      assert.include((yield* failureOf({ rules: { later: () => runs++ > 0 } })).message, "gave another run")
    }))

  it.effect("wrong options", () =>
    Effect.gen(function*() {
      const wrong: ReadonlyArray<readonly [object, object, RegExp]> = [
        [{ layer: Layer.empty }, {}, /layer must be a function/],
        [{ rules: {} }, {}, /rules must be an object with functions/],
        [{ database: {} }, {}, /databases/],
        [{ databases: { "no name": {} } }, {}, /no name/],
        [{}, { seed: 1 }, /seeds/],
        [{}, { programs: 0 }, /programs must be a whole number from 1 on/],
        [{}, { settleMs: 86_400_000 }, /at most an hour/],
        [{}, { settleMs: "1 minute" }, /settleMs must be a whole number/],
        [{}, { keep: 3 }, /keep must be a list/],
        [{}, { kinds: ["Crash"] }, /kinds must be a list with some of Kill, /]
      ]
      for (const [changes, options, expected] of wrong) {
        const defect = yield* defectOf(Simulation.checkService({ ...plain, ...changes }, options))
        assert.match(defect, /^SettingsError/)
        assert.match(defect, expected)
      }
    }))
})
