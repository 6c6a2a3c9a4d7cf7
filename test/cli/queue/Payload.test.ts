/** Converts payloads and results between JSON and the text of a shell. */
import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Payload from "../../../src/cli/queue/Payload.ts"

describe("the text of a payload", () => {
  it("is JSON, or else becomes a string, and comes back unchanged", () => {
    const texts = [
      ["{\"to\":\"ada@example.org\"}\n", "{\"to\":\"ada@example.org\"}"],
      ["12345678901234567890", "12345678901234567890"],
      ["https://example.org/?a=1", "\"https://example.org/?a=1\""],
      ["two words\r\n", "\"two words\""]
    ] as const
    for (const [text, json] of texts) {
      assert.deepStrictEqual(Payload.toJson(text), Result.succeed(json))
      assert.strictEqual(Payload.toText(json), text.trim())
    }
  })

  it("is stored in one line, with its digits and the spaces of its strings", () => {
    const text = "{\r\n\t\"a\": [\n    12345678901234567890,\r  \"b\\n  c\"\n  ]\n}\n"
    assert.deepStrictEqual(Payload.toJson(text), Result.succeed("{\"a\": [12345678901234567890,\"b\\n  c\"]}"))
  })

  it("is refused if it looks like JSON with a mistake", () => {
    for (const text of ["{to:ada}", "[1,2", "\"ada", "{\"a\":1,\"a\":2}"]) {
      assert.isTrue(Result.isFailure(Payload.toJson(text)), text)
    }
  })
})

describe("the output of a command", () => {
  it("is always a result", () => {
    const results = ["", "\n", "{\"sum\":6}\n", "[x] done\n"].map(Payload.resultToJson)
    assert.deepStrictEqual(results, ["null", "null", "{\"sum\":6}", "\"[x] done\""])
  })
})
