/**
 * Leaves the script `prepare` out of package.json while npm packs it: `prepack` calls this module
 * with `pack`, and `postpack` with `restore`. An installation from git needs the script to build,
 * but npm would warn about it at every installation of the package.
 *
 * npm doesn't run `postpack` after a failure or an interruption, so `pack` first restores, too.
 */
import { copyFileSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"

const manifest = join(import.meta.dirname, "../package.json")
/** npm packs no file with this extension. */
const original = `${manifest}.orig`

const read = (path: string) => JSON.parse(readFileSync(path, "utf8"))

/** Replaces package.json in one step, so that an interruption can't leave half of it. */
const write = (content: unknown): void => {
  const next = `${manifest}.next.orig`
  writeFileSync(next, `${JSON.stringify(content, null, 2)}\n`)
  renameSync(next, manifest)
}

const restore = (): void => {
  if (!existsSync(original)) return
  const content = read(manifest)
  if (content.scripts.prepare === undefined) {
    // Takes only the script and its place, because package.json may have been edited since.
    const kept = Object.entries(read(original).scripts).filter(([name]) =>
      name === "prepare" || name in content.scripts
    )
    write({ ...content, scripts: { ...Object.fromEntries(kept), ...content.scripts } })
  }
  rmSync(original)
}

restore()
if (process.argv[2] === "pack") {
  copyFileSync(manifest, original)
  const content = read(manifest)
  delete content.scripts.prepare
  write(content)
}
