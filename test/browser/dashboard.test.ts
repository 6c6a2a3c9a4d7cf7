/**
 * Opens the dashboard of real clusters in a browser.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import * as Titan from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { strain } from "../processes/Strain.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

/** The page's header shows a warning about a busy machine only if all servers answer. */
const allWork = new RegExp(`All 3 servers work|${strain}`, "i")

const put = (url: string, key: string, value: string) =>
  Effect.promise(async () => {
    const response = await fetch(`${url}/v1/kv/${encodeURIComponent(key)}`, { method: "PUT", body: value })
    assert.strictEqual(response.status, 200)
  })

describeInBrowser("the dashboard", () => {
  it.live("shows a key that another program changes", () =>
    Browser.withServer((cluster) =>
      Effect.gen(function*() {
        const { url } = yield* cluster.leader
        const { page, problems } = yield* Browser.pageOf(browser())
        yield* put(url, "greeting", "hello")
        yield* Effect.promise(async () => {
          await Browser.visit(page, `${url}/ui#/keys/greeting`)
          await page.getByText("hello", { exact: true }).waitFor()
        })
        yield* put(url, "greeting", "good evening")
        yield* put(url, "new", "")
        yield* Effect.promise(async () => {
          await page.getByText("good evening", { exact: true }).first().waitFor()
          await page.getByRole("treeitem", { name: "new" }).waitFor()
        })
        assert.deepStrictEqual(problems, [])
      }).pipe(Effect.scoped)
    ), 120_000)

  it.live(
    "shows a script in a key and in a value as text",
    () =>
      Browser.withServer((cluster) =>
        Effect.gen(function*() {
          const { url } = yield* cluster.leader
          const { page, problems } = yield* Browser.pageOf(browser())
          // Without a slash, which would make it a prefix and a name.
          const script = "<img src=x onerror=\"document.title='bad'\"><script>document.title='bad'"
          yield* put(url, script, script)
          yield* Effect.promise(async () => {
            await Browser.visit(page, `${url}/ui#/keys`)
            await page.getByRole("treeitem", { name: script }).first().click()
            await page.getByLabel("Value", { exact: true }).getByText(script).waitFor()
          })
          assert.strictEqual(yield* Effect.promise(() => page.locator("main img, main script").count()), 0)
          assert.notStrictEqual(yield* Effect.promise(() => page.title()), "bad")
          assert.deepStrictEqual(problems, [])
        }).pipe(Effect.scoped)
      ),
    120_000
  )

  it.live(
    "tells that the leader was killed, and who leads now",
    () =>
      Browser.withCluster((cluster) =>
        Effect.gen(function*() {
          const leader = yield* cluster.leader
          const other = cluster.nodes.find(({ id }) => id !== leader.id)
          const { page, problems } = yield* Browser.pageOf(browser())
          yield* Effect.promise(async () => {
            await Browser.visit(page, `${other?.url}/ui`)
            await page.locator(".sentence strong").getByText(allWork).waitFor()
          })
          yield* leader.stop("SIGKILL")
          yield* Effect.promise(async () => {
            await page.getByText(new RegExp(`^${leader.id} has not answered for`)).waitFor()
            await page.getByText(`${leader.id}, the leader, stopped answering`).waitFor()
          })
          const next = yield* cluster.leader
          yield* Effect.promise(() => page.getByText(`${next.id} was elected and leads`).first().waitFor())
          yield* leader.start
          yield* Effect.promise(() => page.locator(".sentence strong").getByText(allWork).waitFor())
          assert.deepStrictEqual(problems, [])
        }).pipe(Effect.scoped)
      ),
    120_000
  )

  it.live("asks for a token if the servers require one", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const { line, token } = Tokens.create("viewer", "read")
      writeFileSync(join(directory, "tokens"), line, { mode: 0o600 })
      const port = yield* freePorts(1)
      const url = `http://127.0.0.1:${port}`
      const server = yield* Titan.start(
        `serve --id n1 --listen 127.0.0.1:${port} --peer n1=${url} --data-dir n1 --tokens tokens`.split(" "),
        { cwd: directory }
      )
      yield* server.printed(/is ready for clients|leads/)
      const { page, problems } = yield* Browser.pageOf(browser())
      yield* Effect.promise(async () => {
        await page.goto(`${url}/ui`)
        await page.getByLabel("Token").fill("titan_guessed")
        await Promise.all([page.waitForResponse("**/ui/cluster"), page.keyboard.press("Enter")])
        const refusal = page.getByText("The servers don't know this token")
        await refusal.waitFor()
        // The page does not refuse a token before the server has answered.
        let early: number | undefined
        await page.route("**/ui/cluster", async (route) => {
          early ??= await refusal.count()
          await route.continue()
        })
        await page.getByLabel("Token").fill(token)
        await page.keyboard.press("Enter")
        await page.getByRole("heading", { name: "Servers and their logs" }).waitFor()
        assert.strictEqual(early, 0)
      })
      assert.deepStrictEqual(problems, [])
    }).pipe(Effect.scoped), 120_000)
})
