/** The copies of errors that later runs of a job get. */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { assert, describe, it } from "vitest"
import { JobTimedOut, RetryLater } from "../../../../../src/layers/queue/client/JobErrors.ts"
import { restore, store } from "../../../../../src/layers/queue/client/steps/StoredErrors.ts"

const copy = (cause: Cause.Cause<unknown>) => restore(JSON.parse(JSON.stringify(store(cause))), [])

describe("a stored error", () => {
  it.each([
    "busy",
    7,
    undefined,
    { status: 404, body: { id: 1 } },
    new TypeError("fetch failed", { cause: Object.assign(new Error("reset"), { code: "ECONNRESET" }) }),
    Object.assign(new RangeError("late"), { since: new Date(5) }),
    new AggregateError([new Error("a"), "b"], "all"),
    new DOMException("too slow", "TimeoutError"),
    new RetryLater({ delay: 5 }),
    new JobTimedOut({ timeLimitMs: 5 }),
    new Cause.TimeoutError("late")
  ])("equals %s", (thrown) => {
    const { cause, isExact } = copy(Cause.fail(thrown))
    const partsOf = (value: unknown): unknown =>
      value instanceof Error
        ? [
          value.constructor,
          value.name,
          value.message,
          partsOf(value.cause),
          Reflect.get(value, "errors")?.map(partsOf)
        ]
          .concat(["_tag", "code", "since", "when", "timeLimitMs"].map((name) => Reflect.get(value, name)))
        : value
    assert.deepStrictEqual(partsOf(Cause.squash(cause)), partsOf(thrown))
    assert.isTrue(isExact)
  })

  it("hides secrets, and then is not exact", () => {
    const cause = Cause.fail(Object.assign(new Error("refused"), { password: "hunter2" }))
    assert.notInclude(JSON.stringify(store(cause)), "hunter2")
    assert.isFalse(copy(cause).isExact)
  })

  it("keeps its tag without its class, and stays a defect", () => {
    class Declined extends Data.TaggedError("Declined")<{ readonly code: number }> {}
    const error = Cause.squash(copy(Cause.fail(new Declined({ code: 51 }))).cause) as Declined
    assert.strictEqual(Effect.runSync(Effect.catchTag(error, "Declined", ({ code }) => Effect.succeed(code))), 51)
    assert.isTrue(Cause.hasDies(copy(Cause.die(new Error("bug"))).cause))
  })
})
