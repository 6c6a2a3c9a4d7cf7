import { createClient } from "@libsql/client"
import assert from "node:assert/strict"
import { authToken, sample, url } from "./shared.mjs"

const db = createClient({ url, authToken, intMode: "bigint" })

const columns = "id integer primary key, email text not null unique, visits integer not null default 0"

export const migrate = async () => {
  await db.executeMultiple(`
    create table users (${columns}, name text not null);
    create table posts (id integer primary key, user_id integer not null references users on delete cascade);
  `)
  await db.batch([
    { sql: "insert into users (email, name) values (:email, :name)", args: { email: "ada", name: "Ada" } },
    "insert into posts (user_id) values (last_insert_rowid())"
  ], "write")
  await db.migrate([
    `create table new_users (${columns}, name text, joined, active, big, score real, avatar blob, settings text)`,
    "insert into new_users (id, email, name) select id, email, name from users",
    "drop table users",
    "alter table new_users rename to users"
  ])
}

export const types = async () => {
  const { active, avatar, big, joined, score, settings } = sample
  const { lastInsertRowid } = await db.execute(
    "insert into users (email, joined, active, big, score, avatar, settings) values ('types', ?, ?, ?, ?, ?, ?)",
    [joined, active, big, score, avatar, JSON.stringify(settings)]
  )
  const { columnTypes, rows: [row] } = await db.execute(
    "select joined, active, big, score, avatar, settings ->> 'theme' from users where id = ?",
    [lastInsertRowid]
  )
  assert.deepEqual(Array.from(row), [+joined, 1n, big, score, Uint8Array.from(avatar).buffer, settings.theme])
  assert.deepEqual(columnTypes, ["", "", "", "REAL", "BLOB", ""])
}

const refused = (sql, message) =>
  assert.rejects(db.batch(["insert into posts (user_id) values (1)", sql], "write"), {
    code: "SQLITE_CONSTRAINT",
    statementIndex: 1,
    message
  })

export const constraints = async () => {
  await refused("insert into users (email) values ('ada')", /UNIQUE constraint failed: users.email$/)
  await refused("insert into users (email) values (null)", /NOT NULL constraint failed: users.email$/)
  await refused("insert into posts (user_id) values (99)", /FOREIGN KEY constraint failed$/)
}

export const visit = async (pause) => {
  const tx = await db.transaction("write")
  try {
    const { rows: [{ visits }] } = await tx.execute("select visits from users where id = 1")
    await tx.execute("insert into posts (user_id) values (1)")
    await pause()
    await tx.execute({ sql: "update users set visits = ? where id = 1", args: [visits + 1n] })
    await tx.commit()
  } finally {
    tx.close()
  }
}

export const close = () => db.close()
