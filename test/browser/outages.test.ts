/**
 * Watches the dashboard of a real cluster while its leadership moves and its servers fail.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Page } from "playwright-core"
import type { ServerStatus } from "../../src/services/status/ServerStatus.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const figure = (page: Page, title: string) => page.locator(".summary dl > div", { hasText: title }).locator("dd")

/** Collects every alarm that the header shows, however briefly. */
const recordAlarms = `{
  const header = document.querySelector("header")
  window.alarms = new Set()
  new MutationObserver(() => {
    for (const { textContent } of header.querySelectorAll(".fail, .warn")) alarms.add(textContent)
  }).observe(header, { subtree: true, childList: true, attributes: true, characterData: true })
}`

describeInBrowser("the dashboard of a changing cluster", () => {
  it.live(
    "raises no alarm for transfers of the leadership",
    () =>
      Browser.withCluster((cluster) =>
        Effect.gen(function*() {
          const first = yield* cluster.leader
          const { page, problems } = yield* Browser.pageOf(browser())
          const round = [...cluster.nodes.filter(({ id }) => id !== first.id), first]
          yield* Effect.promise(async () => {
            await Browser.visit(page, `${first.url}/ui`)
            await page.evaluate(recordAlarms)
            for (const { id } of [...round, ...round]) {
              const { ok } = await fetch(`${first.url}/v1/leadership`, {
                method: "POST",
                headers: { "content-type": "application/json" },
                body: JSON.stringify({ to: id })
              })
              assert.isTrue(ok)
              await figure(page, "Leader").getByText(id).waitFor()
            }
            // A busy machine may raise other warnings.
            const alarms = await page.evaluate<ReadonlyArray<string>>("[...alarms]")
            assert.deepStrictEqual(alarms.filter((text) => /\blead|^none/i.test(text)), [])
            for (const { url } of cluster.nodes) {
              const { recent } = await (await fetch(`${url}/v1/status`)).json() as ServerStatus
              assert.strictEqual(recent?.["leaderChanges"], 0)
            }
            await page.getByText(/handed the leadership to/).first().waitFor()
          })
          assert.deepStrictEqual(problems, [])
        }).pipe(Effect.scoped)
      ),
    120_000
  )

  it.live(
    "explains the loss of the leader, the majority and its own server",
    () =>
      Browser.withCluster((cluster) =>
        Effect.gen(function*() {
          const leader = yield* cluster.leader
          const [own = assert.fail(), other = assert.fail()] = cluster.nodes.filter(({ id }) => id !== leader.id)
          const { page, problems } = yield* Browser.pageOf(browser())
          const help = page.locator(".help")
          const openHelp = async (title: RegExp) => {
            await page.locator("header").getByRole("link", { name: "What to do" }).click()
            await help.getByRole("heading", { name: title }).waitFor()
          }
          yield* Effect.promise(async () => {
            await fetch(`${leader.url}/v1/kv/greeting`, { method: "PUT", body: "hello" })
            await Browser.visit(page, `${own.url}/ui#/members`)
          })

          yield* leader.stop("SIGKILL")
          const next = yield* cluster.leader
          yield* Effect.promise(async () => {
            await figure(page, "Leader").getByText(next.id).waitFor()
            await figure(page, "Can lose").getByText("none").waitFor()
            await page.getByText(`${leader.id} has failed, so none may fail`).waitFor()
            // Only the status of the new leader says who is up to date.
            await page.getByText("up to date").first().waitFor()
            await page.getByRole("row", { name: leader.id }).getByText("does not answer").waitFor()
            await page.getByLabel("Allow changes").check()
            await page.goto(`${own.url}/ui#/keys/greeting`)
            await page.getByRole("button", { name: "Edit" }).click()
            await page.locator("textarea").fill("good evening")
          })

          yield* other.stop("SIGKILL")
          yield* Effect.promise(async () => {
            await page.locator(".sentence strong").getByText(/^No leader.*until 2 of 3/).waitFor()
            await page.getByRole("button", { name: "Save" }).click()
            await page.getByText("Not saved: the cluster has no leader").waitFor()
            await openHelp(/Too few servers run/)
          })
          yield* other.start
          yield* Effect.promise(() => help.waitFor({ state: "detached" }))

          yield* own.stop("SIGKILL")
          yield* Effect.promise(async () => {
            await page.locator("header").getByText("Outdated", { exact: true }).waitFor()
            assert.include(
              await page.evaluate("getComputedStyle(document.querySelector('.summary dl')).filter"),
              "gray"
            )
            await openHelp(/page/)
          })
          yield* own.start
          yield* Effect.promise(async () => {
            await help.waitFor({ state: "detached" })
            assert.strictEqual(await page.locator("header").getByText("Outdated", { exact: true }).count(), 0)
          })
          assert.deepStrictEqual(problems, [])
        }).pipe(Effect.scoped)
      ),
    180_000
  )

  it.live(
    "shows the links to all pages in a narrow window",
    () =>
      Browser.withServer((cluster) =>
        Effect.gen(function*() {
          const { url } = yield* cluster.leader
          const { page } = yield* Browser.pageOf(browser(), { width: 360, height: 640 })
          yield* Effect.promise(async () => {
            await Browser.visit(page, `${url}/ui`)
            const { width, x } = await page.getByRole("link", { name: "Members" }).boundingBox() ?? assert.fail()
            assert.isAtMost(x + width, 360)
          })
        }).pipe(Effect.scoped)
      ),
    120_000
  )
})
