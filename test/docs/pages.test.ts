/**
 * Runs the commands in the pages of `docs/`: every `sh` fence that is not marked `no-run`.
 *
 * @module-tag slow
 */
import { assert, describe, it, layer } from "@effect/vitest"
import * as Pages from "./Pages.ts"
import * as Shell from "./Shell.ts"
import { isShown } from "./Shown.ts"
import * as Workshop from "./Workshop.ts"

/** This page replaces servers of the cluster that pages share, so it runs last. */
const isLast = ({ path }: Pages.Page) => path === "docs/how-to/members.md"

const tutorialsInCi = /\/node\.md$/
const longGuides =
  /\/how-to\/(?:backup|change-machines|job-queue|lost-quorum|monitor|teams|test-in-memory|timeouts|tls|upgrade)\.md$/

/** These pages take longest, so CI leaves them to the long checks. */
const isLong = ({ path }: Pages.Page) =>
  path.startsWith("docs/tutorials/")
    ? !tutorialsInCi.test(path)
    : longGuides.test(path) || path === "docs/reference/files.md"

const pages = Pages.all.filter((page) => page.fences.some(Shell.isRun))

layer(Workshop.layer, { timeout: "2 minutes", excludeTestServices: true })("the pages of docs/", (it) => {
  for (const page of [...pages.filter((one) => !isLast(one)), ...pages.filter(isLast)]) {
    it.effect(`${page.path} shows the real output`, () => Shell.run(page), {
      concurrent: !isLast(page),
      tags: isLong(page) ? "long/tutorials" : "slow",
      timeout: 600_000
    })
  }
})

describe("the output on a page", () => {
  it("may omit only lines and parts of lines that are marked", () => {
    assert.isTrue(isShown("a … c\n…\nz\n", "a b c\nd\ne\nz\n"))
    assert.isTrue(isShown(`{"revision":3}`, `{"revision":12}`))
    for (const printed of ["a c\nz", "a b c\nd", "a b c d\nz", "0\na b c\nz"]) {
      assert.isFalse(isShown("a … c\n…\nz\n", printed), printed)
    }
  })
})
