/** A real browser for tests of pages: Debian's Chromium, or the one that `CHROMIUM` names. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { type Browser, chromium, type Page } from "playwright-core"
import { type LocalCluster, patient } from "../processes/LocalCluster.ts"
import * as Processes from "../processes/withCluster.ts"
import * as Tools from "../tools/Tools.ts"

/** Chromium looks for updates and other hosts unless it is told not to. */
const args = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync"
]

export const open: Effect.Effect<Browser, never, Scope.Scope> = Effect.acquireRelease(
  Effect.promise(() => chromium.launch({ executablePath: Tools.pathOf("Chromium"), args })),
  (browser) => Effect.promise(() => browser.close())
)

export interface PageOptions {
  readonly width?: number
  readonly height?: number
  readonly colorScheme?: "light" | "dark"
}

/**
 * Opens a page in a window of its own. `problems` has every error of its scripts, and every request
 * that it was not allowed to make.
 */
export const pageOf = (browser: Browser, { colorScheme = "light", height = 900, width = 1280 }: PageOptions = {}) =>
  Effect.promise(async (): Promise<{ readonly page: Page; readonly problems: ReadonlyArray<string> }> => {
    const context = await browser.newContext({ viewport: { width, height }, colorScheme })
    const page = await context.newPage()
    const problems: Array<string> = []
    page.on("pageerror", ({ message }) => problems.push(message))
    page.on("console", (line) => {
      if (line.text().includes("Content Security Policy")) problems.push(line.text())
    })
    return { page, problems }
  })

/**
 * Waits for the first state of the cluster. The header grows with it, and a click in that moment
 * would miss its target.
 */
export const connected = (page: Page): Promise<void> => page.locator("header .sentence").waitFor()

/** Opens a page of the dashboard that needs no token. */
export const visit = async (page: Page, url: string): Promise<void> => {
  await page.goto(url)
  await connected(page)
}

/**
 * Runs a test with three servers. With the default timeouts, the load of a starting browser could
 * cause an election.
 */
export const withCluster = <A, E>(use: (cluster: LocalCluster) => Effect.Effect<A, E>) =>
  Processes.withCluster(use, patient)

/** Runs a test with a cluster of one server. */
export const withServer = <A, E>(use: (cluster: LocalCluster) => Effect.Effect<A, E>) =>
  Processes.withCluster(use, [], undefined, 1)
