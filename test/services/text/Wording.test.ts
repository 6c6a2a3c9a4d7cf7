import { assert, it } from "@effect/vitest"
import { byteSize, counted, duration, listed, shellWord, wholeDuration } from "../../../src/services/text/Wording.ts"

const assertTexts = (format: (value: number) => string, expected: ReadonlyArray<readonly [number, string]>) =>
  assert.deepStrictEqual(expected.map(([value]) => [value, format(value)]), expected.map((pair) => [...pair]))

it("a list has `and` or `or` before its last name", () => {
  const lists = [[], ["a"], ["a", "b"], ["a", "b", "c"]]
  assert.deepStrictEqual(lists.map((names) => listed(names)), ["", "a", "a and b", "a, b and c"])
  assert.strictEqual(listed(["a", "b", "c"], "or"), "a, b or c")
})

it("a count is singular only for 1", () => {
  assertTexts((count) => counted(count, "key"), [[0, "0 keys"], [1, "1 key"], [2000, "2,000 keys"]])
  assertTexts((count) => counted(count, "child", "children"), [[1, "1 child"], [2, "2 children"]])
})

it("a duration has the largest unit that fits twice, and at most one decimal", () => {
  assertTexts(duration, [
    [0, "0 ms"],
    [500.4, "500 ms"],
    [1430, "1.4 s"],
    [90_000, "90 s"],
    [120_000, "2 min"],
    [150_000, "2.5 min"],
    [3_600_000, "60 min"],
    [7_200_000, "2 h"],
    [86_400_000, "24 h"],
    [604_800_000, "7 days"]
  ])
})

it("a whole duration is rounded down, and never negative", () => {
  assertTexts(wholeDuration, [[-5, "0 s"], [999, "0 s"], [119_999, "119 s"], [179_999, "2 min"], [2e8, "2 days"]])
})

it("a size has the largest unit that fits", () => {
  assertTexts(byteSize, [
    [0, "0 bytes"],
    [1, "1 byte"],
    [1023, "1023 bytes"],
    [1024, "1 KiB"],
    [1536, "1.5 KiB"],
    [486.4 * 2 ** 20, "486.4 MiB"],
    [2 ** 31, "2 GiB"],
    [2 ** 41, "2048 GiB"]
  ])
})

it("a word for a shell has quotes if the shell would split or change it", () => {
  assert.deepStrictEqual(["/var/lib/titan", "my queue", "$HOME", "it's", ""].map(shellWord), [
    "/var/lib/titan",
    "'my queue'",
    "'$HOME'",
    "'it'\\''s'",
    "''"
  ])
})
