/**
 * Tests the checks of sessions: they find each violation, and find nothing in correct histories.
 */
import { assert, describe, it } from "@effect/vitest"
import type { Entry, Payload, Sequenced } from "../../../src/domain/Entry.ts"
import * as Session from "../../../src/domain/Session.ts"
import { SessionRules } from "../../../src/testing/rules/SessionRules.ts"
import { bytesOf, randomBelow } from "../../domain/Given.ts"
import { propertyOf } from "../violations.ts"

const limits = { sessionsMax: 2, timeoutMs: 1000 }

const opening = (index: number, timeMs: number): Entry => ({
  term: 1,
  index,
  payload: { _tag: "OpenSession", timeMs, ...limits }
})

const command = (index: number, timeMs: number, sequenced: Sequenced): Entry => ({
  term: 1,
  index,
  payload: { _tag: "SessionCommand", timeMs, sequenced, bytes: bytesOf("x") }
})

const numbered = (session: number, sequence: number, firstUnanswered = 1): Sequenced => ({
  session,
  sequence,
  firstUnanswered
})

/** Session 1, whose command 1 was executed as entry 2 and sent again as entry 3. */
const retried = () => {
  const rules = new SessionRules()
  const entries = [opening(1, 0), command(2, 10, numbered(1, 1)), command(3, 20, numbered(1, 1))]
  for (const entry of entries) rules.committed(entry)
  return { rules, entries }
}

const once = "a command of a session is executed once, and never after the session has expired (R4, R5)"

describe("a command of a session", () => {
  it("is executed at its first entry, and at no other", () => {
    const { entries, rules } = retried()
    assert.deepEqual(entries.map((entry) => propertyOf(() => rules.sawApply("n1", entry))), [
      "nothing",
      "nothing",
      once
    ])
    assert.deepEqual([1, 2, 3].map((index) => rules.isExecuted(index)), [false, true, false])
  })

  it("gets the answer of that entry, which is the same on every server", () => {
    const { rules } = retried()
    const answered = (text: string) => propertyOf(() => rules.answered({ session: 1, sequence: 1 }, bytesOf(text)))
    assert.strictEqual(answered("first"), "a retry gets the first answer (R4)", "no server has executed it")
    rules.sawResult("n1", 2, bytesOf("first"))
    assert.strictEqual(propertyOf(() => rules.sawResult("n2", 2, bytesOf("first"))), "nothing")
    const other = propertyOf(() => rules.sawResult("n3", 2, bytesOf("other")))
    assert.strictEqual(other, "every server gets the same result from an entry")
    assert.deepEqual([answered("first"), answered("other")], ["nothing", "a retry gets the first answer (R4)"])
  })

  it("is shown with both results if they differ, because its state machine depends on more than its arguments", () => {
    const { rules } = retried()
    rules.sawResult("n1", 2, bytesOf("0.12"))
    assert.throws(
      () => rules.sawResult("n3", 2, bytesOf("0.75")),
      /entry 2 has the result "0\.75" on n3, and "0\.12" on n1, which applied it first\..*`apply` must depend only on its arguments/
    )
    assert.throws(() => rules.sawResult("n3", 2, Uint8Array.of(0, 255)), /the result 0x00ff on n3/)
  })

  it("is shown as its schema encodes it, unless both results look the same then", () => {
    const { rules } = retried()
    const of = (bytes: Uint8Array) => bytes[0]
    const unread = () => undefined
    rules.inspection = { command: unread, state: () => unread, result: of }
    rules.sawResult("n1", 2, Uint8Array.of(37, 1))
    assert.throws(() => rules.sawResult("n3", 2, Uint8Array.of(38, 1)), /the result 38 on n3, and 37 on n1/)
    assert.throws(() => rules.sawResult("n3", 2, Uint8Array.of(37, 2)), /the result 0x2502 on n3, and 0x2501 on n1/)
  })

  it("is refused only after its session has expired, by time or by number", () => {
    const { rules } = retried()
    const expires = "the log alone decides when a session expires (R5)"
    const refused = (sequence: number) => propertyOf(() => rules.expired({ session: 1, sequence }))
    rules.committed(command(4, 1020, numbered(1, 2)))
    assert.deepEqual([rules.isExecuted(4), refused(2)], [true, expires])
    rules.committed(command(5, 2021, numbered(1, 3)))
    assert.deepEqual([rules.isExecuted(5), refused(3)], [false, "nothing"])
    for (const index of [6, 7, 8]) rules.committed(opening(index, 2021))
    rules.committed(command(9, 2021, numbered(6, 1)))
    rules.committed(command(10, 2021, numbered(7, 1)))
    assert.deepEqual([rules.isExecuted(9), rules.isExecuted(10)], [false, true])
  })

  it("is not executed again after its client has seen the answer", () => {
    const { rules } = retried()
    rules.committed(command(4, 30, numbered(1, 5, 3)))
    rules.committed(command(5, 30, numbered(1, 2)))
    assert.deepEqual([4, 5].map((index) => rules.isExecuted(index)), [true, false])
  })
})

describe("a session", () => {
  it("is named by the entry that opened it", () => {
    const { rules } = retried()
    assert.deepEqual([1, 2].map((id) => propertyOf(() => rules.opened(id))), [
      "nothing",
      "a session is named by the entry that opened it (R5)"
    ])
  })
})

describe("the session table of a snapshot", () => {
  const broken = "a snapshot has the sessions that follow from the log (R5)"

  it("belongs to the index at which the snapshot was taken", () => {
    const { rules } = retried()
    rules.sawResult("n1", 2, bytesOf("first"))
    const saved = (timeMs: number, result: string): Session.Saved => ({
      timeMs,
      timeoutMs: 1000,
      sessions: [{ id: 1, lastUsedMs: timeMs, firstKept: 1, answers: [{ sequence: 1, result: bytesOf(result) }] }]
    })
    const taken = (index: number, table: Session.Saved) => propertyOf(() => rules.sawTable("n1", index, table))
    assert.deepEqual([taken(2, saved(10, "first")), taken(3, saved(20, "first"))], ["nothing", "nothing"])
    for (const wrong of [saved(20, "first"), saved(10, "other"), Session.nothingSaved]) {
      assert.strictEqual(taken(2, wrong), broken)
    }
  })

  it("equals the core's table for 5,000 random entries", () => {
    const rules = new SessionRules()
    const sessions = new Session.Sessions()
    const below = randomBelow(3)
    const drawn = (index: number): Payload => {
      const timeMs = index * 7 + below(300)
      if (below(12) === 0) {
        return { _tag: "OpenSession", timeMs, sessionsMax: 1 + below(4), timeoutMs: 200 + below(900) }
      }
      const open = sessions.save().sessions
      const session = open[below(open.length + 1)]?.id ?? below(index)
      return {
        _tag: "SessionCommand",
        timeMs,
        sequenced: numbered(session, 1 + below(20), 1 + below(12)),
        bytes: bytesOf("x")
      }
    }
    let executed = 0
    for (let index = 1; index <= 5000; index++) {
      const payload = drawn(index)
      rules.committed({ term: 1, index, payload })
      if (payload._tag === "OpenSession") sessions.open(index, payload)
      if (payload._tag === "SessionCommand") {
        const isNew = sessions.admit(payload.sequenced, payload.timeMs, 0) === 0
        assert.strictEqual(isNew, rules.isExecuted(index), `entry ${index}`)
        if (isNew) {
          executed++
          const result = bytesOf(String(index))
          sessions.keep(payload.sequenced, result)
          rules.sawResult("n1", index, result)
        }
      }
      rules.sawTable("n1", index, sessions.save())
    }
    assert.isAbove(executed, 500)
  })
})
