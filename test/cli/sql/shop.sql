create table child (id integer primary key, parent references parent (code) on delete cascade);
create table parent (id integer primary key autoincrement, code text, favorite references child, next references parent);
create unique index parent_code on parent (code);
create table "odd ""name""" (rowid, "a b", twice as ("a b" * 2) stored, thrice as ("a b" * 3));
create table pairs (a text, b real, primary key (a, b)) without rowid, strict;
create table backwards (id integer primary key desc, v);
create table anything (v);
create table log (at default current_timestamp, what);
create virtual table notes using fts5(title, body);
create virtual table codes using fts5(code, content='parent', content_rowid='id');
create virtual table words using fts5vocab(notes, row);
create virtual table boxes using rtree(id, low, high);
create view codes_only as select code from parent;
create trigger logged after insert on parent begin
  insert into log (what) values (case when new.id > 0 then 'a;b' end);
end;
insert into parent
  with recursive n(i) as (select 1 union all select i + 1 from n where i < 2100)
  select i, 'c' || i, 7, 2101 - i from n;
insert into parent (id) values (9000);
delete from parent where id = 9000;
delete from log where rowid > 2;
insert into child values (7, 'c2100');
insert into "odd ""name""" (_rowid_, rowid, "a b") values (40, 'x', 2);
insert into pairs values ('a', 1), ('b', 2.5);
insert into backwards (rowid, id, v) values (3, 8, 'x');
insert into anything (rowid, v) values
  (2, 1), (4, 1.0), (6, -0.0), (8, 9007199254740993), (10, -9223372036854775808), (12, 9e999), (14, 0.1 + 0.2),
  (16, ''), (18, x''), (20, x'00ff'), (22, 'a' || char(0) || 'é😀'), (24, null), (26, 1e18), (28, char(65279)),
  (30, zeroblob(400000)), (9007199254740995, '1');
insert into notes (rowid, title, body) values (5, 'tea', 'green leaves');
insert into notes (notes, rank) values ('rank', 'bm25(10.0, 1.0)');
insert into codes (codes) values ('rebuild');
insert into boxes values (3, 0.5, 2);
pragma user_version = 12;
