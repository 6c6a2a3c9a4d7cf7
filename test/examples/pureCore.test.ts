import { assert, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import { readFileSync } from "node:fs"

it("examples/pure-core.ts keeps both commands through a crash, and prints what the manual shows", () => {
  const printed = execFileSync(process.execPath, ["examples/pure-core.ts"], { encoding: "utf8" })
  assert.match(printed, /down.*\nrestart: n\d leads, and the totals are 5, 5, 5\n$/)
  assert.include(readFileSync("docs/ARCHITECTURE.md", "utf8"), printed)
})
