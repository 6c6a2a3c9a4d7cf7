/** @module-tag long/tools */
import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { root } from "./Tools.ts"

/** Runs the tests of a file that needs promtool, on a machine without it. */
const runWith = (CI: string) => {
  const args = ["node_modules/vitest/vitest.mjs", "run", "test/monitoring.test.ts", "--reporter=verbose"]
  return spawnSync(process.execPath, args, { cwd: root, env: { CI, NO_COLOR: "1", PATH: "" }, encoding: "utf8" })
}

describe("a test whose tool is missing", () => {
  it("fails the run in CI, and says how to install the tool", () => {
    const { status, stdout } = runWith("true")
    assert.match(stdout, /× .* needs promtool: run npm run test:tools/)
    assert.strictEqual(status, 1)
  })

  it("is skipped elsewhere", () => {
    const { status, stdout } = runWith("")
    assert.match(stdout, /↓ .* needs promtool: run npm run test:tools/)
    assert.strictEqual(status, 0)
  })
})
