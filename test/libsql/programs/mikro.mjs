import * as Mikro from "@mikro-orm/libsql"
import { Migrator } from "@mikro-orm/migrations"
import assert from "node:assert/strict"
import { mock } from "node:test"
import { authToken, sample, sampleOf, url } from "./shared.mjs"

const { defineEntity, MikroORM, p } = Mikro

/** The first version of the schema requires a name. */
const open = (version) => {
  const User = defineEntity({
    name: "User",
    tableName: "users",
    properties: {
      id: p.integer().primary(),
      email: p.text().unique(),
      name: version === 1 ? p.text() : p.text().nullable(),
      visits: p.integer().default(0),
      joined: p.datetime().nullable(),
      active: p.boolean().nullable(),
      big: p.bigint().nullable(),
      score: p.double().nullable(),
      avatar: p.blob().nullable(),
      settings: p.json().nullable()
    }
  })
  const Post = defineEntity({
    name: "Post",
    tableName: "posts",
    properties: { id: p.integer().primary(), user: () => p.manyToOne(User).deleteRule("cascade") }
  })
  const orm = new MikroORM({
    dbName: url,
    password: authToken,
    entities: [User, Post],
    extensions: [Migrator],
    migrations: { path: "mikro-migrations", snapshot: false, fileName: () => `Migration${version}` }
  })
  return { orm, Post, User }
}

const { orm, Post, User } = open(2)

export const migrate = async () => {
  const first = open(1)
  await first.orm.migrator.create()
  await first.orm.migrator.up()
  const em = first.orm.em.fork()
  em.create(first.Post, { user: em.create(first.User, { email: "ada", name: "Ada" }) })
  await em.flush()
  await first.orm.close()
  const { diff } = await orm.migrator.create()
  assert.match(diff.up.join("\n"), /drop table `users`/)
  await orm.migrator.up()
  assert.equal(await orm.schema.getUpdateSchemaSQL({ wrap: false }), "")
}

export const types = async () => {
  // The driver reads integers as numbers, also from a local file.
  const given = { ...sample, big: BigInt(Number.MAX_SAFE_INTEGER) }
  await orm.em.fork().insert(User, { email: "types", ...given })
  const found = await orm.em.fork().findOneOrFail(User, { settings: { theme: sample.settings.theme } })
  assert.deepEqual(sampleOf(found), given)
}

const refused = (entity, data, type) => assert.rejects(orm.em.fork().insert(entity, data), type)

export const constraints = async () => {
  await refused(User, { email: "ada" }, Mikro.UniqueConstraintViolationException)
  await refused(User, { email: null }, Mikro.NotNullConstraintViolationException)
  await refused(Post, { user: 99 }, Mikro.ForeignKeyConstraintViolationException)
}

export const visit = (pause) =>
  orm.em.fork().transactional(async (em) => {
    const user = await em.findOneOrFail(User, 1)
    em.create(Post, { user })
    await em.flush()
    await pause()
    user.visits++
  })

/** The driver keeps a stream that has ended, until MikroORM replaces the connection after ten seconds. */
export const recover = () => mock.timers.enable({ apis: ["Date"], now: Date.now() + 10_000 })

export const close = () => orm.close()
