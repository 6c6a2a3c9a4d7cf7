/**
 * Shows the locks of real programs on the page Locks.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { hostname } from "node:os"
import { connect } from "../../src/promise.ts"
import * as Titan from "../cli/titan.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const name = "<img src=x onerror=alert(1)>"

describeInBrowser("the page Locks", () => {
  it.live(
    "offers a command that works while the first server is down",
    () =>
      Browser.withCluster((cluster) =>
        Effect.gen(function*() {
          const { url } = yield* cluster.leader
          const { page } = yield* Browser.pageOf(browser())
          const line = yield* Effect.promise(async () => {
            await Browser.visit(page, `${url}/ui#/locks`)
            return page.getByText(/^titan lock report --endpoint/).innerText()
          })
          for (const member of cluster.urls) assert.include(line, member)
          yield* cluster.nodes[0]?.stop("SIGTERM") ?? Effect.void
          const words = line.replace("sleep 60", "echo held").split(" ").slice(1)
          const { stdout } = yield* Titan.run(words, { env: { TITAN_TIMEOUT_MS: "20000" } })
          assert.strictEqual(stdout, "held\n")
        })
      ),
    { tags: "long/tools", timeout: 180_000 }
  )

  it.live(
    "names the process of a holder without a label, at its lock and at its lease",
    () =>
      Browser.withServer((cluster) =>
        Effect.gen(function*() {
          const { url } = yield* cluster.leader
          const titan = connect({ endpoints: [url], deadlineMs: 60_000 })
          yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
          const { page } = yield* Browser.pageOf(browser())
          yield* Effect.promise(() =>
            titan.lock("report", async () => {
              await Browser.visit(page, `${url}/ui#/locks`)
              for (const column of ["Held by", "Lease"]) {
                const text = await page.locator(`[data-label="${column}"]`).innerText()
                assert.include(text, `process ${process.pid} on ${hostname()}`)
              }
            })
          )
        }).pipe(Effect.scoped)
      ),
    { tags: "long/tools", timeout: 180_000 }
  )

  it.live(
    "shows who holds a lock and who waits, and ends the lease of the holder",
    () =>
      Browser.withServer((cluster) =>
        Effect.gen(function*() {
          const { url } = yield* cluster.leader
          const { page, problems } = yield* Browser.pageOf(browser())
          const single: Array<string> = []
          page.on("request", (request) => void (/\/leases\/\d+$/.test(request.url()) && single.push(request.url())))
          yield* Effect.promise(async () => {
            await fetch(`${url}/v1/leases`, { method: "POST", body: JSON.stringify({ ttlMs: 600_000, lease: "77" }) })
            await fetch(`${url}/v1/kv/workers%2F7?lease=77`, { method: "PUT", body: "ready" })
          })
          const lock = (label: string) =>
            Titan.start(["lock", name, "--endpoint", url, "--label", label, "--", "sleep", "600"])
          yield* Effect.promise(async () => {
            await Browser.visit(page, `${url}/ui#/locks`)
            await page.getByText(/^titan lock report --endpoint http:\S+ -- sleep 60$/).waitFor()
            await page.getByRole("link", { name: "workers/7" }).waitFor()
          })
          // The keys of all leases come with their list.
          assert.deepStrictEqual(single, [])
          const first = yield* lock("first")
          const row = page.getByRole("row").filter({ has: page.getByRole("button", { name }) })
          yield* Effect.promise(() => row.getByText("first", { exact: true }).waitFor())
          yield* lock("second")
          yield* Effect.promise(async () => {
            await row.getByText("second", { exact: true }).waitFor()
            await row.getByRole("button").click()
            await page.getByText("allow changes at the top").waitFor()
            await page.getByLabel("Allow changes").check()
            const opener = page.getByRole("button", { name: "End lease… of first" })
            await opener.click()
            await page.getByText("first loses it, and second gets it").waitFor()
            await page.getByRole("button", { name: "Cancel" }).click()
            await opener.and(page.locator(":focus")).waitFor()
            await opener.click()
            await page.getByText("first loses it, and second gets it").waitFor()
            await page.getByRole("button", { name: "End the lease" }).click()
            await row.getByText("first", { exact: true }).waitFor({ state: "detached" })
            await row.getByText("second", { exact: true }).waitFor()
          })
          // The program learns that it has lost the lock.
          assert.strictEqual((yield* first.ended).code, 121)
          assert.deepStrictEqual(problems, [])
        }).pipe(Effect.scoped)
      ),
    { tags: "long/tools", timeout: 180_000 }
  )
})
