/**
 * Changes the members of a real cluster on the page Members, with the mouse and with the keyboard.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Page } from "playwright-core"
import * as Titan from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const openMembers = Effect.fnUntraced(function*(url: string) {
  const { page, problems } = yield* Browser.pageOf(browser())
  yield* Effect.promise(async () => {
    await Browser.visit(page, `${url}/ui#/members`)
    await page.getByText("2 of 3 voters must run").waitFor()
  })
  return { page, problems }
})

/** Starts the server with the command that the page shows. */
const startAsShown = Effect.fnUntraced(function*(page: Page) {
  const command = yield* Effect.promise(() => page.locator("tr.start code").innerText())
  const [program, ...args] = command.split(" ")
  assert.strictEqual(program, "titan")
  yield* Titan.start(args, { cwd: yield* temporaryDirectory })
})

/** Changes the members as another operator does, while the page shows a change. */
const changeElsewhere = async (url: string, method: string, path: string, body?: unknown) => {
  const headers = { "content-type": "application/json" }
  const sent = body === undefined ? {} : { headers, body: JSON.stringify(body) }
  const { status } = await fetch(`${url}/v1/members${path}`, { method, ...sent })
  assert.strictEqual(status, 200)
}

const rowOf = (page: Page, id: string) => page.getByRole("row").filter({ has: page.getByText(id, { exact: true }) })

/** Presses Tab until the element with this name has the focus. */
const tabTo = async (page: Page, role: "button" | "checkbox" | "textbox", name: string | RegExp) => {
  const target = page.getByRole(role, { name })
  await target.waitFor()
  for (let i = 0; i < 100; i++) {
    if (await target.evaluate((element) => element === element.ownerDocument.activeElement)) return
    await page.keyboard.press("Tab")
  }
  assert.fail(`no key leads to ${name}`)
}

describeInBrowser("the page Members", () => {
  it.live("adds and removes a server with the mouse", () =>
    Browser.withCluster((cluster) =>
      Effect.gen(function*() {
        const { url } = yield* cluster.leader
        const { page, problems } = yield* openMembers(url)
        const port = yield* freePorts(2)
        const newUrl = `http://127.0.0.1:${port}`
        const otherUrl = `http://127.0.0.1:${port + 1}`
        yield* Effect.promise(async () => {
          await page.getByRole("button", { name: "Add a server…" }).click()
          await page.getByLabel("Id", { exact: true }).fill("n4")
          await page.getByLabel("Address").fill(newUrl)
          await page.getByText("3 of 4 servers must then run; still only 1 may fail.").waitFor()
          await changeElsewhere(url, "POST", "", { id: "n9", url: otherUrl, becomes: "learner" })
          await page.getByText("3 of 4 voters must then run; still only 1 may fail.").waitFor()
          await changeElsewhere(url, "DELETE", "/n9")
          await page.getByText("3 of 4 servers must then run; still only 1 may fail.").waitFor()
          assert.isTrue(await page.getByRole("button", { name: "Add n4" }).isDisabled())
          await page.getByRole("dialog").getByLabel("Allow changes").check()
          await page.getByRole("button", { name: "Add n4" }).click()
          await page.getByRole("dialog").waitFor({ state: "detached" })
          await rowOf(page, "n4").getByText("does not answer").waitFor()
        })
        yield* startAsShown(page)
        yield* Effect.promise(async () => {
          await rowOf(page, "n4").getByText("voter", { exact: true }).waitFor()
          await rowOf(page, "n4").getByRole("button", { name: "Remove" }).click()
          await page.getByText("2 of 3 servers must then run; still only 1 may fail.").waitFor()
          await page.getByRole("button", { name: "Remove n4" }).click()
          await rowOf(page, "n4").waitFor({ state: "detached" })
        })
        assert.deepStrictEqual(problems, [])
      }).pipe(Effect.scoped)
    ), 180_000)

  it.live("adds a server with the keyboard alone", () =>
    Browser.withCluster((cluster) =>
      Effect.gen(function*() {
        const { url } = yield* cluster.leader
        const { page } = yield* openMembers(url)
        const newUrl = `http://127.0.0.1:${yield* freePorts(1)}`
        yield* Effect.promise(async () => {
          await tabTo(page, "button", "Add a server…")
          await page.keyboard.press("Enter")
          await tabTo(page, "textbox", "Id")
          await page.keyboard.press("Control+A")
          await page.keyboard.type("n7")
          await tabTo(page, "textbox", "Address")
          await page.keyboard.press("Control+A")
          await page.keyboard.type(newUrl)
          await page.getByText("3 of 4 servers must then run; still only 1 may fail.").waitFor()
          await tabTo(page, "checkbox", /^Allow changes on this page/)
          await page.keyboard.press("Space")
          await tabTo(page, "button", "Add n7")
          await page.keyboard.press("Enter")
          await rowOf(page, "n7").getByText("does not answer").waitFor()
          // The focus returns to where it was before the dialog.
          await page.getByRole("button", { name: "Add a server…" }).and(page.locator(":focus")).waitFor()
        })
        yield* startAsShown(page)
        yield* Effect.promise(() => rowOf(page, "n7").getByText("voter", { exact: true }).waitFor())
      }).pipe(Effect.scoped)
    ), 180_000)
})
