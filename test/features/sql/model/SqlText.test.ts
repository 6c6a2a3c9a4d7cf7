import { describe, expect, it } from "vitest"
import { firstOf, keywordOf, placeholdersOf } from "../../../../src/features/sql/model/SqlText.ts"

describe("the text of a statement", () => {
  it.each([
    ["select ?, ?", 2, []],
    ["select ?3, ?, ?1", 4, []],
    ["select 'it''s ?', \"?\", `?`, [?], x'3f' -- ?\n, /* ? */ ? /* ?", 1, []],
    ["select :a, @b, $c, :a, :größe, a$b, v ->> '$.x'", 0, [":a", "@b", "$c", ":größe"]],
    ["select ?, 'never closed ?", 1, []]
  ])("%j has its parameters", (sql, count, names) => {
    expect(placeholdersOf(sql)).toEqual({ count, names })
  })

  it("has its keyword after comments and semicolons", () => {
    expect(keywordOf("\ufeff; -- select\n/* delete */ INSERT into t")).toBe("insert")
  })

  it("ends at the first semicolon in its code, unless it is a trigger", () => {
    expect(firstOf("select 'trigger;' /* ; */; select 2")).toBe("select 'trigger;' /* ; */;")
    const trigger = "create trigger g after insert on t begin select 1; end"
    expect(firstOf(trigger)).toBe(trigger)
  })
})
