import sqlite3 from "@libsql/sqlite3"
import knex from "knex"
import Sqlite from "knex/lib/dialects/sqlite3/index.js"
import assert from "node:assert/strict"
import { authToken, sample, sampleOf, url } from "./shared.mjs"

class Libsql extends Sqlite {
  _driver() {
    return sqlite3
  }
  // After a network error the driver's connection stays closed, so the pool must drop it.
  _query(connection, query) {
    return super._query(connection, query).catch((error) => {
      if (!error.code?.startsWith("SQLITE_")) connection.__knex__disposed = error
      throw error
    })
  }
}

const db = knex({
  client: Libsql,
  connection: { filename: `${url}?authToken=${authToken}` },
  useNullAsDefault: true
})

const migrations = {
  "1-tables": async ({ schema }) => {
    await schema.createTable("users", (table) => {
      table.increments()
      table.text("email").notNullable().unique()
      table.text("name").notNullable()
      table.integer("visits").notNullable().defaultTo(0)
      table.datetime("joined")
      table.boolean("active")
      table.bigint("big")
      table.double("score")
      table.binary("avatar")
      table.json("settings")
    }).createTable("posts", (table) => {
      table.increments()
      table.integer("user_id").notNullable().references("users.id").onDelete("cascade")
    })
  },
  "2-optional-name": ({ schema }) => schema.alterTable("users", (table) => table.setNullable("name"))
}

const migrationSource = {
  getMigrations: async () => Object.keys(migrations),
  getMigrationName: (name) => name,
  getMigration: async (name) => ({ up: migrations[name], down: async () => {} })
}

export const migrate = async () => {
  await db.migrate.up({ migrationSource })
  const [id] = await db("users").insert({ email: "ada", name: "Ada" })
  await db("posts").insert({ user_id: id })
  // In its own transaction, Knex leaves foreign keys on. SQLite would then delete the posts.
  await assert.rejects(db.migrate.latest({ migrationSource }), /dropping users would delete/)
  await db.migrate.latest({ migrationSource, disableTransactions: true })
  assert.equal(await db.migrate.currentVersion({ migrationSource }), "2-optional-name")
}

export const types = async () => {
  // The driver refuses to read larger integers.
  const given = { ...sample, big: Number.MAX_SAFE_INTEGER, settings: JSON.stringify(sample.settings) }
  await db("users").insert({ email: "types", ...given })
  const row = await db("users").whereJsonPath("settings", "$.theme", "=", sample.settings.theme).first()
  assert.deepEqual(sampleOf(row), { ...given, joined: +sample.joined, active: 1, avatar: Uint8Array.from(sample.avatar).buffer })
}

const refused = (table, row, message) => assert.rejects(db(table).insert(row), { code: "SQLITE_CONSTRAINT", message })

export const constraints = async () => {
  await refused("users", { email: "ada" }, /UNIQUE constraint failed: users.email$/)
  await refused("users", { email: null }, /NOT NULL constraint failed: users.email$/)
  await refused("posts", { user_id: 99 }, /FOREIGN KEY constraint failed$/)
}

export const visit = (pause) =>
  db.transaction(async (trx) => {
    const { visits } = await trx("users").where({ id: 1 }).first()
    await trx("posts").insert({ user_id: 1 })
    await pause()
    await trx("users").where({ id: 1 }).update({ visits: visits + 1 })
  })

export const close = () => db.destroy()
