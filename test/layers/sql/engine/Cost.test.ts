import { describe, expect, it } from "vitest"
import { opened } from "./opened.ts"

const schema = `
  create table people (id integer primary key autoincrement, email text unique, name, at default current_timestamp);
  create table orders (id integer primary key, person references people, item, n check (n > 0));
  create table lines (id integer primary key, parent integer references orders on delete cascade);
  create index lines_parent on lines (parent);
  create table pairs (k text primary key, v, at default (datetime('now')));
  create table audited (id integer primary key, v);
  create trigger audit after update on audited begin insert into pairs (k) values (new.v); end;
  create table scanning (a);
  create trigger scan after insert on scanning begin update pairs set v = 1; end;
  create table chain (id integer primary key, previous unique references chain on delete cascade);
  create virtual table words using fts5 (body);
  create table fan (a);
  ${
  Array.from({ length: 6 }, (_, i) =>
    `create trigger f${i} after delete on fan begin delete from fan where rowid = 1; end;`).join("")
}
  insert into people (id) values (1)`

const list = (length: number, item: (i: number) => string): string => Array.from({ length }, (_, i) => item(i)).join()

const isBrief = (sql: string): unknown => {
  const copy = opened(schema)
  if (sql.startsWith("select")) {
    expect(copy.read(sql)).toBeInstanceOf(Array)
    return copy.ask(sql).isBrief
  }
  const outcome = copy.rehearse(sql)
  return outcome._tag === "Rehearsed" ? outcome.isBrief : outcome
}

describe("the cost of a statement", () => {
  it.each([
    "insert into people (email) values ('a')",
    "insert into people (email) values (lower(trim('a'))) returning *",
    "insert into people (email) values ('a'), ('b') returning id",
    "insert into orders (person, n) values (1, 1) returning id",
    `insert into pairs (k) values ${list(500, (i) => `(${i})`)}`,
    "insert into pairs (k, v) values ('a', 1) on conflict (k) do update set v = v + excluded.v returning v",
    "insert into people (email) values ('a') on conflict (email) do update set name = 'b'",
    "replace into pairs (k, v) values ('a', json_object('a', 1))",
    "update people set name = 'x' where email = 'a'",
    "update orders set n = n - 1 where id = 1 and n > 1 returning n",
    "update audited set v = 1 where id = 1",
    "delete from pairs where k = 'a' returning v",
    "delete from lines where id in (1, 2, 3)",
    "select * from people where email = 'a'",
    "select v ->> 'a' from pairs where k = 'a'",
    "select * from orders join people on people.id = person where orders.id = 1",
    "select * from people where id in (1, 2, 3)"
  ])("is brief for %s", (sql) => {
    expect(isBrief(sql)).toBe(true)
  })

  it.each([
    "update people set name = 'x'",
    "delete from pairs",
    "delete from orders where id = 1",
    "delete from chain where id = 1",
    "delete from fan where rowid = 1",
    "insert into scanning values (1)",
    "insert into pairs (k) select email from people",
    "insert into words (words) values ('rebuild')",
    "update pairs set v = replace(v, 'a', 'b') where k = 'a'",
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

  it("ties a recursive write to the revision of its rehearsal", () => {
    const copy = opened(schema)
    const sql = "with c (x) as (select 1 union select x from c) insert into pairs (k) select x from c"
    expect(copy.rehearse(sql)).toMatchObject({ isBrief: false, proof: { revision: 1 } })
  })
})
