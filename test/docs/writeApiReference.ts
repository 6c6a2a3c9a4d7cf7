/**
 * `npm run docs:api`: writes the API reference and the help of all commands to `docs/api/`, which
 * is not tracked.
 */
import * as Effect from "effect/Effect"
import { mkdirSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join, resolve } from "node:path"
import { helpPage } from "../reference/pages.ts"
import * as ApiReference from "./ApiReference.ts"

const folder = resolve(import.meta.dirname, "../../docs/api")
const pages = new Map(ApiReference.pages()).set("commands.md", await Effect.runPromise(helpPage))
rmSync(folder, { recursive: true, force: true })
for (const [path, text] of pages) {
  mkdirSync(dirname(join(folder, path)), { recursive: true })
  writeFileSync(join(folder, path), text)
}
process.stdout.write(`${pages.size} pages in docs/api\n`)
