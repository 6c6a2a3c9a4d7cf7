import { assert, describe, it } from "@effect/vitest"
import * as KeyFormatting from "../../../src/cli/store/KeyFormatting.ts"

describe("keys for people", () => {
  it("have no control characters, which a terminal would obey", () => {
    assert.strictEqual(KeyFormatting.text("café $HOME"), "café $HOME")
    assert.strictEqual(KeyFormatting.text("a\u001b[2J"), "\"a\\u001b[2J\"")
    assert.strictEqual(KeyFormatting.key({ key: "", keyBytes: Uint8Array.of(255) }), "(base64) /w==")
  })

  it("can be copied as an argument to list the next ones", () => {
    assert.strictEqual(KeyFormatting.more("a b"), "more keys: --after \"a b\"")
    assert.strictEqual(KeyFormatting.more("it's $HOME"), "more keys: --after 'it'\\''s $HOME'")
    assert.match(KeyFormatting.more(""), /^more keys; the last one here is not text/)
  })
})
