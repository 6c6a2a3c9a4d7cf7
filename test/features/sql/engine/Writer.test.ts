import { expect, it, onTestFinished, vi } from "vitest"
import { Transaction } from "../../../../src/features/sql/engine/Transaction.ts"
import { opened } from "./opened.ts"
import { workOf } from "./work.ts"

it("a group begins no further write after its time", () => {
  const copy = opened("create table t (n)", { isTimed: true })
  const group = [1, 2, 3].map((n) => workOf([`insert into t values (${n})`]))
  const commit = vi.spyOn(Transaction.prototype, "commit")
  onTestFinished(() => void vi.restoreAllMocks())
  // Each commit takes 60 ms.
  vi.spyOn(performance, "now").mockImplementation(() => 60 * commit.mock.calls.length)
  expect(copy.run(group, { groupMs: 100 })).toMatchObject({ _tag: "Several", replies: { length: 2 } })
  expect(copy.read("select n from t")).toEqual([[1], [2]])
})
