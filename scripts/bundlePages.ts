/**
 * Bundles the pages for browsers into `dist/ui`: the dashboard, which servers send in parts, and
 * the diagram of a test run, which is one file. Both contain everything that they need.
 */
import { globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { build } from "rolldown"
import { licensesOf } from "./bundleLicenses.ts"

const source = join(import.meta.dirname, "../src/ui")
const dist = join(import.meta.dirname, "../dist/ui")

const read = (path: string): string => readFileSync(join(source, path), "utf8")

/** Removes comments, indentation and empty lines. */
const minifyCss = (text: string): string =>
  text.replaceAll(/\/\*[^]*?\*\//g, "").replaceAll(/^\s+|\s+$/gm, "").replaceAll(/\n+/g, "\n")

/** Returns the script of a page. `</script` would end the element that contains it. */
const script = async (input: string): Promise<string> => {
  const { output: [{ code, moduleIds }] } = await build({
    input: join(source, input),
    platform: "browser",
    logLevel: "warn",
    write: false,
    checks: { bundlerTimings: false },
    tsconfig: join(source, "tsconfig.json"),
    output: { format: "iife", comments: false, minify: true, codeSplitting: false }
  })
  return `/*\n${licensesOf(moduleIds)}*/\n${code}`.replaceAll("</script", String.raw`<\/script`)
}

/** Returns the common styles and those of a page, which lie beside its modules. */
const styles = (page: string): string =>
  minifyCss(["style/base.css", ...globSync(`${page}/**/*.css`, { cwd: source }).toSorted()].map(read).join("\n"))

mkdirSync(dist, { recursive: true })
writeFileSync(join(dist, "dashboard.html"), read("dashboard/dashboard.html"))
writeFileSync(join(dist, "dashboard.js"), await script("dashboard/main.tsx"))
writeFileSync(join(dist, "dashboard.css"), styles("dashboard"))

const picture = await script("picture/main.tsx")
writeFileSync(
  join(dist, "picture.html"),
  read("picture/picture.html")
    .replace("/* styles */", () => styles("picture"))
    .replace("/* script */", () => picture)
)
