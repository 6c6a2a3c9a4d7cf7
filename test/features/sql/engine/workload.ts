/** Draws commands that use most features of SQLite, and fail in most ways. */
import type { Statement, Work } from "../../../../src/features/sql/model/Messages.ts"
import { timeMs } from "./work.ts"

export const schema = `
  create table people (id integer primary key autoincrement, name text unique, age int check (age < 90), born text);
  create index people_age on people (age);
  create table pets (id integer primary key, owner references people on delete cascade, kind text, weight real);
  create index pets_kind on pets (kind);
  create index pets_weight on pets (weight);
  create table tags (tag text primary key, n int, data text, size as (length(data))) without rowid;
  create table log (what);
  create virtual table notes using fts5 (body);
  create virtual table places using rtree (id, low, high);
  create view owners as select name, count(*) as pets from people join pets on owner = people.id group by name;
  create trigger named after insert on people begin
    insert into log values (new.name);
    insert into notes values (new.name || ' has come');
    select raise(rollback, 'unlucky') where new.age = 13;
    select raise(fail, 'young') where new.age = 14;
  end;`

/** These have the same results in a plain SQLite. */
const plain = [
  "insert into people (name, age) values ('p' || ?, ? * 5)",
  "insert into people (name, age) values ('q' || ?, ?) returning *",
  "insert or rollback into people (name) values ('p' || ?)",
  "insert or fail into people (name) values ('r' || ?), ('p' || ?)",
  "insert or ignore into people (name) values ('p' || ?), ('s' || ?) returning id",
  "replace into people (id, name) values (?, 'p' || ?)",
  "update people set age = age + ? where id > ? returning id, age",
  "delete from people where id = ?",
  "insert into pets (owner, kind, weight) values (?, 'k' || (? % 2), ? / 4.0) returning id",
  "insert into pets (owner, kind, weight) select id, 'k' || (id % 2), age / 4.0 from people limit ?",
  "insert into tags values ('t' || ?, 1, json_object('a', ?)) on conflict do update set n = n + 1 returning *",
  "update tags set data = json_set(data, '$.b', ?) where n > 1",
  "update tags set data = json('{' || ?)",
  "insert into log select value from json_each(json_array(?, ?))",
  "insert into log select sum(id) over (order by id) from pets order by id limit 3",
  "with recursive c (x) as (select 1 union all select x + 1 from c where x < ?) insert into log select x from c",
  "delete from log where rowid % 5 = ? % 5",
  "insert into notes values ('word' || ? || ' word' || ?)",
  "delete from notes where rowid = ?",
  "update notes set body = 'changed word' || ? where rowid = ?",
  "select rowid, highlight(notes, 0, '[', ']') from notes where notes match 'word' || ? order by rank, rowid",
  "insert into notes (notes) values ('optimize')",
  "insert into notes (notes, rank) values ('automerge', ? % 5)",
  "insert into places values (?, 1, 1 + ?)",
  "select id from places where high > ? order by id",
  "select * from owners order by name",
  "savepoint s",
  "rollback to s",
  "release s",
  "create table extra (a, b default 7)",
  "alter table extra add column c",
  "alter table extra rename to other",
  "insert into extra (a) values (?) returning *",
  "select * from extra order by rowid",
  "drop table if exists extra",
  "drop table other",
  "create index pets_owner on pets (owner)",
  "drop index pets_owner",
  "pragma user_version = 5",
  "pragma user_version"
]

/** These depend on the command, or on details that only Titan keeps equal. */
const special = [
  "insert into log values (random()), (randomblob(? + 1)), (current_timestamp), (unixepoch('subsec')) returning *",
  "update people set born = datetime('now', '-' || ? || ' days') where id % 3 = 0",
  "insert into log values (datetime('now', 'localtime'))",
  "insert into log values (changes()), (last_insert_rowid())",
  "insert into log select id from pets where kind = 'k1' and weight > 0 limit 3 returning *",
  "insert into pets (id) values (9223372036854775807), (null) returning id",
  "insert into people (id) values (9223372036854775807), (null)",
  "select * from sqlite_schema",
  "select * from sqlite_stat1",
  "select id, hex(block) from notes_data",
  "pragma table_list",
  "analyze",
  "delete from sqlite_stat1",
  "insert into sqlite_stat1 values ('pets', 'pets_kind', '9000 9000'), ('pets', 'pets_weight', '9000 1')"
]

export const drawWork = (below: (max: number) => number, isPlain: boolean): Work => {
  const texts = isPlain ? plain : [...plain, ...special, ...special]
  const statement = (): Statement => {
    // The first texts are more frequent, so that the tables grow.
    const sql = texts[below(below(3) === 0 ? 10 : texts.length)] ?? ""
    return { sql, values: sql.split("?").slice(1).map(() => below(20)), ...(below(4) === 0 && { isFirst: true }) }
  }
  const statements = Array.from({ length: below(2) === 0 ? 1 : 1 + below(4) }, statement)
  if (!isPlain) statements.push({ sql: "select changes(), last_insert_rowid()", values: [] })
  return {
    timeMs: timeMs + below(1e9),
    seed: Uint8Array.of(below(256)),
    statements,
    ...(!isPlain && below(30) === 0 && { isMigration: true })
  }
}
