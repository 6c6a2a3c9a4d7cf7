/**
 * Opens the dashboard with a token that is limited to parts of the data.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { renameSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import type { Page } from "playwright-core"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import { serve } from "../../src/promise.ts"
import * as Titan from "../cli/titan.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const markup = "<img/src=x/onerror=alert(1)>"
const rights = `write:shop/ read:config/shop/ write:queue:emails read:queue:audit read:cron:report write:lock:till ` +
  `read:database:stock read:machine:orders read:${markup}`

const startEmpty = Effect.gen(function*() {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const directory = yield* Titan.directory
  const { line, token } = Tokens.create("shop", "write")
  const tokens = join(directory, "tokens")
  const limitTo = (text: string): void => {
    writeFileSync(`${tokens}.new`, line.replace("write:*", text), { mode: 0o600 })
    renameSync(`${tokens}.new`, tokens)
  }
  limitTo(rights)
  const databases = { stock: { statementMsMax: 60_000 }, secret: {} }
  const orders = { initial: {}, apply: () => 0, query: () => 0 }
  const machines = { orders, secret: orders }
  const titan = yield* Effect.acquireRelease(
    Effect.promise(() =>
      serve({ id: "n1", peers: { n1: url }, directory: join(directory, "n1"), tokens, databases, machines })
    ),
    (started) => Effect.promise(() => started.close())
  )
  return { limitTo, titan, token, url }
})

/** Starts a server on which the names of another team's things contain "secret". */
const start = Effect.gen(function*() {
  const { limitTo, titan, token, url } = yield* startEmpty
  yield* Effect.promise(async () => {
    for (const key of ["shop/cart", "config/shop/color", "config/secret", "secret/card"]) await titan.put(key, "1")
    for (const name of ["emails", "audit", "secret"]) await titan.queue(name).add({})
    for (const name of ["report", "secret"]) void titan.cron.run(name, "0 3 1 1 *", () => {}).catch(() => {})
    for (const name of ["till", "secret"]) {
      await new Promise((held, failed) => {
        titan.lock(name, ({ signal }) => {
          held(name)
          return once(signal, "abort")
        }).catch(failed)
      })
    }
    await titan.database("stock").migrate("create table items (name text)")
  })
  return { limitTo, token, url }
})

const link = (page: Page, name: string) => page.getByRole("link", { name, exact: true })
const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true })
const pages = (page: Page) => page.getByRole("navigation", { name: "Pages" }).getByRole("link").allTextContents()

const assertClean = async (page: Page): Promise<void> => assert.notInclude(await page.content(), "secret")

const browseKeys = async (page: Page, url: string): Promise<void> => {
  await link(page, "Keys").click()
  await page.getByText(/^\d+ keys, live$/).waitFor()
  await page.getByLabel("Search keys").fill("co")
  await page.getByText("1 key found", { exact: true }).waitFor()
  await link(page, "config/shop/color").click()
  await page.getByText("Your token may not change this.").waitFor()
  assert.isTrue(await button(page, "Edit").isDisabled())
  await page.getByLabel("Search keys").fill("")
  await assertClean(page)
  await page.goto(`${url}/ui#/keys/shop/cart`)
  await button(page, "Delete").and(page.locator(":enabled")).click()
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click()
  await page.getByText("There is no key with this name.").waitFor()
  await page.goto(`${url}/ui#/keys/other/key`)
  await page.getByText("Your token has no right for this key.").waitFor()
}

const browseNamed = async (page: Page, url: string): Promise<void> => {
  await link(page, "Locks").click()
  await page.getByRole("button", { name: "till" }).waitFor()
  await assertClean(page)
  await link(page, "Scheduled jobs").click()
  assert.isTrue(await button(page, "Run now: report").isDisabled())
  await assertClean(page)
  await link(page, "Databases").click()
  await button(page, "items").waitFor()
  await assertClean(page)
  await link(page, "Queues").click()
  await link(page, "audit").waitFor()
  await assertClean(page)
  await link(page, "audit").click()
  assert.isTrue(await button(page, "Pause the queue").isDisabled())
  await page.goto(`${url}/ui#/queues/other`)
  await page.getByText("Your token has no right for this queue").waitFor()
  await page.goto(`${url}/ui#/queues/emails`)
  await button(page, "Pause the queue").click()
  await button(page, "Resume the queue").waitFor()
}

describeInBrowser("the dashboard with a limited token", () => {
  it.live("shows empty lists for an empty store, and then its first key", () =>
    Effect.gen(function*() {
      const { titan, token, url } = yield* startEmpty
      const { page } = yield* Browser.pageOf(browser())
      const refused: Array<string> = []
      page.on("response", (response) => void (response.status() === 400 && refused.push(response.url())))
      yield* Effect.promise(async () => {
        await page.goto(`${url}/ui#/locks`)
        await page.getByLabel("Token").fill(token)
        await page.keyboard.press("Enter")
        await page.getByText("No program holds a lock").waitFor()
        await link(page, "Keys").click()
        await page.getByText("0 keys, live").waitFor()
        await page.goto(`${url}/ui#/keys/shop/cart`)
        await page.getByText("There is no key with this name.").waitFor()
        await titan.put("shop/cart", "1")
        await page.getByText("1 key, live").waitFor()
      })
      assert.deepStrictEqual(refused, [])
    }), 180_000)

  it.live("shows and changes only its parts, and follows a change of its rights", () =>
    Effect.gen(function*() {
      const { limitTo, token, url } = yield* start
      const { page, problems } = yield* Browser.pageOf(browser())
      const refused: Array<string> = []
      page.on("response", (response) => void (response.status() === 403 && refused.push(response.url())))
      yield* Effect.promise(async () => {
        await page.goto(`${url}/ui`)
        await page.getByLabel("Token").fill(token)
        await page.keyboard.press("Enter")
        await Browser.connected(page)
        await page.getByText("9 parts of the data").click()
        await page.getByText(`read:${markup}`, { exact: true }).waitFor()
        await page.getByText("Keys and values").waitFor()
        const machines = page.getByRole("region", { name: "State machines" })
        await machines.getByRole("cell", { name: "0", exact: true }).waitFor()
        assert.deepStrictEqual(await machines.getByRole("cell").allTextContents(), ["orders", "1", "not measured", "0"])
        assert.deepStrictEqual(await pages(page), [
          "Overview",
          "Keys",
          "Locks",
          "Scheduled jobs",
          "Queues",
          "Databases",
          "Machines"
        ])
        await assertClean(page)
        await page.getByLabel("Allow changes").check()
        await browseKeys(page, url)
        await browseNamed(page, url)
        assert.deepStrictEqual(refused, [])

        limitTo("read:config/")
        await page.getByText("Your token has no right for the page Queues").waitFor()
        await page.getByText("(your token is read-only)").waitFor()
        assert.deepStrictEqual(await pages(page), ["Overview", "Keys", "Locks"])
        await assertClean(page)
        await page.goto(`${url}/ui#/keys/config/secret`)
        await button(page, "Edit").and(page.locator(":disabled")).waitFor()
      })
      assert.deepStrictEqual(problems, [])
    }), 180_000)
})
