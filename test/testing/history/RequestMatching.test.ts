import { assert, it } from "@effect/vitest"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import * as TimeEntries from "../../../src/services/machine/encoding/TimeEntries.ts"
import { RequestMatching } from "../../../src/testing/history/RequestMatching.ts"

const command = Uint8Array.of(5)
const success = Reply.success(Uint8Array.of(9))

/** Sends the same command with each outcome, as the requests 1, 2 and so on. */
const sending = (...outcomes: ReadonlyArray<"Unknown" | "NotApplied">): RequestMatching => {
  const matching = new RequestMatching()
  for (const [i, _tag] of outcomes.entries()) {
    matching.sent(i + 1, command)
    matching.ended(i + 1, { _tag })
  }
  return matching
}

const idsAfter = (matching: RequestMatching, ...replies: ReadonlyArray<Uint8Array>): ReadonlyArray<number> => {
  for (const [index, reply] of replies.entries()) matching.applied({ index, term: 1, command }, reply)
  return matching.log().map(({ id }) => id)
}

it("an answered request gets the entry that its reply names, although an equal command is open", () => {
  const matching = sending("Unknown")
  const receive = matching.sent(2, command)
  assert.deepStrictEqual(receive(matching.applied({ index: 0, term: 1, command }, success)), success)
  assert.deepStrictEqual(idsAfter(matching, success, success), [2, 1])
})

it("an entry that matches no open request is attributed to a refused request, or counts as a repetition", () => {
  assert.deepStrictEqual(idsAfter(sending("NotApplied", "Unknown"), success, success), [2, 1])
  assert.deepStrictEqual(idsAfter(sending("Unknown"), success, success), [1, 1])
  assert.deepStrictEqual(idsAfter(sending(), success), [0])
})

it("a command that has failed leaves the open request to a later entry", () => {
  assert.deepStrictEqual(idsAfter(sending("Unknown", "NotApplied"), Reply.failure("sold out"), success), [2, 1])
})

it("Titan's own entries keep their replies, and need no request", () => {
  const matching = sending()
  for (const [index, own] of [TimeEntries.encode(7), new TextEncoder().encode("\0titan other")].entries()) {
    assert.strictEqual(matching.applied({ index, term: 1, command: own }, success), success)
  }
  assert.deepStrictEqual(matching.log().map(({ timeMs }) => timeMs), [7])
})
