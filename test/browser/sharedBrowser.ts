/** Lets the tests of a file share one browser, because it takes longer to start than a server. */
import { afterAll, afterEach, assert, beforeAll } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type { Browser as Chromium } from "playwright-core"
import { describeWith } from "../tools/describeWith.ts"
import * as Browser from "./Browser.ts"

let running: Chromium | undefined

export const browser = (): Chromium => running ?? assert.fail("only tests in describeInBrowser have a browser")

/** Declares tests that use `browser()`. Its windows close after each test. */
export const describeInBrowser = (title: string, tests: () => void): void =>
  describeWith(["Chromium"], title, () => {
    const scope = Scope.makeUnsafe()
    beforeAll(async () => void (running = await Effect.runPromise(Scope.provide(Browser.open, scope))))
    afterEach(() => Promise.all(browser().contexts().map((context) => context.close())))
    afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))
    tests()
  })
