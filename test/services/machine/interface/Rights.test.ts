/** The spelling of rights. */
import { assert, describe, it } from "@effect/vitest"
import * as Rights from "../../../../src/services/machine/interface/Rights.ts"

describe("a right", () => {
  it.each(
    [
      ["shop/", "write", "prefix", "shop/", true],
      ["read:config/", "read", "prefix", "config/", true],
      ["shop/a:b", "write", "prefix", "shop/a:b", true],
      ["prefix:read:x", "write", "prefix", "read:x", true],
      ["queue:emails", "write", "queue", "emails", false],
      ["read:lock:shop:*", "read", "lock", "shop:", true],
      ["database:*", "write", "database", "", true],
      ["cron:night%20run%2A", "write", "cron", "night run*", false],
      ["read:*", "read", "everything", "", true]
    ] as const
  )("%s has its role and part", (text, role, kind, name, isPrefix) => {
    assert.deepStrictEqual(Rights.parse(text, "write"), { role, kind, name, isPrefix })
  })

  it.each([
    ["", "is empty"],
    ["queue:", "is empty"],
    ["queues:emails", "the word before the colon"],
    ["shop/*", "needs no *"],
    ["queue:a*b", "only at the end"],
    ["100%", "write %25"],
    ["admin:shop/", "the token's role is write"],
    ["a".repeat(257), "at most 256 bytes"]
  ])("%s is refused with advice", (text, advice) => {
    const parsed = Rights.parse(text, "write")
    assert.include("problem" in parsed ? parsed.problem : "", advice)
  })

  it("with any name is one word, which reads as the same right", () => {
    const pieces = ["a", " ", "\n", "\u00a0", "\ufeff", "%", "*", ":", "/", "#", "read:", "queue:", "é", "😀"]
    for (const kind of ["prefix", "queue"] as const) {
      for (const name of pieces.flatMap((first) => pieces.map((second) => first + second))) {
        const right = { role: "read", kind, name, isPrefix: kind === "prefix" || name.length % 2 === 0 } as const
        assert.notMatch(Rights.format(right), /\s/)
        assert.deepStrictEqual(Rights.parse(Rights.format(right), "write"), right)
      }
    }
  })
})
