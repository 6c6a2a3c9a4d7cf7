/** The databases of a server, from options, variables and flags. */
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { existsSync } from "node:fs"
import { join, resolve } from "node:path"
import * as Database from "../../../src/features/sql/Database.ts"
import * as EnvironmentSettings from "../../../src/server/EnvironmentSettings.ts"
import type { Given } from "../../../src/server/Options.ts"
import * as Server from "../../../src/server/Server.ts"
import { runtimeProblem, withAbsolutePath } from "../../../src/server/settings/DatabaseSettings.ts"
import * as Startup from "../../../src/server/start/Startup.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import { directory, runHere } from "../../cli/titan.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const Total = StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (sum, n) => sum + n })

const oneServer = Effect.gen(function*() {
  const port = yield* freePorts(1)
  const root = yield* directory
  return { id: "n1", peers: { n1: `http://127.0.0.1:${port}` }, directory: join(root, "n1") }
})

const databasesOf = (options: Given, env: Record<string, string>) =>
  EnvironmentSettings.read({ id: "n1", peers: { n1: "http://127.0.0.1:7101" }, ...options }).pipe(
    Effect.flatMap(({ description }) => Startup.check(description)),
    Effect.map(({ databases }) => Object.fromEntries(databases.map(({ name, ...others }) => [name, others]))),
    Effect.provide(ConfigProvider.layer(ConfigProvider.fromEnv({ env })))
  )

describe("the databases of a server", () => {
  it.effect("take their size with a unit", () =>
    Effect.gen(function*() {
      const databases = { shop: { bytesMax: "1GiB" }, logs: {} }
      const sizes = (options: Given, text: string) =>
        Effect.map(
          databasesOf({ databases, ...options }, { TITAN_DATABASE_BYTES_MAX: text }),
          (all) => Object.values(all).map(({ bytesMax }) => bytesMax)
        )
      assert.deepStrictEqual(yield* sizes({ settings: { snapshotBytes: "8MB" } }, "5MB"), [2 ** 30, 5e6])
      assert.deepStrictEqual(yield* sizes({ databaseBytesMax: "7MB" }, "5000"), [2 ** 30, 7e6])
      assert.include((yield* Effect.flip(sizes({}, "5M"))).message, "such as 64MiB")
    }))

  it.effect("come from variables, unless the program has its own", () =>
    Effect.gen(function*() {
      const env = { TITAN_DATABASES: "shop, logs", TITAN_STATEMENT_MS_MAX: "700", TITAN_RECORD_CHANGES: "false" }
      const limits = {
        migrations: [],
        bytesMax: 10 * 2 ** 30,
        statementMsMax: 700,
        transactionIdleMs: 30_000,
        statementBytesMax: 32 << 20,
        recordsChanges: false
      }
      assert.deepStrictEqual(yield* databasesOf({}, env), { shop: limits, logs: limits })
      assert.deepStrictEqual(yield* databasesOf({ databases: {} }, env), {})
      const databases = { a: {}, b: { bytesMax: 5, statementMsMax: 6, recordsChanges: true } }
      assert.deepStrictEqual(yield* databasesOf({ databases, databaseBytesMax: 9 }, env), {
        a: { ...limits, bytesMax: 9 },
        b: { ...limits, bytesMax: 5, statementMsMax: 6, recordsChanges: true }
      })
    }))

  it.live("are checked before the server creates anything", () =>
    Effect.gen(function*() {
      const options = yield* oneServer
      const mistakes: ReadonlyArray<readonly [object, RegExp]> = [
        [{ database: { shop: {} } }, /^database: the option is called databases/],
        [{ databases: null }, /^databases must be an object/],
        [{ databases: new Map([["shop", {}]]) }, /^databases must be an object/],
        [{ databases: { "../Shop": {} } }, /^databases: "..\/Shop" is no name of a database/],
        [{ databases: { shop: "migrations" } }, /^databases.shop: expected an object, such as/],
        [{ databases: { shop: { migration: "m" } } }, /^the database shop has no option "migration"/],
        [{ databases: { shop: { migrations: ["a"] } } }, /^databases.shop.migrations: expected the path/],
        [{ databases: { shop: { migrations: { a: 1 } } } }, /^databases.shop.migrations.a: expected SQL/],
        [{ databases: { shop: { migrations: "missing" } } }, /^databases.shop.migrations: \/.*missing is no directory/],
        [{ databases: { shop: { bytesMax: "1G" } } }, /^databases.shop.bytesMax: expected a whole number/],
        [{ databases: { shop: { statementMsMax: Infinity } } }, /^databases.shop.statementMsMax: expected/],
        [{ databases: { shop: { functions: [Math.abs] } } }, /^databases.shop.functions: expected an object/],
        [{ databases: { shop: { functions: { "a b": Math.abs } } } }, /"a b" is no name of a function/],
        [{ databases: { shop: { functions: { a: { run: Math.abs } } } } }, /^databases.shop.functions.a: expected/],
        [{ databases: { shop: { extensions: "vec0" } } }, /^databases.shop.extensions: expected a list/],
        [{ databases: { shop: { extensions: ["vec0"] } } }, /^databases.shop.extensions: cannot load .* \/.*vec0 /],
        [{ databases: { shop: {} }, stateMachine: Total.layer }, /^databases: not possible with stateMachine/],
        [{ databases: { shop: {} }, machines: { "sql.shop": Total } }, /needs the name sql.shop, which machines has/]
      ]
      for (const [given, message] of mistakes) {
        const error = yield* Effect.flip(Layer.build(Server.layer({ ...options, ...given })))
        assert.strictEqual(error._tag, "SettingsError")
        assert.match(error.message, message)
      }
      assert.isFalse(existsSync(options.directory))
    }))

  it.live("are checked by titan serve and titan dev", () =>
    Effect.gen(function*() {
      const mistakes = [
        [["--database", "migrations/"], /expected NAME or NAME=DIR/],
        [["--database", "Shop"], /--database Shop: "Shop" is no name of a database/],
        [["--database", "shop="], /--database shop=: expected NAME or NAME=DIR/],
        [["--database", "shop", "--database", "shop"], /shop is given twice/],
        [["--database", "shop=missing"], /--database shop: \/.*missing is no directory/],
        [["--database", "shop", "--database-extension", "package.json"], /--database-extension: cannot load the/],
        [["--statement-ms-max", "0"], /--statement-ms-max 0: expected 1 to/]
      ] as const
      for (const command of [["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:7101"], ["dev"]]) {
        for (const [flags, message] of mistakes) {
          const { code, stderr } = yield* runHere([...command, "--data-dir", yield* directory, ...flags])
          assert.strictEqual(code, 2, stderr)
          assert.match(stderr, message)
        }
      }
    }))

  it("have absolute directories in the commands of titan dev", () => {
    assert.deepStrictEqual(["a", "a=b=c"].map(withAbsolutePath), ["a", `a=${resolve("b=c")}`])
  })

  it("need a Node whose SQLite computes what the other servers do", () => {
    const sqlite = "3.53.0"
    for (const node of ["26.1.0", "27.0.0"]) assert.isUndefined(runtimeProblem({ node, sqlite }))
    for (const node of ["24.21.0", "25.9.0", "26.0.0"]) {
      assert.include(runtimeProblem({ node, sqlite }), `this is Node ${node}`)
    }
    assert.include(runtimeProblem({ node: "26.1.0", sqlite: "3.46.1" }), "lacks SQLite 3.53")
    assert.include(runtimeProblem({ node: "26.1.0", bun: "1.3.0" }), "this is Bun 1.3.0")
    assert.include(runtimeProblem({ node: "26.1.0", deno: "2.5.0" }), "this is Deno 2.5.0")
  })

  it.live("are called databases when one is missing", () =>
    Effect.gen(function*() {
      const options = yield* oneServer
      const using = Effect.gen(function*() {
        yield* (yield* Database.named("shop")).run("create table a (b)")
        assert.deepEqual(yield* (yield* Database.named("shop")).get("select twice(4) as n"), { n: 8 })
        const other = yield* Database.named("shpo")
        const error = yield* Effect.flip(other.all("select 1"))
        assert.deepInclude(error, { reason: "NoDatabase" })
        assert.match(error.message, /has no database "shpo". Check the name, or .* --database shpo/)
      })
      yield* Effect.provide(
        using,
        Server.layer({
          ...options,
          databases: { shop: { functions: { twice: (n) => 2 * n } } },
          client: { deadlineMs: 30_000 }
        })
      )
      const error = yield* Effect.flip(Effect.provide(Server.running, Server.layer(options)))
      assert.match(error.message, /has the database shop since entry \d+, .* --database shop, or shop in the option/)
    }).pipe(quietly), { tags: "slow" })
})
