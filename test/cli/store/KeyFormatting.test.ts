import { assert, describe, it } from "@effect/vitest"
import * as Shown from "../../../src/cli/store/KeyFormatting.ts"

describe("keys for people", () => {
  it("have no control characters, which a terminal would obey", () => {
    assert.strictEqual(Shown.text("café $HOME"), "café $HOME")
    assert.strictEqual(Shown.text("a\u001b[2J"), "\"a\\u001b[2J\"")
    assert.strictEqual(Shown.key({ key: "", keyBytes: Uint8Array.of(255) }), "(base64) /w==")
  })

  it("can be copied as an argument to list the next ones", () => {
    assert.strictEqual(Shown.more("a b"), "more keys: --after \"a b\"")
    assert.strictEqual(Shown.more("it's $HOME"), "more keys: --after 'it'\\''s $HOME'")
    assert.match(Shown.more(""), /^more keys; the last one here is not text/)
  })
})
