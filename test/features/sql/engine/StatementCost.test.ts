import { describe, expect, it } from "vitest"
import { opened } from "./opened.ts"

const schema = `
  create table people (id integer primary key autoincrement, email text unique, name, at default current_timestamp);
  create table orders (id integer primary key, person references people, item, n check (n > 0));
  create table lines (id integer primary key, parent integer references orders on delete cascade);
  create index lines_parent on lines (parent);
  create table pairs (k text primary key, v, at default (datetime('now')));
  insert into people (id) values (1)`

const list = (length: number, item: (i: number) => string): string => Array.from({ length }, (_, i) => item(i)).join()

const isBrief = (sql: string): unknown => {
  const copy = opened(schema)
  expect(copy.read(sql)).toBeInstanceOf(Array)
  return copy.ask(sql).isBrief
}

describe("the cost of a statement", () => {
  it.each([
    "select * from people where email = 'a'",
    "select v ->> 'a' from pairs where k = 'a'",
    "select * from orders join people on people.id = person where orders.id = 1",
    "select * from people where id in (1, 2, 3)"
  ])("is brief for %s", (sql) => {
    expect(isBrief(sql)).toBe(true)
  })

  it.each([
    "select count(*) from people",
    "select sum(id) from lines where parent = 1",
    "select * from json_each('[]')",
    "select * from (with recursive c (x) as (select 1 union all select x + 1 from c where x < 3) select x from c)",
    "select * from (values (1), (2)) a, (values (1), (2)) b",
    "select 1 from people a, people b where a.id in (1, 2, 3) and b.id in (1, 2, 3)",
    "select instr(v, k) from pairs where k = 'a'",
    "select v like k from pairs where k = 'a'",
    "select trim(v, k) from pairs where k = 'a'",
    "select json_patch(v, v) from pairs where k = 'a'",
    "select hex(name) from people where id in (1, 2, 3)",
    `select ${list(20, () => "hex(v)")} from pairs where k = 'a'`,
    `select ${list(200, () => "v")} from pairs where k = 'a'`
  ])("is not brief for %s", (sql) => {
    expect(isBrief(sql)).toBe(false)
  })
})
