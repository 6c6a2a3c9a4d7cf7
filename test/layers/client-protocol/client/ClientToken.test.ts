import { assert, describe, it } from "@effect/vitest"
import * as Redacted from "effect/Redacted"
import * as ClientToken from "../../../../src/layers/client-protocol/client/ClientToken.ts"

describe("the token of a client", () => {
  it("is read without the line break of a file", () => {
    for (const token of ["abc\n", Redacted.make("abc\r\n")]) {
      assert.deepStrictEqual(ClientToken.read(token), { text: "abc" })
    }
  })

  it("is refused if it has no text that can be read", () => {
    const wiped = Redacted.make("abc")
    Redacted.wipeUnsafe(wiped)
    assert.match(Reflect.get(ClientToken.read(wiped), "problem"), /pass Redacted\.value\(token\) instead$/)
    assert.deepStrictEqual(ClientToken.read(7 as never), { problem: "token must be text, or a Redacted with text" })
  })
})
