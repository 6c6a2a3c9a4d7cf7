/** Only `support/Features.ts` has the numbers of feature levels. */
import { assert, describe, it } from "@effect/vitest"
import { levelMax } from "../../src/support/Features.ts"
import { assertNone, linesWhere, read, sources } from "./tree.ts"

const level = String.raw`(?:\b(?:level|levelOf|levelFor|neededFor|\w+Level|Levels\.\w+)\b(?:\([^()]*\))?(?: \?\? 0\))?)`
const comparison = "(?:[<>]=?|[!=]==)"

const bareLevel = (digit: string): RegExp =>
  new RegExp(
    String.raw`${level} ${comparison} ${digit}\b|\b${digit} ${comparison} [\w.#]*${level}` +
      String.raw`|\b(?:const|readonly) (?:level|\w+Level) = [1-9]$|Level\([1-9]`
  )

const inFeatures = bareLevel("[0-9]")

/** Other code also handles the levels of users' machines, where 0 means that there is none. */
const elsewhere = bareLevel("[1-9]")

const hasBareLevel = (line: string, file: string): boolean =>
  (/^src\/(?:layers|features)\/(?:kv|queue|sql)\//.test(file) ? inFeatures : elsewhere).test(line)

describe("one table names the feature levels", () => {
  it.each([
    ["if (state.level >= 2) return", true],
    ["replica.level() === 0", true],
    ["levelOf(action) < 4", true],
    ["3 <= this.#state.level", true],
    ["(status.level ?? 0) > 4", true],
    ["Levels.latest(state.levels) < 3", true],
    ["export const pagesLevel = 4", true],
    ["queue.requireLevel(4, what)", true],
    ["state.level >= firstLevel.pages", false],
    ["level.length > 0", false]
  ])("%s has a bare level: %s", (line, isBare) => assert.strictEqual(hasBareLevel(line, "src/layers/kv/A.ts"), isBare))

  it("no code has the number of a level; use `firstLevel`", () => {
    // The head of a snapshot's file has its own versions.
    assertNone(linesWhere(sources, hasBareLevel).filter((line) => !line.includes("const versionWithoutLevel")))
  })

  it("the guide to upgrades lists every level", () => {
    const rows = read("docs/operations/change.md").matchAll(/^\| \[?(\d+)[\] ]/gm)
    assert.deepStrictEqual(Array.from(rows, (row) => Number(row[1])), Array.from({ length: levelMax + 1 }, (_, i) => i))
  })
})
