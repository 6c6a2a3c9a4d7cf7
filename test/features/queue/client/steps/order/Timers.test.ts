/**
 * Effect's own timers in the handler of a workflow.
 *
 * @module-tag long/features
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Lock from "../../../../../../src/features/coordination/Lock.ts"
import { KeyValueClient } from "../../../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../../../src/testing/TestCluster.ts"
import { hour, read, simulated, start, type Task } from "../workflowJob.ts"

it.effect("no timeout overtakes a stored payment", () =>
  simulated(Effect.gen(function*() {
    const { done, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
      const report = Effect.timeoutOrElse(step("report", 60_000), { duration: 10_000, orElse: () => step("cache") })
      const payments = Effect.forEach([1, 2, 3], (i) => Effect.timeoutOption(step(`pay ${i}`, 4000), 5000))
      const [, paid] = yield* Effect.all([report, payments], { concurrency: 2 })
      yield* job.sleep("settle", 5000)
      yield* step(`ship ${paid.filter(Option.isSome).length}`)
    }))
    assert.deepStrictEqual([yield* stateAfter(60_000), done.at(-1)], ["completed", "ship 3"])
  })))

it.effect.each([[5000, false], [600_000, false], [5000, true], [60_000, true]] as const)(
  "a retry goes on beside a deadline; pause and jitter: %j",
  ([ms, hasJitter]) =>
    simulated(Effect.gen(function*() {
      let tries = 0
      const { done, stateAfter } = yield* start((job, step) => {
        const ship = job.step("ship", Effect.suspend(() => ++tries < 3 ? Effect.fail("busy") : Effect.void), {
          attempts: 1
        })
        const pauses = hasJitter ? Schedule.jittered(Schedule.spaced(ms)) : Schedule.spaced(ms)
        return Effect.raceFirst(
          Effect.retry(ship, pauses),
          Effect.andThen(job.sleep("deadline", 2.6 * ms), step("refund"))
        )
      })
      assert.deepStrictEqual([yield* stateAfter(hour / 2), tries, done], ["completed", 3, []])
    }))
)

it.effect("a long timeout holds no worker, and keeps its time through later runs", () =>
  simulated(Effect.gen(function*() {
    const { done, stateAfter } = yield* start((job, step) =>
      Effect.timeoutOrElse(Effect.andThen(job.sleep("first", hour), job.waitFor("go")), {
        duration: 2 * hour,
        orElse: () => step("late")
      })
    )
    assert.deepStrictEqual(yield* Effect.forEach([2 * hour - 5000, 10_000], stateAfter), ["delayed", "completed"])
    assert.deepStrictEqual(done, ["late"])
    const { items } = yield* (yield* KeyValueClient).range({ prefix: "_titan/" })
    // Later versions must give the timer the same name.
    assert.include(items.map(({ value }) => new TextDecoder().decode(value)).join(), `["fired","ZvHs6XGWRS05",`)
  })))

it.effect("a heartbeat wakes its waiting job less and less often", () =>
  simulated(Effect.gen(function*() {
    const { runs, stateAfter } = yield* start((job) =>
      Effect.raceFirst(job.sleep("day", 24 * hour), Effect.repeat(job.progress("alive"), Schedule.spaced(3000)))
    )
    assert.deepStrictEqual(yield* Effect.forEach([23 * hour, hour + 20_000], stateAfter), ["delayed", "completed"])
    assert.isBelow(runs(), 40)
  })))

it.effect("the timers of a lock neither keep nor wake its job", () =>
  simulated(Effect.gen(function*() {
    const { runs, stateAfter } = yield* start((job) => Lock.withLock("order", () => job.sleep("wait", hour)))
    assert.deepStrictEqual([yield* stateAfter(3000), yield* stateAfter(hour), runs()], ["delayed", "completed", 2])
  })))

it.effect("a timeout that has failed an attempt begins again in the next one", () =>
  simulated(Effect.gen(function*() {
    const { done, stateAfter } = yield* start((job, step) =>
      Effect.timeout(step("pay", job.attempt === 1 ? hour : 1000), 5000)
    )
    assert.deepStrictEqual([yield* stateAfter(60_000), done], ["completed", ["pay"]])
  })))

it.effect("an outage neither times out a step nor fails a report", () =>
  simulated(Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const { done, stateAfter } = yield* start((job, step) =>
      Effect.all([
        Effect.timeout(Effect.andThen(step("pay", 2000), step("ship", 1000)), 5000),
        job.step("report", Effect.delay(job.progress(1), 2000), { attempts: 1 })
      ], { concurrency: 2 })
        .pipe(Effect.catch(() => step("refund")))
    )
    yield* Effect.all([TestClock.adjust(1000), cluster.crash("n1"), TestClock.adjust(15_000), cluster.restart("n1")])
    assert.deepStrictEqual([yield* stateAfter(60_000), done], ["completed", ["pay", "ship"]])
  })))

it.effect("a refused message reaches no `catch`", () =>
  simulated(Effect.gen(function*() {
    const { done, jobs, stateAfter } = yield* start((job, step) =>
      Effect.catch(job.waitFor("go", { schema: Schema.Int }), () => step("refund"))
    )
    yield* Effect.all([jobs.send("a", "go", "one"), stateAfter(5000), jobs.send("a", "go", 1)])
    assert.deepStrictEqual([yield* stateAfter(60_000), done], ["completed", []])
  })))

it.effect("a replay skips a pause, so that the timeout around it has not run out", () =>
  simulated(Effect.gen(function*() {
    const { done, stateAfter } = yield* start((job, step) =>
      Effect.timeoutOption(
        Effect.all([step("pay"), Effect.sleep(40_000), job.sleep("nap", 5000), step("ship")]),
        60_000
      )
    )
    assert.deepStrictEqual([yield* stateAfter(50_000), done], ["completed", ["pay", "ship"]])
  })))

it.effect("a job stops with a reason if a retry that reads the clock takes another path", () =>
  simulated(Effect.gen(function*() {
    let tries = 0
    const { done, jobs, stateAfter } = yield* start((job, step) => {
      const ship = job.step("ship", Effect.failSync(() => ++tries), { attempts: 1 })
      const pauses = Schedule.spaced(20_000).pipe(Schedule.upTo({ duration: 50_000 }))
      return Effect.all([Effect.ignore(Effect.retry(ship, pauses)), job.sleep("nap", 5000), step("refund")])
    })
    yield* stateAfter(200_000)
    assert.deepStrictEqual([tries, done], [4, []])
    assert.include(Option.getOrThrow(yield* jobs.get("a")).error, "nap")
  })))

it.effect("a replay sees the present time", () =>
  simulated(Effect.gen(function*() {
    const hours: Array<number> = []
    const { stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
      hours.push(Math.floor((yield* Clock.currentTimeMillis) / hour))
      yield* Effect.andThen(Effect.timeout(step("pay"), 5000), job.sleep("pack", hour))
    }))
    assert.deepStrictEqual([yield* stateAfter(hour + 5000), hours], ["completed", [0, 1]])
  })))

it.effect.each(["wait", "timer"])(
  "a deadline that was met stays met while a replay reads, before a %s",
  (next) =>
    simulated(Effect.gen(function*() {
      const { done, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
        const order = Effect.gen(function*() {
          const { _tag } = yield* Effect.timeoutOption(
            Effect.andThen(job.sleep("settle", 60_000), next === "wait" ? read : Effect.timeout(read, 9000)),
            120_000
          )
          yield* next === "wait" ? job.sleep("evening", 300_000) : Effect.sleep(300_000)
          yield* step(_tag)
        })
        yield* next === "wait" ? order : Effect.raceFirst(order, job.waitFor("cancel"))
      }))
      assert.deepStrictEqual([yield* stateAfter(hour / 4), done], ["completed", ["Some"]])
    }))
)

it.effect.each([[0, 30_000], [0, hour], [8000, 5000], [60_000, 5000]] as const)(
  "a request beside a wait gets its answer; delay and timeout: %j",
  ([delayMs, ms]) =>
    simulated(Effect.gen(function*() {
      const { done, stateAfter } = yield* start((job, step) => {
        const check = Effect.flatMap(Effect.delay(Effect.timeoutOption(read, ms), delayMs), ({ _tag }) => step(_tag))
        return Effect.all([job.sleep("grace", 600_000), check], { concurrency: 2 })
      })
      assert.deepStrictEqual([yield* stateAfter(100_000), done], ["delayed", ["Some"]])
    }))
)

it.effect.each(["alone", "race", "forEach"] as const)(
  "a deadline around waits frees the worker at once: %s",
  (shape) =>
    simulated(Effect.gen(function*() {
      const { stateAfter } = yield* start((job, step) => {
        const waits: Record<typeof shape, Task> = {
          alone: job.waitFor("go"),
          race: Effect.race(job.waitFor("go"), Effect.sleep(hour)),
          forEach: Effect.forEach([step("mail"), job.waitFor("a"), job.waitFor("b")], (call: Task) => call, {
            concurrency: 2
          })
        }
        return Effect.timeout(Effect.all([job.log("begun"), job.progress(1), step("pay"), waits[shape]]), 24 * hour)
      })
      assert.strictEqual(yield* stateAfter(3000), "delayed")
    }))
)

it.effect.each(["step", "handler"])(
  "a deadline that was met stays met when an operator retries a failed %s",
  (failing) =>
    simulated(Effect.gen(function*() {
      let isBroken = true
      const { done, jobs, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
        const { _tag } = yield* Effect.timeoutOption(Effect.andThen(job.sleep("settle", 60_000), read), 120_000)
        const check = isBroken ? Effect.fail("down") : Effect.void
        yield* Effect.andThen(failing === "step" ? job.step("check", check) : check, step(_tag))
      }))
      assert.strictEqual(yield* stateAfter(200_000), "failed")
      isBroken = false
      yield* jobs.retry("a")
      assert.deepStrictEqual([yield* stateAfter(20_000), done], ["completed", ["Some"]])
    }))
)

it.effect("a new patch keeps the order of the timers in parallel branches", () =>
  simulated(Effect.gen(function*() {
    let isDeployed = false
    const { done, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
      const order = Effect.gen(function*() {
        if (isDeployed && (yield* job.patched("check"))) return yield* step("check")
        yield* Effect.sleep(20)
        return yield* Effect.raceFirst(Effect.delay(step("pay"), 20), job.waitFor("cancel"))
      })
      yield* Effect.raceFirst(
        order,
        Effect.all([job.waitFor("stop"), Effect.delay(step("mail"), 20)], { concurrency: 2 })
      )
      for (const name of ["pack", "send"]) yield* job.sleep(name, 60_000)
    }))
    yield* stateAfter(10_000)
    isDeployed = true
    assert.deepStrictEqual([yield* stateAfter(150_000), done], ["completed", ["mail", "pay"]])
  })))

it.effect.each([0, 1])(
  "a passed patch decides no race between timers, behind %i stored steps",
  (steps) =>
    simulated(Effect.gen(function*() {
      let isDeployed = false
      const winners = new Set<string>()
      const { stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
        if (isDeployed) yield* job.patched("check")
        if (steps > 0) yield* step("pay")
        yield* job.sleep("old", 60_000)
        const rival = (name: string) => Effect.delay(Effect.succeed(name), 20)
        winners.add(yield* Effect.raceFirst(Effect.andThen(job.patched("check"), rival("a")), rival("b")))
        yield* job.sleep("later", 60_000)
      }))
      yield* stateAfter(10_000)
      isDeployed = true
      assert.deepStrictEqual([yield* stateAfter(150_000), winners.size], ["completed", 1])
    }))
)

it.effect("a new patch keeps the winner of timers that no stored outcome follows", () =>
  simulated(Effect.gen(function*() {
    let isDeployed = false
    const winners: Array<string> = []
    const { stateAfter } = yield* start(Effect.fnUntraced(function*(job) {
      const rival = (name: string) => Effect.delay(Effect.succeed(name), 20)
      const patch = isDeployed ? job.patched("check") : Effect.void
      winners.push(yield* Effect.raceFirst(Effect.andThen(patch, rival("a")), rival("b")))
      yield* job.sleep("later", 60_000)
    }))
    yield* stateAfter(10_000)
    isDeployed = true
    assert.deepStrictEqual([yield* stateAfter(150_000), winners], ["completed", ["a", "a"]])
  })))

it.effect.each([0, 30])(
  "a new patch restarts no pending timer, behind a request of %i ms",
  (ms) =>
    simulated(Effect.gen(function*() {
      const request = ms === 0 ? Effect.void : Effect.timeout((yield* Clock.Clock).sleep(Duration.millis(ms)), 5000)
      let isDeployed = false
      const { done, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
        const patch = (name: string) => isDeployed ? Effect.when(step(name), job.patched(name)) : Effect.void
        const ship = Effect.andThen(
          Effect.all([request, patch("before")]),
          Effect.delay(Effect.succeed("ship"), 600_000)
        )
        const winner = yield* Effect.raceFirst(ship, Effect.as(job.sleep("deadline", 900_000), "refund"))
        yield* Effect.andThen(patch("behind"), step(winner))
      }))
      yield* stateAfter(100_000)
      isDeployed = true
      assert.deepStrictEqual([yield* stateAfter(1_000_000), done], ["completed", ["behind", "ship"]])
    }))
)

it.effect("a new job takes a patch whose first question was interrupted", () =>
  simulated(Effect.gen(function*() {
    const { done, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
      yield* Effect.ignore(Effect.all([job.patched("check"), Effect.fail("invalid")], { concurrency: 2 }))
      yield* Effect.andThen(Effect.sleep(20), job.sleep("later", 60_000))
      yield* Effect.when(step("check"), job.patched("check"))
    }))
    assert.deepStrictEqual([yield* stateAfter(100_000), done], ["completed", ["check"]])
  })))

it.effect.each([[true, ["check"], 0], [false, [], 1]] as const)(
  "a patch that only a replay reaches is taken, or reported; asked at the start: %s",
  ([asksFirst, steps, warnings]) =>
    simulated(Effect.gen(function*() {
      const requests = [Effect.never]
      const lines: Array<string> = []
      const { done, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
        if (asksFirst) yield* job.patched("check")
        const check = Effect.andThen(requests.pop() ?? Effect.void, Effect.when(step("check"), job.patched("check")))
        yield* Effect.all([check, job.sleep("later", 90_000)], { concurrency: 2 })
      })).pipe(
        Effect.provide(Logger.layer([Logger.map(Logger.formatJson, (line) => lines.push(line))])),
        Effect.provideService(References.MinimumLogLevel, "Warn")
      )
      assert.deepStrictEqual([yield* stateAfter(100_000), done], ["completed", [...steps]])
      assert.lengthOf(lines.filter((line) => line.includes(`"patch":"check"`)), warnings)
    }))
)

it.effect("the rollback of a passed patch restarts no timer", () =>
  simulated(Effect.gen(function*() {
    let isDeployed = false
    const { done, stateAfter } = yield* start(Effect.fnUntraced(function*(job, step) {
      const patch = isDeployed ? job.patched("check") : Effect.void
      yield* Effect.andThen(patch, job.sleep("old", 60_000))
      const ship = Effect.andThen(patch, Effect.delay(Effect.succeed("ship"), 600_000))
      yield* step(yield* Effect.raceFirst(ship, Effect.as(job.sleep("deadline", 900_000), "refund")))
    }))
    yield* stateAfter(10_000)
    isDeployed = true
    yield* stateAfter(100_000)
    isDeployed = false
    assert.deepStrictEqual([yield* stateAfter(1_000_000), done], ["completed", ["ship"]])
  })))
