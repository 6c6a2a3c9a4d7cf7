/**
 * Shows the tables of a database in a browser, and runs statements.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Page } from "playwright-core"
import { serve } from "../../src/promise.ts"
import * as Titan from "../cli/titan.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const markup = "<img src=x onerror=alert(1)>"
const table = `a "b" ${markup}`

const numbers = (last: number): string =>
  `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${last})`

const schema = `
  create table "a ""b"" ${markup}" (id integer primary key, note text, data blob);
  insert into "a ""b"" ${markup}" values (9007199254740993, '${markup}', x'00ff'), (2, printf('%.2048c', 'x'), null);
  create table large (content);
  ${numbers(3000)} insert into large select zeroblob(3000) from n;
  create table tags (name text primary key) without rowid;
  ${numbers(2000)} insert into tags select i from n;
  create view broken as select * from missing`

const start = Effect.gen(function*() {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const directory = yield* Titan.directory
  const databases = { shop: { statementMsMax: 60_000 } }
  const titan = yield* Effect.acquireRelease(
    Effect.promise(() => serve({ id: "n1", peers: { n1: url }, directory, databases })),
    (started) => Effect.promise(() => started.close())
  )
  const shop = titan.database("shop")
  yield* Effect.promise(() => shop.migrate(schema))
  return { shop, url }
})

const run = async (page: Page, sql: string): Promise<void> => {
  await page.getByLabel("Statement").fill(sql)
  await page.getByRole("button", { name: "Run", exact: true }).click()
}

describeInBrowser("the page Databases", () => {
  it.live("shows tables and values as text, and writes only after a confirmation", () =>
    Effect.gen(function*() {
      const { shop, url } = yield* start
      const { page, problems } = yield* Browser.pageOf(browser())
      const cell = (name: string) => page.getByRole("cell", { name, exact: true }).waitFor()
      const button = (name: string) => page.getByRole("button", { name, exact: true })
      yield* Effect.promise(async () => {
        await Browser.visit(page, `${url}/ui`)
        await page.getByRole("link", { name: "Databases" }).click()
        await cell("2,000")
        await page.getByRole("cell", { name: /^≥ 8 MiB$/ }).waitFor()
        await button("Measure large").click()
        await cell("3,000")

        await button(table).click()
        for (const text of ["9007199254740993", markup, "x'00ff'", "NULL"]) await cell(text)
        await page.getByText("… 2 KiB").waitFor()
        await run(page, "select * from tags")
        await page.getByText("The first 200 of 2,000 rows").waitFor()
        await run(page, "select * from broken")
        await page.getByText("no such table").waitFor()

        const mistakes = { "selct 1": `near "selct"`, "show tables": `near "show"`, "delete from tag": "table: tag" }
        for (const [sql, error] of Object.entries(mistakes)) {
          await run(page, sql)
          await page.getByRole("status").getByText(error).waitFor()
        }
        await page.getByLabel("Statement").fill("-- delete from tags")
        await button("Run").and(page.locator(":disabled")).waitFor()
        const changes = [
          "create virtual table texts using fts5(text)",
          "alter table tags add column color text",
          "create index by_name on tags (name)",
          "create trigger kept before delete on tags begin select 1; end",
          "drop table tags",
          "/* all */ analyze"
        ]
        for (const sql of changes) {
          await run(page, sql)
          await page.getByText("so it has not run").waitFor()
        }

        await run(page, "with few as (select 7) delete from tags where name in few")
        await page.getByText("so it has not run").waitFor()
        assert.isTrue(await button("Run as a change…").isDisabled())
        await page.getByLabel("Allow changes").check()
        await run(page, "delete from tags where name = '7'")
        await button("Run as a change…").click()
        assert.deepEqual(await shop.get("select count(*) as tags from tags"), { tags: 2000 })
        await button("Change the database").click()
        await page.getByText("The statement has run, and changed 1 row.").waitFor()
        await cell("1,999")
      })
      assert.deepStrictEqual(problems, [])
    }), 180_000)
})
