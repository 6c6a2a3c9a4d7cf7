/**
 * Runs the applications in `programs`, which use libraries from npm, against three real servers.
 * The steps of those programs have further assertions.
 *
 * @module-tag long/libsql
 */
import { assert, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { describeWith } from "../tools/describeWith.ts"
import type * as Tools from "../tools/Tools.ts"
import * as Programs from "./programs/Application.ts"

const { Application } = Programs

const libraries: ReadonlyArray<readonly [title: string, program: string, needs: ReadonlyArray<Tools.Name>]> = [
  ["libSQL's client", "client", ["@libsql/client"]],
  ["Drizzle", "drizzle", ["@libsql/client", "drizzle-orm", "drizzle-kit"]],
  ["Prisma", "prisma", ["prisma", "@prisma/client", "@prisma/adapter-libsql"]],
  ["Knex", "knex", ["knex", "@libsql/sqlite3"]],
  ["MikroORM", "mikro", ["@mikro-orm/libsql", "@mikro-orm/migrations"]]
]

const options = { timeout: "2 minutes", excludeTestServices: true } as const

/** Each visit adds a post to the first one. Returns the number of visits. */
const visits = Effect.gen(function*() {
  const { shop } = yield* Application
  const row = yield* shop.get("select visits, (select count(*) from posts) as posts from users where id = 1")
  const count = Number(row?.["visits"])
  assert.strictEqual(row?.["posts"], count + 1)
  return count
})

for (const [title, program, needs] of libraries) {
  describeWith(needs, title, () => {
    layer(Programs.layer(program, "migrate"), options)((it) => {
      it.effect("rebuilds a table in a migration, and keeps the rows that refer to it", () =>
        Effect.gen(function*() {
          const { shop } = yield* Application
          const name = yield* shop.get(`select "notnull" from pragma_table_info('users') where name = 'name'`)
          assert.deepStrictEqual(name, { notnull: 0 })
          const first = yield* shop.get("select name from posts join users on users.id = user_id where posts.id = 1")
          assert.deepStrictEqual(first, { name: "Ada" })
          const key = yield* shop.get(`select "table", on_delete from pragma_foreign_key_list('posts')`)
          assert.deepStrictEqual(key, { table: "users", on_delete: "CASCADE" })
        }))

      it.effect("reads the dates, booleans, large integers, blobs and JSON that it has written", () =>
        Effect.gen(function*() {
          const { follower, run } = yield* Application
          yield* run("types", yield* follower)
        }))

      it.effect("reports violated constraints, and changes nothing", () =>
        Effect.gen(function*() {
          const { follower, run } = yield* Application
          const before = yield* visits
          yield* run("constraints", yield* follower)
          assert.strictEqual(yield* visits, before)
        }))

      it.effect("loses no update of ten concurrent transactions at each server", () =>
        Effect.gen(function*() {
          const { cluster, run } = yield* Application
          const before = yield* visits
          yield* Effect.forEach(cluster.nodes, (node) => run("visits", node), { concurrency: "unbounded" })
          assert.strictEqual(yield* visits, before + 30)
        }))

      it.effect("continues a transaction at a follower when the leader is killed", () =>
        Effect.gen(function*() {
          const { cluster, follower, restart, start } = yield* Application
          const before = yield* visits
          const step = yield* start("failover", yield* follower)
          yield* step.paused
          const leader = yield* cluster.leader
          yield* Effect.andThen(leader.stop("SIGKILL"), step.resume)
          const outcome = yield* step.paused
          yield* Effect.andThen(restart(leader), step.resume)
          yield* step.succeeded
          assert.deepStrictEqual([outcome, yield* visits], [`"committed"`, before + 2])
        }))

      for (const isBack of [false, true]) {
        it.effect(`fails a whole transaction whose server is ${isBack ? "restarted" : "down"}, and works afterwards`, () =>
          Effect.gen(function*() {
            const { cluster, restart, start } = yield* Application
            const before = yield* visits
            const leader = yield* cluster.leader
            const step = yield* start("failover", leader)
            yield* Effect.andThen(step.paused, leader.stop("SIGKILL"))
            if (isBack) yield* restart(leader)
            const outcome = yield* Effect.andThen(step.resume, step.paused)
            if (!isBack) yield* restart(leader)
            assert.match(outcome, isBack ? /the stream has ended/ : /ECONNREFUSED|Connection refused/)
            assert.strictEqual(yield* visits, before)
            yield* Effect.andThen(step.resume, step.succeeded)
            assert.strictEqual(yield* visits, before + 1)
          }))
      }
    })
  })
}

describeWith(["@libsql/client", "drizzle-orm", "drizzle-kit"], "drizzle-kit", () => {
  layer(Programs.layer("drizzle", "push"), options)((it) => {
    it.effect("pushes and pulls a schema, and a push that fails changes nothing", () =>
      Effect.gen(function*() {
        const { shop } = yield* Application
        const names = yield* shop.all("select name from sqlite_schema order by name")
        assert.deepStrictEqual(names.map(({ name }) => name), ["posts", "users", "users_email_unique"])
        assert.strictEqual(yield* visits, 0)
      }))
  })
})
