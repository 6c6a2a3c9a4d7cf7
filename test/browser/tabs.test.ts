/**
 * Opens more tabs of the dashboard than a browser has connections to one server.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Page } from "playwright-core"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

/** Headless browsers show all tabs at once, so the test says which ones are hidden. */
const setHidden = (page: Page, isHidden: boolean) =>
  page.evaluate(`
    Object.defineProperty(document, "hidden", { configurable: true, value: ${isHidden} })
    document.dispatchEvent(new Event("visibilitychange"))
  `)

describeInBrowser("ten tabs of the dashboard", () => {
  it.live(
    "leave connections for the one that is shown, and follow the cluster when they are",
    () =>
      Browser.withCluster((cluster) =>
        Effect.gen(function*() {
          const { url } = yield* cluster.leader
          const { page: first } = yield* Browser.pageOf(browser())
          yield* Effect.promise(async () => {
            let last = first
            for (let i = 0; i < 10; i++) {
              if (i > 0) last = await first.context().newPage()
              await last.goto(`${url}/ui#/keys`)
              await last.getByText("0 keys, live").waitFor()
              await setHidden(last, true)
            }
            const { ok } = await fetch(`${url}/v1/kv/greeting`, { method: "PUT", body: "hello" })
            assert.isTrue(ok)
            await setHidden(first, false)
            await first.getByText("1 key, live").waitFor()
          })
        }).pipe(Effect.scoped)
      ),
    180_000
  )

  it.live(
    "take turns if all of them are shown, as windows side by side",
    () =>
      Browser.withCluster((cluster) =>
        Effect.gen(function*() {
          const { url } = yield* cluster.leader
          const { page: first } = yield* Browser.pageOf(browser())
          yield* Effect.promise(async () => {
            for (let i = 0; i < 7; i++) {
              const page = i === 0 ? first : await first.context().newPage()
              await Browser.visit(page, `${url}/ui`)
              await page.getByText("Servers and their logs").waitFor()
            }
          })
        }).pipe(Effect.scoped)
      ),
    180_000
  )
})
