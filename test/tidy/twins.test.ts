/** Keeps second copies of the functions for text, and a second list of bugs, out of the tree. */
import { describe, it } from "@effect/vitest"
import { assertNone, code, importsWithin, linesWhere, sources } from "./tree.ts"

const wording = "src/services/text/Wording.ts"

/** Returns the lines that match outside of `Wording.ts` and of the `allowed` files. */
const copies = (pattern: RegExp, ...allowed: ReadonlyArray<string>) =>
  linesWhere(sources.filter((file) => file !== wording && !allowed.includes(file)), (line) => pattern.test(line))

describe("`Wording.ts` alone", () => {
  it("writes \"a, b and c\"", () => {
    // The core imports nothing from outside of its folder.
    assertNone(copies(/\.slice\(0, -1\)\.join\(", "\)|\bIntl\.ListFormat\b/, "src/support/KnownOptions.ts"))
  })

  it("writes durations in minutes and hours", () => {
    // Pictures of simulated runs need fractions of a millisecond.
    assertNone(copies(/\$\{[^}]+\} (?:min|h)\b/, "src/ui/picture/model/Words.ts"))
  })

  it("chooses the unit of a size", () => {
    assertNone(copies(/"[KMG]iB"/))
  })
})

it("state machines don't import `Wording.ts`, because their results must be the same in all releases", () => {
  const machines =
    /^src\/(?:features\/queue\/(?:model|server)|layers\/kv\/(?:leases|machine|model|store|v1|v2|watches)|services\/(?:machine|named-machines))\//
  const graph = importsWithin(sources.filter((file) => machines.test(file)))
  assertNone([...graph].filter(([, targets]) => targets.includes(wording)).map(([file]) => file))
})

it("only the canaries plant bugs in the source text", () => {
  const others = code.filter((file) => file.startsWith("test/") && !file.startsWith("test/canaries/"))
  assertNone(linesWhere(others, (line) => /^\s+file: "src\//.test(line)))
})
