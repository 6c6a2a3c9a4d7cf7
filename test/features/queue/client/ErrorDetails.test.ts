/** The errors of jobs as data, and as text. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import { EventEmitter } from "node:events"
import { detailsOf, errorText } from "../../../../src/features/queue/client/ErrorDetails.ts"
import type { JobError } from "../../../../src/features/queue/model/AttemptErrors.ts"
import { errorDetailsBytesMax } from "../../../../src/features/queue/model/Limits.ts"

class MailError extends Schema.TaggedError<MailError>()("MailError", { code: Schema.Int, cause: Schema.Defect() }) {}
class Failure extends Data.TaggedError("Failure")<Record<string, unknown>> {}

const details = (error: unknown): JobError => detailsOf(Cause.fail(error))

const fieldsOf = (fields: object) => details(Object.assign(new Error("no"), { _tag: "No" }, fields)).fields

const throwing = (): never => {
  throw new Error("unreadable")
}

describe("the details of an error", () => {
  it("have its tag, its fields and its causes", () => {
    const refused = Object.assign(new Error("refused", { cause: "no route" }), { code: "ECONNREFUSED" })
    assert.deepStrictEqual(details(new MailError({ code: 552, cause: refused })), {
      tag: "MailError",
      message: "",
      fields: { code: 552 },
      cause: {
        tag: "Error",
        message: "refused",
        fields: { code: "ECONNREFUSED" },
        cause: { tag: "string", message: "no route", fields: {} }
      }
    })
  })

  it("describe a defect, the errors of an AggregateError, and a Cause as the cause", () => {
    const inner = { tag: "TypeError", message: "a", fields: {} }
    assert.deepStrictEqual(detailsOf(Cause.die(new TypeError("a"))), inner)
    assert.deepStrictEqual(details(new AggregateError([new TypeError("a")])).fields, { errors: [inner] })
    assert.deepStrictEqual(details(new Error("b", { cause: Cause.die(new TypeError("a")) })).cause, inner)
  })

  it("have the class of an error without a name", () => {
    class SmtpError extends Error {}
    assert.strictEqual(details(new SmtpError()).tag, "SmtpError")
  })

  it("describe values that are no errors", () => {
    const thrown = [undefined, null, 7, 7n, Symbol("s"), ["a"], Redacted.make("key"), throwing]
    assert.deepStrictEqual(thrown.map(details).map(({ message, tag }) => `${tag} ${message}`), [
      "undefined undefined",
      "object null",
      "number 7",
      "bigint 7",
      "symbol Symbol(s)",
      "object [\"a\"]",
      "object <redacted>",
      "function [function]"
    ])
    assert.deepStrictEqual(details({ _tag: "Gone", id: 1 }), { tag: "Gone", message: "", fields: { id: 1 } })
  })

  it("have values that JSON lacks", () => {
    const given = { big: 2n ** 64n, nan: NaN, at: new Date(0), map: new Map([["a", 1]]), body: Buffer.alloc(9) }
    assert.deepStrictEqual(fieldsOf(given), {
      big: "18446744073709551616",
      nan: "NaN",
      at: "1970-01-01T00:00:00.000Z",
      map: [["a", 1]],
      body: "[9 bytes]"
    })
  })

  it("end at a cycle, but repeat a shared value", () => {
    const shared = { a: 1 }
    const error = new Error("no")
    Object.assign(error, { _tag: "Error", cause: error, one: shared, two: shared, request: { error } })
    const fields = { one: shared, two: shared, request: { error: "[circular]" } }
    assert.deepStrictEqual(details(error), { tag: "Error", message: "no", fields })
  })

  it("keep the other fields if one throws", () => {
    const error = Object.defineProperty(new Failure({ good: 1 }), "bad", { enumerable: true, get: throwing })
    assert.deepStrictEqual(details(error).fields, { good: 1, bad: "[unreadable]" })
    assert.deepStrictEqual(fieldsOf({ bad: { toJSON: throwing } }), { bad: "[unreadable]" })
    const { proxy, revoke } = Proxy.revocable({}, {})
    revoke()
    assert.deepStrictEqual(fieldsOf({ proxy }), { proxy: "[unreadable]" })
  })

  it("hide Redacted values, credentials and connections", () => {
    const socket = Object.assign(new EventEmitter(), { raw: "hunter2" })
    const fields = { key: Redacted.make("hunter2"), headers: { Authorization: "hunter2", host: "a" }, socket }
    const cause = Cause.fail(new Failure({ ...fields, cause: Redacted.make("hunter2") }))
    assert.deepStrictEqual(detailsOf(cause).fields, {
      key: "<redacted>",
      headers: { Authorization: "<redacted>", host: "a" },
      socket: "[EventEmitter]"
    })
    assert.notInclude(JSON.stringify(detailsOf(cause)) + errorText(cause), "hunter2")
  })

  it("have no requests, settings or secret parts of URLs from the errors of libraries", () => {
    const error = Object.assign(new Error("no"), {
      status: 401,
      input: "postgres://app:hunter2@db:port/shop",
      url: "https://example.org/a?key=hunter2",
      command: { name: "auth", args: ["hunter2"] },
      pass: "hunter2"
    })
    assert.deepStrictEqual(details(error).fields, {
      status: 401,
      input: "postgres://<redacted>@db:port/shop",
      url: "https://example.org/a?<redacted>",
      pass: "<redacted>"
    })
    assert.deepStrictEqual(fieldsOf({ map: new Map([["Cookie", "hunter2"]]) }), { map: [["Cookie", "<redacted>"]] })
  })

  const wide = (value: unknown) => Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`k${i}`, value]))
  const endless = (): object => Object.defineProperty({}, "next", { enumerable: true, get: endless })

  it.each(Object.entries({
    text: "\0".repeat(1 << 20),
    list: Array.from({ length: 1e5 }, () => "é".repeat(100)),
    tree: wide(wide(wide(wide(wide("x"))))),
    "chain of getters": endless()
  }))("fit their limit, and keep the small fields beside a huge %s", (_, huge) => {
    const found = details(new Failure({ huge, code: 552, cause: new Error("refused") }))
    assert.isAtMost(Buffer.byteLength(JSON.stringify(found)), errorDetailsBytesMax)
    assert.include(JSON.stringify(found.fields["huge"]), "…")
    assert.deepStrictEqual([found.fields["code"], found.cause?.message], [552, "refused"])
  })
})

it("the text of an error has its fields only in place of a message", () => {
  assert.match(errorText(Cause.fail(new Failure({ reply: "$& full" }))), /^Failure: \{"reply":"\$& full"\}\n +at /)
  assert.match(errorText(Cause.fail(new Failure({ message: "full", code: 552 }))), /^Failure: full\n +at /)
})
