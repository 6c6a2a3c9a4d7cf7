/**
 * Records of queues that programs of several versions share.
 */
import { assert, describe, it } from "@effect/vitest"
import type { JobHeader } from "../../../../src/features/queue/model/Job.ts"
import * as Records from "../../../../src/features/queue/model/QueueRecords.ts"

const encode = (text: string): Uint8Array => new TextEncoder().encode(text)

describe("a delayed job with the error of its last attempt", () => {
  const plain: JobHeader = { attempts: 1, payloadBytes: 5, isCustomId: true, maxAttempts: 3 }

  for (const header of [plain, { ...plain, options: { priority: 5 } }]) {
    const value = encode(Records.encodeHeader(header, 1000, "no paper"))

    it(`has its delay, its error and its options: ${JSON.stringify(header.options)}`, () => {
      assert.strictEqual(Records.decodeTimed(value).timeMs, 1000)
      assert.strictEqual(Records.readDetail(value), "no paper")
    })

    // Version 0.1.0 moves the value as it is, and reads its first four parts.
    it(`can be claimed after version 0.1.0 has let it wait: ${JSON.stringify(header.options)}`, () => {
      assert.deepStrictEqual(Records.decodeHeader(value), header)
      assert.deepStrictEqual(JSON.parse(new TextDecoder().decode(value)).slice(0, 4), [1, 5, 1, 3])
    })
  }
})

describe("a header of an earlier version", () => {
  for (const [written, maxAttempts] of [["null", Number.MAX_SAFE_INTEGER], ["2.5", 3]] as const) {
    it(`keeps its other parts if its worker has written ${written} for maxAttempts`, () => {
      const header = { attempts: 1, payloadBytes: 5, isCustomId: true, maxAttempts }
      assert.deepStrictEqual(Records.decodeTimed(encode(`[1,5,1,${written},1000]`)), { header, timeMs: 1000 })
    })
  }
})

describe("the record of a completed job", () => {
  const header: JobHeader = { attempts: 1, payloadBytes: 5, isCustomId: true, maxAttempts: 3, options: { keepMs: 9 } }
  const texts = ["12345678901234567890", String.raw`"a,\"]\\"`, `{"a": [1, {"ü": "}"}], "b": 2}`]

  it("has its header with the names that all versions know, and so has a failure", () => {
    const fields = `"attempts":1,"elementBytes":5,"isCustomId":true,"maxAttempts":3,"terms":{"keepMs":9}`
    const value = Records.encodeKept(7, encode("1"), encode("2"), header)
    assert.strictEqual(Records.textOf(value), `completed 7 [1,2,{${fields}}]`)
    assert.strictEqual(Records.encodeFailure(header, "no"), `{${fields},"error":"no"}`)
    assert.deepStrictEqual(Records.decodeFailure(encode(`{${fields},"error":"no"}`)), {
      header,
      error: "no",
      reason: "AttemptFailed"
    })
    const error = Records.encodeChildError({ queue: "q", id: "a" })
    assert.strictEqual(error, `job "a" of queue "q" below it has failed`)
    assert.strictEqual(Records.decodeFailure(encode(Records.encodeFailure(header, error))).reason, "ChildFailed")
  })

  it("has its result and its payload as they were written, also without the payload", () => {
    for (const [result, payload] of texts.flatMap((one) => texts.map((other) => [one, other] as const))) {
      const value = Records.encodeKept(7, encode(result), encode(payload), header)
      assert.deepStrictEqual(Records.decodeEnd(value), { type: "completed", at: 7, kept: { result, payload, header } })
      assert.deepInclude(Records.decodeEnd(Records.withoutPayload(value)).kept, { result, payload: "null" })
    }
  })
})
