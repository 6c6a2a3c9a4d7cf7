import { afterEach, assert, describe, it, vi } from "@effect/vitest"
import { KeyBrowser } from "../../../src/ui/dashboard/keys/KeyBrowser.ts"

afterEach(() => void vi.unstubAllGlobals())

const answerWith = (count: number) =>
  vi.stubGlobal("fetch", () => Promise.resolve(Response.json({ revision: 1, results: [{ count }, { items: [] }] })))

describe("KeyBrowser", () => {
  it("reads a prefix again if the user retries after its next page has failed", async () => {
    const browser = new KeyBrowser(() => {})
    browser.listings.set("", { prefix: "", start: "", entries: [], next: "m", count: 1 })
    vi.stubGlobal("fetch", () => Promise.reject(new Error("down")))
    await browser.more("")
    assert.include(browser.problems.get(""), "does not answer")
    answerWith(7)
    await browser.expand("")
    assert.deepStrictEqual([browser.problems.size, browser.listings.get("")?.count], [0, 7])
  })
})
