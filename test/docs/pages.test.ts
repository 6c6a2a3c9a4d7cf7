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

/** These commands replace servers of the cluster that pages share, so they run last. */
const isLast = ({ name }: Pages.Walkthrough) => name === "members"

const all = Pages.all.flatMap(Pages.walkthroughsOf).filter(({ fences }) => fences.some(Shell.isRun))

layer(Workshop.layer, { timeout: "2 minutes", excludeTestServices: true })("the pages of docs/", (it) => {
  for (const part of [...all.filter((one) => !isLast(one)), ...all.filter(isLast)]) {
    it.effect(`${part.path} shows the real output${part.name && ` of ${part.name}`}`, () => Shell.run(part), {
      concurrent: !isLast(part),
      tags: part.isLong ? "long/tutorials" : "slow",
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
