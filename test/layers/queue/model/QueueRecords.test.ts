/**
 * Records of queues that programs of several versions share.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Records from "../../../../src/layers/queue/model/QueueRecords.ts"

const encode = (text: string): Uint8Array => new TextEncoder().encode(text)

describe("a delayed job with the error of its last attempt", () => {
  const plain: Records.Ticket = { attempts: 1, elementBytes: 5, isCustomId: true, maxAttempts: 3 }

  for (const ticket of [plain, { ...plain, terms: { priority: 5 } }]) {
    const value = encode(Records.encodeTicket(ticket, 1000, "no paper"))

    it(`has its delay, its error and its options: ${JSON.stringify(ticket.terms)}`, () => {
      assert.strictEqual(Records.decodeTimed(value).timeMs, 1000)
      assert.strictEqual(Records.readDetail(value), "no paper")
    })

    // Version 0.1.0 moves the value as it is, and reads its first four parts.
    it(`can be claimed after version 0.1.0 has let it wait: ${JSON.stringify(ticket.terms)}`, () => {
      assert.deepStrictEqual(Records.decodeTicket(value), ticket)
      assert.deepStrictEqual(JSON.parse(new TextDecoder().decode(value)).slice(0, 4), [1, 5, 1, 3])
    })
  }
})

describe("a ticket of an earlier version", () => {
  for (const [written, maxAttempts] of [["null", Number.MAX_SAFE_INTEGER], ["2.5", 3]] as const) {
    it(`keeps its other parts if its worker has written ${written} for maxAttempts`, () => {
      const ticket = { attempts: 1, elementBytes: 5, isCustomId: true, maxAttempts }
      assert.deepStrictEqual(Records.decodeTimed(encode(`[1,5,1,${written},1000]`)), { ticket, timeMs: 1000 })
    })
  }
})

describe("the record of a completed job", () => {
  const ticket: Records.Ticket = { attempts: 1, elementBytes: 5, isCustomId: true, maxAttempts: 3 }
  const texts = ["12345678901234567890", String.raw`"a,\"]\\"`, `{"a": [1, {"ü": "}"}], "b": 2}`]

  it("has its result and its element as they were written, also without the element", () => {
    for (const [result, element] of texts.flatMap((one) => texts.map((other) => [one, other] as const))) {
      const value = Records.encodeKept(7, encode(result), encode(element), ticket)
      assert.deepStrictEqual(Records.decodeEnd(value), { type: "completed", at: 7, kept: { result, element, ticket } })
      assert.deepInclude(Records.decodeEnd(Records.withoutElement(value)).kept, { result, element: "null" })
    }
  })
})
