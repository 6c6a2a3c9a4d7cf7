import { assert, describe, it } from "@effect/vitest"
import { differences, fold, type Line } from "../../../src/ui/dashboard/keys/Differences.ts"

const signs = { same: " ", added: "+", removed: "-" }
const shown = (lines: ReadonlyArray<Line>) => lines.map(({ kind, text }) => signs[kind] + text)
const textOf = (lines: ReadonlyArray<Line>, without: Line["kind"]) =>
  lines.filter(({ kind }) => kind !== without).map(({ text }) => text).join("\n")

describe("Differences", () => {
  it("finds added, removed and changed lines", () => {
    assert.deepStrictEqual(shown(differences("a\nb\nc\nd", "a\nc\nx\nd")), [" a", "-b", " c", "+x", " d"])
    assert.deepStrictEqual(shown(differences("a", "a")), [" a"])
    assert.deepStrictEqual(shown(differences("a", "b")), ["-a", "+b"])
  })

  it("contains both texts, with as few changes as possible", () => {
    let seed = 1
    const random = (max: number) => (seed = (seed * 48271) % 2147483647) % max
    const text = () => Array.from({ length: random(12) + 1 }, () => "abc"[random(3)]).join("\n")
    const common = (a: ReadonlyArray<string>, b: ReadonlyArray<string>): number => {
      const row = Array.from({ length: b.length + 1 }, () => 0)
      for (const x of a) {
        let diagonal = 0
        for (const [j, y] of b.entries()) {
          const above = row[j + 1] ?? 0
          row[j + 1] = x === y ? diagonal + 1 : Math.max(above, row[j] ?? 0)
          diagonal = above
        }
      }
      return row.at(-1) ?? 0
    }
    for (let i = 0; i < 500; i++) {
      const before = text()
      const after = text()
      const lines = differences(before, after)
      assert.strictEqual(textOf(lines, "added"), before)
      assert.strictEqual(textOf(lines, "removed"), after)
      const same = lines.filter(({ kind }) => kind === "same").length
      assert.strictEqual(same, common(before.split("\n"), after.split("\n")))
    }
  })

  it("shows very different texts as replaced", () => {
    const [before, after] = ["a", "b"].map((name) => Array.from({ length: 3000 }, (_, i) => `${name}${i}`).join("\n"))
    const lines = differences(before ?? "", after ?? "")
    assert.strictEqual(textOf(lines, "added"), before)
    assert.strictEqual(textOf(lines, "removed"), after)
  })

  it("leaves out equal lines that are far from a change", () => {
    const text = Array.from({ length: 9 }, (_, i) => String(i))
    const parts = fold(differences(text.join("\n"), text.with(4, "x").join("\n")), 1)
    assert.deepStrictEqual(parts.map((part) => part.kind === "omitted" ? part.lines : signs[part.kind] + part.text), [
      3,
      " 3",
      "-4",
      "+x",
      " 5",
      3
    ])
  })
})
