import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { options } from "../../vitest.config.ts"
import { parts } from "./parts.ts"

describe("npm run test:long", () => {
  it("runs every tag that the other commands leave out", () => {
    const isLong = (name: string) => name.startsWith("long/")
    const tags = options.test?.tags?.map(({ name }) => name) ?? []
    assert.sameMembers(parts.flatMap(({ commands }) => commands.flat()).filter(isLong), tags.filter(isLong))
  })

  it("has the parts that CONTRIBUTING.md lists", () => {
    const text = readFileSync(join(import.meta.dirname, "../../CONTRIBUTING.md"), "utf8")
    const section = text.split("## Long checks")[1]?.split("\n## ")[0] ?? ""
    assert.deepStrictEqual(section.match(/(?<=^\| `)\w+/gm), parts.map(({ name }) => name))
  })

  it("refuses an unknown part before it runs any", { tags: "slow" }, () => {
    const args = [join(import.meta.dirname, "main.ts"), "model", "modle"]
    const { status, stderr, stdout } = spawnSync(process.execPath, args, { encoding: "utf8", timeout: 30_000 })
    assert.deepStrictEqual([status, stdout], [2, ""])
    assert.match(stderr, /^There is no part modle\.\n[^]*\n {2}model /)
  })

  it("fails at once if a tool of a part is missing", { tags: "slow" }, () => {
    const args = [join(import.meta.dirname, "main.ts"), "upgrades"]
    const { status, stderr } = spawnSync(process.execPath, args, {
      encoding: "utf8",
      env: { PATH: "" },
      timeout: 30_000
    })
    assert.deepStrictEqual([status, stderr], [
      1,
      "Nothing was run. This check needs the git history: run npm run test:tools\n"
    ])
  })
})
