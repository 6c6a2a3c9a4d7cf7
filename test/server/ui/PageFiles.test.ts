/** Tests the files of the dashboard in a bundled program. */
import { assert, describe, it, onTestFinished } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { build } from "rolldown"

const program = `
  import * as Effect from "effect/Effect"
  import { answer } from ${JSON.stringify(join(import.meta.dirname, "../../../src/server/ui/PageFiles.ts"))}
  Effect.runPromise(answer({ headers: {} }, "/ui"))
    .then(({ body, status }) => console.log(status, Buffer.from(body.body).toString()))
`

describe("a CommonJS bundle without import.meta", () => {
  it("says how to add the dashboard, and then finds it", async () => {
    const root = mkdtempSync(join(tmpdir(), "titan-bundle-"))
    onTestFinished(() => rmSync(root, { recursive: true }))
    const folder = join(root, "a/b/c")
    const input = join(root, "main.mjs")
    const file = join(folder, "bundle.cjs")
    writeFileSync(input, program)
    await build({
      input,
      platform: "node",
      resolve: { modules: [join(import.meta.dirname, "../../../node_modules")] },
      // esbuild leaves `import.meta` empty in CommonJS.
      transform: { define: { "import.meta.dirname": "undefined" } },
      output: { file, format: "cjs" }
    })
    const run = () => execFileSync(process.execPath, [file], { encoding: "utf8" })
    assert.match(run(), /^404 .*copy titan-raft\/dist\/ui/)
    mkdirSync(join(folder, "ui"))
    writeFileSync(join(folder, "ui/dashboard.html"), "the page")
    assert.strictEqual(run(), "200 the page\n")
  })
})
