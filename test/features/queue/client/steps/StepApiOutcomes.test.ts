/** The outcomes that a handler with Effect gets from its calls. */
import { assert, beforeAll, describe, it } from "@effect/vitest"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as TestCluster from "../../../../../src/testing/TestCluster.ts"
import { inBackground } from "../../QueueProcesses.ts"
import { allowStepsInWork } from "./olderWork.ts"
import { databases, start, startWith } from "./stepCluster.ts"

const run = TestCluster.whileTimePasses

class Refused extends Data.TaggedError("Refused")<{ readonly token: string }> {}

beforeAll(allowStepsInWork)

describe.each(["work", "workflow"] as const)("a job in %s", (entry) => {
  it.effect("fails past `catchCause` if the result of a step or transaction can't be stored", () =>
    Effect.gen(function*() {
      const { jobs, note, seen, shop } = yield* startWith({ databases })
      yield* inBackground(jobs[entry]((kind, job) => {
        const book = Effect.as(note(kind), 1n)
        const call: Effect.Effect<unknown, unknown> = kind === "step"
          ? job.step("book", book)
          : job.transaction("book", shop, () => book)
        return Effect.catchCause(call, () => note("catch"))
      }))
      for (const kind of ["step", "transaction"]) {
        assert.include((yield* run(Effect.flip(jobs.run(kind, { attempts: 3 })))).message, "can't be stored")
      }
      assert.deepStrictEqual(seen, ["step", "transaction"])
    }))

  it.effect("gives a message to the open race of a loop, after `send` has replaced a refused one", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      yield* inBackground(jobs[entry](Effect.fnUntraced(function*(_, job) {
        const cancel = Effect.map(job.waitFor("cancel", { schema: Schema.Boolean }), Option.isSome)
        for (let round = 0; !(yield* Effect.raceFirst(cancel, job.sleep("pause", "1 minute"))); round++) {
          yield* job.step(`charge ${round}`, note(round))
        }
      })))
      yield* run(jobs.add("", { id: "a" }))
      yield* TestClock.adjust("130 seconds")
      for (const message of ["yes", true]) {
        assert.isTrue(yield* run(jobs.send("a", "cancel", message)))
        yield* TestClock.adjust("10 seconds")
      }
      assert.deepStrictEqual([seen, (yield* run(jobs.counts)).completed], [[0, 1], 1])
    }))
})

describe("a step of a workflow", () => {
  it.effect("retries with the attempts of its job, and then fails with its stored error", () =>
    Effect.gen(function*() {
      const { jobs, note, seen } = yield* start
      const card = Effect.andThen(note("card"), Effect.fail(new Refused({ token: "secret" })))
      yield* inBackground(
        jobs.workflow((_, job) => Effect.catchTag(job.step("card", card), "Refused", ({ token }) => note(token)))
      )
      yield* run(jobs.run("", { attempts: 3 }))
      assert.deepStrictEqual(seen, ["card", "card", "card", "<redacted>"])
    }))
})
