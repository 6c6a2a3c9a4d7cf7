/**
 * Servers that apply their migrations, on free loopback ports.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { connect, type LogLine, serve, type ServeOptions, type TitanServer } from "../../../../../src/promise.ts"
import { directory } from "../../../../cli/titan.ts"
import { freePorts } from "../../../../processes/LocalCluster.ts"

type Texts = Readonly<Record<string, string>>

interface Servers {
  readonly start: (id: string, migrations: Texts, options?: Partial<ServeOptions>) => Promise<TitanServer>
  readonly lines: ReadonlyArray<LogLine>
}

const deadlineMs = 60_000

const withServers = (size: number, use: (servers: Servers) => Promise<void>) =>
  Effect.gen(function*() {
    const port = yield* freePorts(size)
    const root = yield* directory
    const peers = Object.fromEntries(
      Array.from({ length: size }, (_, i) => [`n${i + 1}`, `http://127.0.0.1:${port + i}`])
    )
    const lines: Array<LogLine> = []
    const shared = { peers, client: { deadlineMs }, log: (line: LogLine) => void lines.push(line) }
    const start: Servers["start"] = (id, migrations, options) =>
      serve({ ...shared, id, directory: join(root, id), databases: { shop: { migrations } }, ...options })
    yield* Effect.promise(() => use({ start, lines }))
  })

const first = { "1-steps.sql": "create table steps (name); insert into steps values ('one')" }
const step = (name: string): string => `insert into steps values ('${name}')`

const stepsOf = async (titan: Pick<TitanServer, "database">, consistency?: "stale"): Promise<string> => {
  const options = consistency === undefined ? {} : { consistency }
  const rows = await titan.database("shop").all("select name from steps order by rowid", [], options)
  return rows.map(({ name }) => name).join(" ")
}

const failure = (promise: Promise<unknown>): Promise<Error & { _tag?: string; reason?: string; outcome?: string }> =>
  promise.then(() => assert.fail("it has succeeded"), (error: Error) => error)

describe("migrations", { tags: "slow", timeout: 180_000 }, () => {
  it.live("run once in a cluster whose servers have old and new lists, and before any call", () =>
    withServers(3, async ({ lines, start }) => {
      const newer = { ...first, 2: step("two"), 10: step("ten") }
      const [n1, n2] = await Promise.all([start("n1", newer), start("n2", newer)])
      const early = stepsOf(n1)
      const n3 = await start("n3", first)
      try {
        assert.deepStrictEqual([await early, await stepsOf(n2, "stale")], ["one two ten", "one two ten"])
        assert.strictEqual(await stepsOf(n3), "one two ten")
        assert.isAtMost(lines.filter(({ message }) => message === "applied a migration").length, 3)
      } finally {
        await Promise.all([n1, n2, n3].map((one) => one.close()))
      }
    }))

  it.live("let other clients wait for a missing table", () =>
    withServers(1, async ({ start }) => {
      const slow = "with recursive c(x) as (select 1 union all select x + 1 from c limit 500000) select max(x) from c"
      await using titan = await start("n1", { 0: `create table slow as ${slow}`, ...first })
      await using other = connect({ endpoints: [titan.url], deadlineMs })
      // A slow machine may need longer than the server lets clients wait.
      const ask = (): Promise<string> =>
        stepsOf(other).catch((error) => error.reason === "Migration" ? ask() : Promise.reject(error))
      assert.strictEqual(await ask(), "one")
      assert.match((await failure(other.database("shop").all("select * from nope"))).message, /no such table: nope$/)
    }))

  it.live(
    "say why a call has waited in vain, and need no leader once they are applied",
    () =>
      withServers(2, async ({ start }) => {
        {
          await using alone = await start("n1", first, { client: { deadlineMs: 50 } })
          const error = await failure(stepsOf(alone))
          assert.deepInclude(error, { _tag: "DeadlineExceeded" })
          assert.match(error.message, /the migrations of the database shop are not applied yet/)
        }
        {
          await using n1 = await start("n1", first)
          await using _ = await start("n2", first)
          assert.strictEqual(await stepsOf(n1), "one")
        }
        await using alone = await start("n1", first)
        assert.strictEqual(await stepsOf(alone, "stale"), "one")
      })
  )

  it.live("refuse one whose first comment hides all statements after a carriage return", () =>
    withServers(1, async ({ start }) => {
      await using titan = await start("n1", { ...first, 2: `-- the second step\r${step("two")}` })
      assert.match((await failure(stepsOf(titan))).message, /migration 2 has failed.*: a -- comment has a carriage/)
    }))

  it.live("stop at one that fails, which changes nothing and can be corrected", () =>
    withServers(1, async ({ lines, start }) => {
      {
        await using titan = await start("n1", {
          ...first,
          "2.sql": `${step("two")}; selec`,
          3: "create table late (a)"
        })
        const error = await failure(stepsOf(titan))
        assert.deepInclude(error, { _tag: "DatabaseError", reason: "Migration" })
        assert.match(error.message, /migration 2\.sql has failed, and changed nothing: near "selec": syntax error/)
        assert.include(error.message, lines.find(({ level }) => level === "error")?.message ?? "no error in the log")
        await titan.put("store", "works")
        await using other = connect({ endpoints: [titan.url], deadlineMs })
        assert.strictEqual(await stepsOf(other), "one")
        const missing = await failure(other.database("shop").all("select * from late"))
        assert.match(missing.message, /no such table: late; the migration 2\.sql has failed/)
        const unwatched = await failure(other.database("shop").watch("late")[Symbol.asyncIterator]().next())
        assert.match(unwatched.message, /cannot watch late: no such table: late; the migration 2\.sql has failed/)
      }
      await using titan = await start("n1", { ...first, "2.sql": step("two") })
      assert.strictEqual(await stepsOf(titan), "one two")
    }))

  it.live(
    "refuse one that was changed or renamed, until the statement of the error has run",
    () =>
      withServers(1, async ({ start }) => {
        const text = `${first["1-steps.sql"]} -- a comment`
        const lists = [
          [first],
          [{ "1-steps": text }, /was changed/],
          [{ "it's": text }, /under the name 1-steps/]
        ] as const
        for (const [list, problem] of lists) {
          if (problem !== undefined) {
            await using titan = await start("n1", list)
            await using other = connect({ endpoints: [titan.url], deadlineMs })
            const { message } = await failure(stepsOf(titan))
            assert.match(message, problem)
            await other.database("shop").run(/update titan_migrations [^;]*/.exec(message)?.[0] ?? "")
          }
          await using titan = await start("n1", list)
          assert.strictEqual(await stepsOf(titan), "one")
        }
      })
  )

  it.live(
    "skip an empty one, and apply it with a warning once it is filled",
    () =>
      withServers(1, async ({ lines, start }) => {
        for (const [text, steps] of [["-- fill me\n", "one three"], [step("two"), "one three two"]] as const) {
          await using titan = await start("n1", { ...first, 2: text, 3: step("three") })
          assert.strictEqual(await stepsOf(titan), steps)
        }
        assert.deepStrictEqual(
          lines.flatMap(({ fields, level, message }) =>
            level === "warn" && fields["migration"] === "2" ? [message] : []
          ),
          [
            "skips a migration that has no statements",
            "applied a migration after 3, although a new database would run it before that one"
          ]
        )
      })
  )
})
