/**
 * Calls `examples/wallet` from a page.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { rolldown } from "rolldown"
import * as Servers from "../examples/walletServers.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const html = `<!doctype html>
<form>
  <label>Token <input name="token"></label>
  <label>Key <input name="key"></label>
  <label>Cents <input name="cents" type="number"></label>
  <button>Pay Bob</button>
</form>
<ol></ol>
<script type="module">
  import { transfer } from "/page.js"
  document.forms[0].onsubmit = async (event) => {
    event.preventDefault()
    const { token, key, cents } = event.target.elements
    const textContent = await transfer(token.value, key.value, cents.valueAsNumber).catch(String)
    document.querySelector("ol").append(Object.assign(document.createElement("li"), { textContent }))
  }
</script>`

const script = Effect.promise(async () => {
  const build = await rolldown({
    tsconfig: false,
    input: join(import.meta.dirname, "walletPage.ts"),
    platform: "browser",
    resolve: { conditionNames: ["titan-source", "browser", "import"] }
  })
  const { output: [chunk] } = await build.generate().finally(() => build.close())
  return chunk.code
})

const steps = [
  ["token-of-ada", "rent", "30", "Transfer 1 left 20 cents. The balance is 20."],
  ["token-of-ada", "rent", "30", "Transfer 1 left 20 cents. The balance is 20."],
  ["token-of-ada", "rent", "5", "This key belongs to another transfer."],
  ["token-of-ada", "food", "30", "You have only 20 cents."],
  ["token-of-eve", "rent", "30", "eve has no account."],
  ["expired", "rent", "30", "Sign in first."],
  ["token-of-ada", "tea", "5", "Transfer 2 left 15 cents. The balance is 15."],
  ["token-of-ada", "rent", "30", "Transfer 1 left 20 cents. The balance is 15."]
] as const

describeInBrowser("the wallet in a browser", () => {
  it.live("pays a repeated transfer once, and gets typed errors", () =>
    Effect.gen(function*() {
      const starting = Effect.flatMap(Servers.bundle(Servers.main), (program) => Servers.make(1, program))
      const [servers, code] = yield* Effect.all([starting, script], { concurrency: 2 })
      for (const user of ["ada", "bob"]) {
        yield* Servers.insist(servers, "/deposits", { user, key: "opening", body: { cents: 50 } })
      }
      const [url] = servers.urls
      const { page, problems } = yield* Browser.pageOf(browser())
      yield* Effect.promise(async () => {
        await page.route(`${url}/page.js`, (route) => route.fulfill({ contentType: "text/javascript", body: code }))
        await page.route(`${url}/`, (route) => route.fulfill({ contentType: "text/html", body: html }))
        await page.goto(url)
        for (const [i, [token, key, cents, outcome]] of steps.entries()) {
          await page.getByLabel("Token").fill(token)
          await page.getByLabel("Key").fill(key)
          await page.getByLabel("Cents").fill(cents)
          await page.getByRole("button").click()
          assert.strictEqual(await page.getByRole("listitem").nth(i).textContent(), outcome)
        }
      })
      assert.deepStrictEqual(problems, [])

      // A caller that names another account still pays from its own.
      const payload = { account: "ada", key: "named", to: "bob", cents: 1 }
      const body = { _tag: "Request", id: "1", tag: "Transfer", payload, headers: [] }
      const [, reply] = yield* Servers.ask(`${url}/rpc`, { user: "eve", body })
      assert.include(JSON.stringify(reply), `{"_tag":"NoAccount","account":"eve"}`)
    }))
})
