import { describe, expect, it } from "vitest"
import { keyOf } from "../../../../src/features/sql/model/Changes.ts"
import type { Copy } from "./copy.ts"
import { opened } from "./opened.ts"

/** Returns the length of the changes that the last command has recorded. */
const recordedBytes = (copy: Copy): number => {
  const [chunks] = copy.chunksAfter(keyOf(copy.after - 1))
  return chunks.flatMap(({ sections }) => sections).flatMap(({ runs }) => runs).reduce(
    (sum, { rows }) => sum + rows.length,
    0
  )
}

describe("a running server has the results of a restarted one", () => {
  it.each(["rename to other", "rename column id to key"])("after a parent table's %s", (change) => {
    const copy = opened("create table parent (id integer primary key); create table kid (a references parent (id), b)")
    expect(copy.write(`alter table parent ${change}`)).toEqual([])
    copy.write("insert into kid values (null, null)")
    expect(recordedBytes(copy)).toBe(3)
    expect(copy.write("alter table kid drop column b")).toEqual([])
  })

  it("after a replace in another table", () => {
    const copy = opened(`create table t (a unique); create table u (a unique);
      create trigger broken after delete on t begin insert into missing values (1); end`)
    copy.takeBack("replace into u values (1)")
    expect(copy.write("replace into t values (1)")).toEqual([])
  })

  it("after an option of fts5 was taken back", () => {
    const copy = opened(`create virtual table notes using fts5 (a, b);
      insert into notes values ('x', 'y'), ('y', 'x'), ('z', 'z'), ('z', 'z'), ('z', 'z')`)
    copy.takeBack("insert into notes (notes, rank) values ('rank', 'bm25(1, 100)')")
    expect(copy.write("select rowid from notes('x') order by rank, rowid")).toEqual([[1], [2]])
    copy.write("insert into notes (notes, rank) values ('secure-delete', 1)", "select nothing")
    expect(copy.write("delete from notes where rowid = 1")).toEqual([])
    expect(copy.read("select * from notes_config")).toEqual([["version", 4]])
  })

  it("because writes can't list the recorder's triggers", () => {
    const copy = opened("create table t (a)")
    for (const table of ["sqlite_temp_master", "temp.sqlite_schema"]) {
      expect(copy.write(`insert into t select name from ${table}`)).toMatch(/^Refused: sqlite_temp_schema can differ/)
    }
    expect(copy.read("select name from sqlite_temp_master")).toEqual([])
  })

  it("because no table becomes part of a virtual one", () => {
    const copy = opened("create table notes_content (body)")
    const create = (name: string): string => `create virtual table ${name} using fts5 (body, content = notes_content)`
    expect(copy.write(create("notes"))).toMatch(/^Refused: notes_content would become a read-only part/)
    expect(copy.write(create("search"))).toEqual([])
    expect(copy.write("alter table search rename to notes")).toMatch(/^Refused: notes_content would become/)
    expect(copy.write("insert into notes_content values (null)")).toEqual([])
    expect(recordedBytes(copy)).toBe(2)
  })
})
