/**
 * Shows the jobs of a queue in a browser, and changes them.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { hostname } from "node:os"
import { join } from "node:path"
import type { Locator, Page } from "playwright-core"
import { connect } from "../../src/promise.ts"
import { serve } from "../cli/singleServer.ts"
import * as Titan from "../cli/titan.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const name = "<script>alert(1)</script>"
const payload = "<img src=x onerror=alert(2)>"

/** Starts a worker whose jobs fail until `addPaper` is called. */
const startPrinter = Effect.fnUntraced(function*(url: string, env: Record<string, string> = {}) {
  const cwd = yield* Titan.directory
  const script = "test -e paper || { echo 'no paper <b>' >&2; exit 1; }"
  yield* Titan.start(
    ["queue", "work", name, "--attempts", "1", "--endpoint", url, "--", "sh", "-c", script],
    { cwd, env }
  )
  return { addPaper: () => writeFileSync(join(cwd, "paper"), "") }
})

const openFailed = async (page: Page) => {
  await page.getByRole("link", { name, exact: true }).click()
  await page.getByRole("link", { name: "Failed 1" }).click()
  await page.getByText("no paper").first().waitFor()
}

describeInBrowser("the page Queues", () => {
  it.live("says that done jobs are not kept, instead of counting 0", () =>
    Effect.gen(function*() {
      const { url } = yield* serve([])
      const titan = connect({ endpoints: [url], deadlineMs: 60_000 })
      yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
      const { page } = yield* Browser.pageOf(browser())
      yield* Effect.promise(async () => {
        const emails = titan.queue("emails")
        await emails.add(1)
        await new Promise((resolve) => void emails.work(resolve))
        await Browser.visit(page, `${url}/ui#/queues`)
        const done = page.locator("[data-name=Done] a")
        assert.strictEqual(await done.innerText(), "none kept")
        await page.getByText("A job that is done disappears").waitFor()
        await done.click()
        await page.getByRole("link", { name: "Running 0" }).waitFor()
        await page.getByRole("link", { name: "Done none kept" }).waitFor()
      })
    }).pipe(Effect.scoped), 180_000)

  it.live(
    "retries one job after a double click, although the next row moves under the pointer",
    () =>
      Effect.gen(function*() {
        const { url } = yield* serve([])
        const titan = connect({ endpoints: [url], deadlineMs: 60_000 })
        yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
        const { page } = yield* Browser.pageOf(browser())
        const retried: Array<string> = []
        page.on("request", (request) => void (request.url().endsWith("/retry") && retried.push(request.url())))
        yield* Effect.promise(async () => {
          const letters = titan.queue("letters")
          for (const id of ["a", "b", "c"]) await letters.add(id, { id, attempts: 1 })
          const failed = new Set<unknown>()
          void letters.work((id) => {
            if (failed.has(id)) return
            failed.add(id)
            throw new Error("no paper")
          })
          await Browser.visit(page, `${url}/ui#/queues/failed/letters`)
          await page.getByRole("link", { name: "Failed 3" }).waitFor()
          await page.getByLabel("Allow changes").check()
          const top = page.getByRole("button", { name: /^Retry: / }).first()
          await top.click()
          await page.getByRole("link", { name: "Failed 2" }).waitFor()
          // The count marks a click as the second one, however long the server has taken.
          const clickAgain = async (control: Locator) => {
            await control.hover()
            await page.mouse.down({ clickCount: 2 })
            await page.mouse.up({ clickCount: 2 })
          }
          await clickAgain(top)
          await page.getByRole("button", { name: /^Delete [abc]$/ }).last().click()
          await clickAgain(page.getByRole("button", { name: "Delete the job" }))
          await page.getByRole("button", { name: "Cancel" }).click()
          assert.lengthOf(retried, 1)
          await top.click()
          await page.getByRole("link", { name: "Failed 1" }).waitFor()
        })
      }).pipe(Effect.scoped),
    180_000
  )

  it.live("shows why a job has failed, runs it again, and pauses its queue", () =>
    Effect.gen(function*() {
      const { titan, url } = yield* serve([])
      const { addPaper } = yield* startPrinter(url)
      yield* titan("queue", "add", name, payload, "--id", "letter")
      const { page, problems } = yield* Browser.pageOf(browser())
      yield* Effect.promise(async () => {
        await Browser.visit(page, `${url}/ui#/queues`)
        await openFailed(page)
        await page.getByText("letter", { exact: true }).click()
        assert.strictEqual(await page.getByLabel("Payload").innerText(), payload)
        assert.include(await page.getByLabel("Error of attempt 1").innerText(), "exit code 1: no paper <b>")
        await page.getByLabel("Allow changes").check()
        addPaper()
        await page.getByRole("button", { name: "Retry: letter" }).click()
        await page.getByText("The job letter waits for a worker.").waitFor()
        await page.getByRole("link", { name: "Done 1 kept" }).click()
        await page.getByText("letter", { exact: true }).waitFor()
        await page.getByRole("button", { name: "Pause the queue" }).click()
        await page.getByText("This queue is paused, so no more jobs begin.").waitFor()
      })
      yield* titan("queue", "add", name, payload, "--id", "second")
      yield* Effect.promise(async () => {
        await page.getByRole("link", { name: "Waiting 1" }).waitFor()
        await page.getByRole("button", { name: "Resume the queue" }).click()
        await page.getByRole("link", { name: "Done 2 kept" }).waitFor()
        await page.getByLabel("Id of a job").fill("second")
        await page.getByRole("button", { name: "Find" }).click()
        await page.locator(".jobs-found").getByRole("button", { name: "Delete second" }).click()
        await page.getByRole("button", { name: "Delete the job" }).click()
        // The search shows the change, too.
        await page.getByText("There is no job second, or its record is gone.").waitFor()
      })
      assert.deepStrictEqual(problems, [])
    }).pipe(Effect.scoped), 180_000)

  it.live(
    "adds a job, keeps the form after a mistake, copies the job, and runs both now",
    () =>
      Effect.gen(function*() {
        const { titan, url } = yield* serve([])
        const { page, problems } = yield* Browser.pageOf(browser())
        const add = () => page.getByRole("button", { name: "Add the job" }).click()
        const field = (label: string) => page.getByRole("dialog").getByLabel(label, { exact: true })
        // Lists leave out a payload of this length.
        const long = JSON.stringify(payload.repeat(200))
        yield* Effect.promise(async () => {
          await Browser.visit(page, `${url}/ui#/queues/delayed/letters`)
          await page.getByLabel("Allow changes").check()
          await page.getByRole("button", { name: "Add a job" }).click()
          const given = { "Payload as JSON": long, id: "first", delay: "soon", priority: "5" }
          for (const [label, text] of Object.entries(given)) await field(label).fill(text)
          await add()
          await page.getByRole("dialog").getByText(/delay must be .* Nothing was changed/i).waitFor()
          await field("delay").fill("1h")
          // A closed dialog stays until its event arrives, and must not repeat the notice.
          await page.evaluate(`addEventListener("close", (e) => e.stopPropagation(), { capture: true, once: true })`)
          await add()
          await page.getByRole("status").getByText("The job first is added.").waitFor()
          assert.strictEqual(await page.getByText("The job first is added.").count(), 1)
          await page.locator("dialog").dispatchEvent("close")
          await page.getByRole("button", { name: "Copy first" }).click()
          await field("id").fill("first")
          await field("delay").fill("2h")
          await add()
          await page.getByText("The queue already has a job with the id first").waitFor()
          await field("id").fill("second")
          await add()
          await page.getByRole("link", { name: "Delayed 2" }).waitFor()
          await page.getByText(`titan queue work letters --endpoint ${url} -- COMMAND`).waitFor()
        })
        const { stdout } = yield* titan("queue", "get", "letters", "second", "--json")
        assert.deepInclude(JSON.parse(stdout), { payload: JSON.parse(long), priority: 5 })
        const worker = yield* Titan.start(["queue", "work", "letters", "--endpoint", url, "--", "sleep", "600"])
        const process = `process ${worker.process.pid} on ${hostname()}`
        yield* Effect.promise(async () => {
          // The notice that no program works on the queue disappears, and the buttons move up.
          await page.getByText("1 worker", { exact: true }).waitFor()
          await page.getByRole("button", { name: "Run all 2 now" }).click()
          await page.getByRole("button", { name: "Run 2 jobs now" }).click()
          await page.getByText("2 jobs moved to Waiting.").waitFor()
          await page.getByRole("link", { name: "Running 1" }).click()
          await page.getByText(process).first().click()
          await page.getByText("Began").waitFor()
        })
        assert.include((yield* titan("queue", "list", "letters")).stdout, process)
        assert.match(
          (yield* titan("queue", "get", "letters", "first")).stdout,
          /^began +20.*\nworker .*process \d+ on/m
        )
        assert.deepStrictEqual(problems, [])
      }).pipe(Effect.scoped),
    180_000
  )

  it.live(
    "leads from a parent to the log of its child, and empties and deletes the queue",
    () =>
      Effect.gen(function*() {
        const { url } = yield* serve([])
        const titan = connect({ endpoints: [url], deadlineMs: 60_000 })
        yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
        const { page, problems } = yield* Browser.pageOf(browser())
        const click = (button: string) => page.getByRole("button", { name: button, exact: true }).click()
        yield* Effect.promise(async () => {
          const children = ["a/1", "a/2"].map((id) => ({ payload: id, id, queue: name, attempts: 1 }))
          await titan.queue("books").add("book", { id: "book", children })
          void titan.queue(name).work(async (id, job) => {
            await job.log(payload)
            if (id === "a/2") throw new Error("no paper")
          })
          await Browser.visit(page, `${url}/ui#/queues/waiting/books`)
          await page.getByText("2 children").click()
          await page.getByText("Children: 1 of 2 done").waitFor()
          await page.getByLabel("Held up by").getByText("no paper").waitFor()
          await page.getByRole("link", { name: "a/2" }).click()
          assert.strictEqual(await page.getByLabel("Log", { exact: true }).innerText(), payload)
          await page.getByLabel("Allow changes").check()
          await titan.queue(name).add("later", { delay: "1 hour" })
          await click("Empty the queue")
          await click("Delete 1 job")
          await page.getByText("1 job deleted.").waitFor()
          await click("Delete the queue")
          await click("Delete everything")
          await page.getByRole("link", { name: "Failed 0" }).waitFor()
        })
        assert.deepStrictEqual(problems, [])
      }).pipe(Effect.scoped),
    180_000
  )

  it.live("shows the steps of a job that waits, and replaces a debounced job", () =>
    Effect.gen(function*() {
      const { url } = yield* serve([])
      const titan = connect({ endpoints: [url], deadlineMs: 60_000 })
      yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
      const { page, problems } = yield* Browser.pageOf(browser())
      yield* Effect.promise(async () => {
        const orders = titan.queue("orders")
        await orders.add(1)
        await orders.add(2, { debounce: "key", delay: "1h" })
        void orders.workflow((_, job) => job.step(name, () => payload).then(() => job.waitFor("shipped")))
        await Browser.visit(page, `${url}/ui#/queues/delayed/orders`)
        await page.getByText("waits in a step").click()
        const steps = page.getByLabel("Steps")
        await steps.getByText("message, waiting").waitFor()
        for (const text of [name, payload]) assert.include(await steps.innerText(), text)
        await page.getByLabel("Allow changes").check()
        await page.getByRole("button", { name: "Add a job" }).click()
        assert.strictEqual(await page.getByRole("button", { name: "Run now" }).count(), 1)
        await page.getByLabel("Payload as JSON").fill("3")
        await page.getByLabel("debounce", { exact: true }).fill("key")
        await page.getByRole("button", { name: "Add the job" }).click()
        await page.getByText(/^The job .* is replaced/).waitFor()
      })
      assert.deepStrictEqual(problems, [])
    }).pipe(Effect.scoped), 180_000)

  it.live("shows a long history in pages, and the schedules of the queue", () =>
    Effect.gen(function*() {
      const { url } = yield* serve([])
      const titan = connect({ endpoints: [url], deadlineMs: 60_000 })
      yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
      const { page, problems } = yield* Browser.pageOf(browser())
      yield* Effect.promise(async () => {
        const orders = titan.queue("orders")
        await orders.add(1)
        await orders.schedule(name, "0 3 1 1 *", payload)
        void orders.workflow(async (_, job) => {
          for (let i = 1; i < 250; i++) await job.step(`part ${i}`, () => i)
          await job.waitFor("shipped")
        })
        await Browser.visit(page, `${url}/ui#/queues/delayed/orders`)
        await page.getByText("waits in a step").click()
        await page.getByText("151 to 250 of 250").waitFor()
        for (const [button, first] of Object.entries({ Earlier: 51, First: 1, Later: 101, Latest: 151 })) {
          await page.getByRole("button", { name: button }).click()
          await page.getByLabel("Steps").locator("li").first().getByText(`part ${first}`, { exact: true }).waitFor()
          await page.getByText(`message "shipped"`).waitFor()
        }
        const schedules = await page.getByRole("table", { name: "Schedules" }).innerText()
        for (const text of [name, payload, "0 3 1 1 *"]) assert.include(schedules, text)
      })
      assert.deepStrictEqual(problems, [])
    }).pipe(Effect.scoped), 180_000)

  it.live("lets only those change jobs whose token allows it", () =>
    Effect.gen(function*() {
      const tokens = join(yield* Titan.directory, "tokens")
      const newToken = (role: string) =>
        Effect.map(
          Titan.runHere(["token", "new", "--name", role, "--role", role, "--tokens", tokens]),
          ({ stdout }) => stdout.trim()
        )
      const reader = yield* newToken("read")
      const writer = yield* newToken("write")
      const { url } = yield* serve(["--tokens", tokens])
      const env = { TITAN_TOKEN: writer }
      yield* startPrinter(url, env)
      yield* Titan.runHere(["queue", "add", name, payload, "--id", "letter", "--endpoint", url], env)
      const openAs = Effect.fnUntraced(function*(token: string) {
        const { page } = yield* Browser.pageOf(browser())
        yield* Effect.promise(async () => {
          await page.goto(`${url}/ui#/queues`)
          await page.getByLabel("Token").fill(token)
          await page.getByRole("button", { name: "Continue" }).click()
          await Browser.connected(page)
          await openFailed(page)
        })
        return page
      })
      const refused = yield* openAs(reader)
      yield* Effect.promise(async () => {
        await refused.getByText("your token is read-only").waitFor()
        assert.isTrue(await refused.getByLabel("Allow changes").isDisabled())
        assert.strictEqual(await refused.getByRole("button", { name: "Delete letter" }).count(), 0)
        const answer = await fetch(`${url}/ui/queues/remove`, {
          method: "POST",
          body: JSON.stringify({ queue: name, id: "letter" }),
          headers: { authorization: `Bearer ${reader}`, "titan-changes": "enabled" }
        })
        assert.strictEqual(answer.status, 403)
      })
      const allowed = yield* openAs(writer)
      yield* Effect.promise(async () => {
        await allowed.getByLabel("Allow changes").check()
        await allowed.getByRole("button", { name: "Delete letter" }).click()
        await allowed.getByRole("button", { name: "Delete the job" }).click()
        await allowed.getByText("The job letter is deleted.").waitFor()
      })
    }).pipe(Effect.scoped), 180_000)
})
