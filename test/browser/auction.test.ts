/**
 * Two pages of `examples/auction` bid against each other, while its servers die and are replaced.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { setTimeout } from "node:timers/promises"
import type { Page } from "playwright-core"
import * as Servers from "../examples/auctionServers.ts"
import { until } from "../examples/walletServers.ts"
import * as Browser from "./Browser.ts"
import { browser, describeInBrowser } from "./sharedBrowser.ts"

/** In version 2, a bid of a million dollars closes its lot a second later. */
const version2 = `
import * as Result from "effect/Result"
import { Machine } from "titan-raft"
import { Auction, procedures } from "./auction.ts"
import * as V1 from "./handlers.ts"

const Next = Machine.make("auction", { ...procedures, version: 2, previous: Auction })

const NextLive = Next.implement({ state: V1.State, initial: V1.initial, usesTime: true, roles: { Close: "admin" } })({
  ...V1.handlers,
  Bid: (state, bid, at) =>
    Result.map(V1.handlers.Bid(state, bid, at), (done) => bid.cents < 100_000_000 ? done : {
      ...done,
      timers: { ["close " + bid.lot]: { atMs: at.timeMs + 1000, command: { _tag: "Close", lot: bid.lot } } }
    })
})

export const AuctionLive = Machine.upgrade(V1.AuctionLive, NextLive)
export { Next as Auction }
`

const nextRelease = Effect.map(Servers.copy, (folder) => {
  writeFileSync(join(folder, "version2.ts"), version2)
  for (const [file, old] of [["main.ts", "handlers"], ["api.ts", "auction"], ["sales.ts", "auction"]] as const) {
    const path = join(folder, file)
    writeFileSync(path, readFileSync(path, "utf8").replace(`"./${old}.ts"`, `"./version2.ts"`))
  }
  return folder
})

const title = `<img src="x"> A lamp`

const recordPrices = `
  window.prices = []
  const price = document.getElementById("price")
  new MutationObserver((changes) => {
    for (const { addedNodes: [text] } of changes) prices.push(Number(text.data.replace(/\\D/g, "")))
  }).observe(price, { childList: true })`

const enter = async (page: Page, user: string, password: string = `password-of-${user}`): Promise<void> => {
  await page.getByLabel("Name").fill(user)
  await page.getByLabel("Password").fill(password)
  await page.getByRole("button", { name: "Sign in" }).click()
}

const signOut = (page: Page): Promise<void> => page.getByRole("button", { name: "Sign out" }).click()

const signIn = Effect.fnUntraced(function*(url: string, user: string) {
  const { page, problems } = yield* Browser.pageOf(browser())
  page.setDefaultTimeout(90_000)
  yield* Effect.promise(async () => {
    await page.goto(url)
    await enter(page, user)
    await page.getByRole("button", { name: "Sign out" }).waitFor()
  })
  return { page, problems, user, accepted: [] as Array<number> }
})

const sell = async (page: Page, name: string): Promise<void> => {
  await page.getByLabel("Title").fill(name)
  await page.getByLabel("Starting price").fill("1")
  await page.getByRole("button", { name: "Open the lot" }).click()
  await page.getByRole("heading", { name }).waitFor()
}

/** Adds ten lots to the first one, and pages through them at the width of a phone. */
const turnPages = async (page: Page): Promise<void> => {
  await page.setViewportSize({ width: 360, height: 700 })
  for (let id = 2; id <= 11; id++) await sell(page, String(id).padEnd(80, "W"))
  const turns = [["Newest", 11, 10], ["Next page", 1, 1], ["First page", 11, 10], ["Ending soonest", 2, 10]] as const
  for (const [name, first, count] of turns) {
    await page.getByRole("button", { name }).click()
    await page.locator(`#lots a:first-child[href="#${first}"]`).waitFor()
    assert.strictEqual(await page.getByRole("link").count(), count)
  }
  assert.strictEqual(await page.evaluate("document.documentElement.scrollWidth"), 360)
}

/** Returns whether the bid was accepted. */
const bid = async (page: Page, dollars: number): Promise<boolean> => {
  await page.getByLabel("Your bid").fill(String(dollars))
  await page.getByRole("button", { name: "Bid", exact: true }).click()
  const reply = await page.locator("#reply", { hasNotText: "Sending" }).textContent() ?? ""
  assert.match(reply, /was accepted|has been outbid|was too low/)
  return !reply.includes("was too low")
}

describeInBrowser("the auction in a browser", () => {
  it.live("two pages bid through a killed leader and a release with a new version", () =>
    Effect.gen(function*() {
      const [first, second] = yield* Effect.all([Servers.copy, nextRelease], { concurrency: 2 })
      const servers = yield* Servers.make(3, first)
      const leader = yield* servers.leader
      const urlAt = (step: number) => servers.urls[(leader + step) % 3] ?? assert.fail()
      const eve = yield* signIn(urlAt(2), "eve")
      const ada = yield* signIn(urlAt(0), "ada")
      const bob = yield* signIn(urlAt(1), "bob")
      const bidders = [ada, bob]
      yield* Effect.promise(async () => {
        await sell(eve.page, title)
        for (const { page } of bidders) {
          await page.evaluate(recordPrices)
          await page.getByRole("link", { name: title }).click()
          await page.getByRole("heading", { name: title }).waitFor()
        }
      })

      const race = { dollars: 0, isOver: false }
      const bidding = yield* Effect.forkChild(
        Effect.forEach(bidders, ({ accepted, page }) =>
          Effect.promise(async () => {
            while (!race.isOver) {
              const dollars = ++race.dollars
              if (await bid(page, dollars)) accepted.push(dollars)
            }
          }), { concurrency: 2 })
      )
      const bothGoOn = Effect.suspend(() => {
        const { dollars } = race
        const hasGoneOn = until(() => bidders.every(({ accepted }) => (accepted.at(-1) ?? 0) > dollars))
        return Effect.raceFirst(hasGoneOn, Fiber.join(bidding))
      })

      yield* bothGoOn
      assert.strictEqual(yield* servers.leader, leader, "Ada's page is connected to the leader")
      yield* servers.stop(leader, "SIGKILL")
      yield* bothGoOn
      yield* servers.start(leader)
      for (const i of [0, 1, 2]) {
        yield* servers.stop(i, "SIGTERM")
        yield* servers.start(i, second)
        yield* bothGoOn
      }
      yield* servers.switched(2)
      yield* bothGoOn
      race.isOver = true
      yield* Fiber.join(bidding)

      yield* Effect.promise(async () => {
        assert.isTrue(await bid(bob.page, 1_000_000))
        await bob.page.getByText("You have won").waitFor()
        for (const { page } of [ada, eve]) await page.getByText("Sold to bob").waitFor()
        for (const { accepted, page, problems } of bidders) {
          // A lost bid would lower this count, and a repeated one would come back as too low.
          assert.strictEqual(await page.textContent("#bids"), `${ada.accepted.length + bob.accepted.length + 1} bids`)
          const prices = await page.evaluate<Array<number>>("prices")
          assert.deepStrictEqual(prices, prices.toSorted((a, b) => a - b))
          assert.isAbove(new Set(prices).size, accepted.length / 2)
          assert.strictEqual(prices.at(-1), 100_000_000)
          assert.strictEqual(await page.locator("img").count(), 0)
          assert.deepStrictEqual(problems, [])
        }
      })
      yield* until(() => servers.sales.length > 0)
      const [sale] = servers.sales
      assert.isString(sale?.id)
      assert.deepStrictEqual(sale?.sold, { _tag: "Sold", lot: 1, seller: "eve", winner: "bob", cents: 100_000_000 })

      yield* Effect.promise(() => turnPages(eve.page))

      for (const i of [1, 2]) yield* servers.stop(i, "SIGKILL")
      // The last server has no quorum, so it must not keep pages that would miss new bids.
      const [origin] = servers.urls
      yield* Effect.promise(async () => {
        const statusOfSocket = async () => (await fetch(`${origin}/socket`, { headers: { origin } })).status
        while (await statusOfSocket() !== 503) await setTimeout(100)
        await eve.page.getByText("Prices may be out of date").waitFor()
      })
    }), 240_000)

  it.live(
    "keeps links and names, updates its messages, and signs out all tabs without their first server",
    () =>
      Effect.gen(function*() {
        const servers = yield* Servers.make(3, yield* Servers.copy)
        const [first, second = "", third = ""] = servers.urls
        const { page: eve } = yield* signIn(second, "eve")
        const { page: bob } = yield* signIn(third, "bob")
        const { page: ada, problems } = yield* Browser.pageOf(browser())
        const otherTab = yield* Effect.promise(() => ada.context().newPage())
        const warning = (hasText: string) => ada.locator(".warning", { hasText }).waitFor()

        yield* Effect.promise(async () => {
          await ada.goto(`${first}/#1`)
          await enter(ada, "ada", "wrong")
          await warning("The name or the password is wrong.")
          assert.strictEqual(await ada.getByLabel("Name").inputValue(), "ada")
          await enter(ada, "ada")
          await warning("There is no such lot.")

          await eve.getByLabel("Title").fill("   ")
          assert.strictEqual(await eve.locator("#item:invalid").count(), 1)
          await sell(eve, "A lamp")
          await ada.getByRole("heading", { name: "A lamp" }).waitFor()
          assert.isFalse(await ada.getByText("There is no such lot.").isVisible())

          await bob.getByRole("link", { name: "A lamp" }).click()
          assert.isTrue(await bid(ada, 2))
          assert.strictEqual(await ada.locator("#reply.warning").count(), 0)
          await bid(bob, 3)
          await warning("Your bid of $2.00 for lot 1 has been outbid.")
          await bid(ada, 3)
          await warning("Bid at least $3.01.")
          await bid(bob, 4)
          await warning("Bid at least $4.01.")

          await otherTab.goto(`${second}/#1`)
          await otherTab.getByLabel("Your bid").fill("9")
        })

        yield* servers.stop(0, "SIGKILL")
        yield* Effect.promise(async () => {
          // This bid leaves in the same tick as the sign-out, before the tab's timer can notice it.
          await otherTab.evaluate(`for (const id of ["#logout", "#bid button"]) document.querySelector(id).click()`)
          for (const tab of [ada, otherTab]) await tab.getByRole("button", { name: "Sign in" }).waitFor()
        })

        // The form for signing in must outlive its server too.
        yield* servers.start(0)
        const moved = ada.waitForEvent("websocket")
        yield* servers.stop(servers.urls.indexOf(new URL(ada.url()).origin), "SIGKILL")
        yield* Effect.promise(async () => {
          await moved
          await enter(ada, "ada")
          for (const tab of [ada, otherTab]) await tab.getByRole("heading", { name: "A lamp" }).waitFor()
          assert.strictEqual(await ada.textContent("#bids"), "3 bids")
          await signOut(ada)
          await otherTab.getByRole("button", { name: "Sign in" }).waitFor()
          assert.deepStrictEqual(problems, [])
        })
      }),
    120_000
  )

  it.live("a page follows a sign-in as another user in another tab", () =>
    Effect.gen(function*() {
      const servers = yield* Servers.make(1, yield* Servers.copy)
      const [origin] = servers.urls
      const { page } = yield* signIn(origin, "ada")
      const form = { user: "bob", password: "password-of-bob" }
      yield* Effect.promise(async () => {
        await page.request.post(`${origin}/login`, { form, headers: { origin } })
        await page.locator("#me", { hasText: "bob" }).waitFor()
        await sell(page, "Bob's lamp")
        assert.strictEqual(await page.textContent("#about"), "Lot 1, offered by bob")
      })
    }), 240_000)
})
