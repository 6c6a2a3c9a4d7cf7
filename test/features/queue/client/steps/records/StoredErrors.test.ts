/** The copies of errors that later runs of a job get. */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Redactable from "effect/Redactable"
import { Buffer } from "node:buffer"
import { assert, describe, it } from "vitest"
import { JobTimedOut, RetryLater } from "../../../../../../src/features/queue/client/JobErrors.ts"
import { WatchedCopy } from "../../../../../../src/features/queue/client/steps/legacy/WatchedCopy.ts"
import { store } from "../../../../../../src/features/queue/client/steps/records/StoredErrors.ts"

const copy = (cause: Cause.Cause<unknown>, ...listed: Parameters<typeof store>[1]) =>
  new WatchedCopy(JSON.parse(JSON.stringify(store(cause, listed))), listed)

class HttpError extends Error {
  readonly #retries = 3
  readonly password = "hunter2"
  readonly config = { pin: "hunter2" }
  readonly response = { status: 402, data: { code: "no_funds" }, body: "x".repeat(1 << 20) }
  get retries() {
    return this.#retries
  }
}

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
    const { cause, missed } = copy(Cause.fail(thrown))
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
    assert.isEmpty(missed)
  })

  it("has nested texts if its class is listed, but no secrets", () => {
    assert.notInclude(JSON.stringify(store(Cause.fail(new HttpError()), [HttpError])), "hunter2")
    const { cause, missed } = copy(Cause.fail(new HttpError()), HttpError)
    const error = Cause.squash(cause) as HttpError
    assert.deepStrictEqual([error instanceof HttpError, error.response.data.code, error.retries], [true, "no_funds", 3])
    assert.isEmpty(missed)
  })

  it.each(Object.entries({
    "toJSON": Object.assign(new Error("no"), { card: "hunter2", toJSON: () => ({ card: "***" }) }),
    "a nested toJSON": { user: { cards: ["hunter2"], toJSON: () => "ada" } },
    "Redactable": { user: { card: "hunter2", [Redactable.symbolRedactable]: () => ({}) } },
    "a field that is not enumerable": Object.defineProperty(new Error("no"), "card", { value: "hunter2" })
  }))("lacks a text that is hidden by %s", (_, thrown) => {
    assert.notInclude(JSON.stringify(store(Cause.fail(thrown), [])), "hunter2")
  })

  it.each(Object.entries({
    "escapes": "\u0001".repeat(8000),
    "wide characters": "語".repeat(8000),
    "gaps": Array.from({ length: 200 }, () => ({ token: 1, secret: 2 }))
  }))("has at most 16 KiB with many %s, and keeps its small fields", (_, body) => {
    const text = JSON.stringify(store(Cause.fail({ body, code: "no_funds" }), []))
    assert.isAtMost(Buffer.byteLength(text), 16 << 10)
    assert.include(text, "no_funds")
  })

  it("notices the missing parts that code looks at", () => {
    const { cause, missed } = copy(Cause.fail(new HttpError()))
    const error = Cause.squash(cause) as HttpError
    assert.deepStrictEqual([error.response.status, missed.size], [402, 0])
    assert.deepStrictEqual([error.response.data.code, error instanceof HttpError], [undefined, false])
    assert.deepStrictEqual([...missed], ["the field response.data.code", "the class HttpError"])
  })

  it("keeps its tag without its class, and stays a defect", () => {
    class Declined extends Data.TaggedError("Declined")<{ readonly code: number }> {}
    const error = Cause.squash(copy(Cause.fail(new Declined({ code: 51 }))).cause) as Declined
    assert.strictEqual(Effect.runSync(Effect.catchTag(error, "Declined", ({ code }) => Effect.succeed(code))), 51)
    assert.isTrue(Cause.hasDies(copy(Cause.die(new Error("bug"))).cause))
  })
})
