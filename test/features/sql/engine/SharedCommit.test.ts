import { expect, it, onTestFinished, vi } from "vitest"
import { Connection } from "../../../../src/features/sql/engine/Connection.ts"
import { SpaceLimit } from "../../../../src/features/sql/engine/SpaceLimit.ts"
import { replies } from "../../../../src/features/sql/model/Messages.ts"
import { opened } from "./opened.ts"
import { linesOf, workOf } from "./work.ts"

const table = "create table t (n integer primary key)"
const insert = (n: number): string => `insert into t values (${n})`

const runGroup = (schema: string, writes: ReadonlyArray<ReadonlyArray<string>>, isAmple = true) => {
  const copy = opened(schema)
  const own = vi.spyOn(Connection.prototype, "own")
  vi.spyOn(SpaceLimit.prototype, "isAmple", "get").mockReturnValue(isAmple)
  onTestFinished(() => void vi.restoreAllMocks())
  const outcome = copy.run(writes.map((statements) => workOf(statements)), { groupMs: 1000 })
  return {
    outcomes: outcome._tag === "Several" ? outcome.replies.map((reply) => replies.decode(reply)._tag) : [],
    commits: own.mock.calls.filter(([sql]) => sql === "commit").length,
    rows: copy.read("select n from t"),
    changes: linesOf(copy.chunksAfter(0n)[0])
  }
}

it.each([["abort", 1], ["fail", 1], ["rollback", 2]])(
  "a failed insert or %s takes back only its write",
  (or, commits) => {
    const writes = [[insert(1)], [insert(2), `insert or ${or} into t values (3), (1)`], [insert(4)]]
    expect(runGroup(table, writes)).toEqual({
      outcomes: ["Done", "Failed", "Done"],
      commits,
      rows: [[1], [4]],
      changes: ["t insert 1", "t insert 4"]
    })
  }
)

it.each([
  ["deferrable initially deferred", "select 1"],
  ["", "pragma defer_foreign_keys = on"],
  ["", "select 1"]
])("a later write can't repair a foreign key: %s, %s", (clause, first) => {
  const writes = [[first, "insert into child values (1)"], [insert(1)]]
  expect(runGroup(`${table}; create table child (n references t ${clause})`, writes))
    .toMatchObject({ outcomes: ["Failed", "Done"], changes: ["t insert 1"] })
})

it("each write commits by itself when room is short", () => {
  expect(runGroup(table, [[insert(1)], [insert(2)]], false).commits).toBe(2)
})
