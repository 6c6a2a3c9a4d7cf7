/**
 * Shows the consumers and procedures of a machine in a browser, and runs its queries.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import type { Page } from "playwright-core"
import { Machine, Server, StateMachine } from "../../src/index.ts"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import * as Titan from "../cli/titan.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

const markup = "<img src=x onerror=alert(1)>"

class NoItem extends Schema.TaggedError<NoItem>()("NoItem", { item: Schema.String }) {}

const Shop = Machine.make("shop", {
  commands: [
    Rpc.make("Deliver", {
      payload: { order: Schema.String, item: Schema.String, count: Schema.Int },
      primaryKey: ({ order }) => order
    })
  ],
  queries: [
    Rpc.make("Stock", { payload: { item: Schema.String }, success: Schema.Int, error: NoItem }),
    Rpc.make("Items", { success: Schema.Array(Schema.String) })
  ],
  event: Schema.String
})

const shop = Shop.implement({ state: Schema.Record(Schema.String, Schema.Int), initial: {} })({
  Deliver: (stock, { count, item }) => Result.succeed({ state: { ...stock, [item]: count }, events: [item] }),
  Stock: (stock, { item }) => Result.fromNullishOr(stock[item], () => new NoItem({ item })),
  Items: (stock) => Result.succeed(Object.keys(stock))
})

const start = Effect.gen(function*() {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const directory = yield* Titan.directory
  const reader = Tokens.create("reader", "read")
  const team = Tokens.create("team", "read", { only: ["machine:shop"] })
  const tokens = join(directory, "tokens")
  writeFileSync(tokens, `${reader.line}\n${team.line}\n`, { mode: 0o600 })
  const machines = {
    shop,
    plain: StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: Math.max })
  }
  const server = Server.layer({ id: "n1", peers: { n1: url }, directory: join(directory, "n1"), tokens, machines })
  const mail = Shop.layerConsumer("mail", { start: "oldest" }, (item) => Effect.fail(`no mail for ${item}`))
  const services = yield* Layer.build(mail.pipe(Layer.provideMerge(Shop.layerClient()), Layer.provide(server)))
  const client = yield* Effect.provide(Shop.client, services)
  yield* client.Deliver({ order: "1", item: markup, count: 7 })
  return { reader: reader.token, team: team.token, url }
})

const open = async (page: Page, url: string, token: string): Promise<void> => {
  await page.goto(`${url}/ui`)
  await page.getByLabel("Token").fill(token)
  await page.keyboard.press("Enter")
  await Browser.connected(page)
  await page.getByRole("region", { name: "State machines" }).getByRole("link", { name: "shop" }).click()
}

const procedure = (page: Page, name: string) => page.getByRole("listitem", { name, exact: true })

const askStock = async (page: Page, payload: unknown, expected: RegExp): Promise<void> => {
  await page.getByLabel("Payload of Stock").fill(JSON.stringify(payload))
  await page.getByRole("button", { name: "Run Stock" }).click()
  await procedure(page, "Stock").getByRole("status").filter({ hasText: expected }).waitFor()
}

describeInBrowser("the page Machines", () => {
  it.live(
    "shows consumers and procedures as text, and runs queries with a read token and a limited one",
    () =>
      Effect.gen(function*() {
        const { reader, team, url } = yield* start
        const { page, problems } = yield* Browser.pageOf(browser())
        const limited = yield* Browser.pageOf(browser(), { width: 390 })
        yield* Effect.promise(async () => {
          await open(page, url, reader)
          await page.getByText("1 idempotency key", { exact: true }).waitFor()
          await page.getByRole("cell", { name: /^1 event, \d+ bytes of 64 MiB$/ }).waitFor()
          await page.getByRole("cell", { name: `no mail for ${markup}` }).waitFor()

          const deliver = procedure(page, "Deliver")
          await deliver.getByText(`titan machine call shop Deliver '{"order":"","item":"","count":0}'`).waitFor()
          assert.deepStrictEqual(await deliver.locator(".badge").allTextContents(), [
            "command",
            "role write",
            "idempotency key"
          ])
          assert.strictEqual(await deliver.getByRole("button", { name: "Run" }).count(), 0)
          assert.deepStrictEqual(await procedure(page, "Stock").getByRole("definition").allTextContents(), [
            "{ item: string }",
            "integer",
            `{ _tag: "NoItem", item: string }`
          ])

          assert.strictEqual(await page.getByLabel("Payload of Stock").inputValue(), `{"item":""}`)
          await askStock(page, { item: markup }, /^7$/)
          await askStock(page, { item: "lamp", colour: "red" }, /^Titan reports an error.*colour/s)
          await askStock(page, { item: "lamp" }, /one of its errors.*"NoItem".*"lamp"/s)
          await page.getByRole("button", { name: "Run Items" }).click()
          await procedure(page, "Items").getByText(markup).waitFor()
          await page.getByRole("link", { name: /^plain/ }).click()
          await page.getByText("The leader describes no procedures").waitFor()

          await open(limited.page, url, team)
          await askStock(limited.page, { item: markup }, /^7$/)
          await limited.page.getByText("a limited token can't see the cause", { exact: true }).waitFor()
          await limited.page.goto(`${url}/ui#/machines/plain`)
          await limited.page.getByText("This cluster has no state machine plain that your token may see").waitFor()
        })
        assert.deepStrictEqual([...problems, ...limited.problems], [])
      }).pipe(Effect.provide(Logger.layer([]))),
    180_000
  )
})
