/**
 * Writes the recording of a test run as a self-contained HTML file, the run's *picture*. The page
 * comes from `dist/ui`, which `bundlePages.ts` builds.
 */
import { createHash, randomUUID } from "node:crypto"
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join, resolve } from "node:path"
import { gzipSync } from "node:zlib"
import type { Recording } from "./Recording.ts"

/** The paths of the HTML template: in the published package, and when run from the sources. */
const templates = ["../../ui/picture.html", "../../../dist/ui/picture.html"]

const place = "/* recording */"

const readTemplate = (): string => {
  for (const path of templates) {
    try {
      const page = readFileSync(join(import.meta.dirname, path), "utf8")
      if (page.includes(place)) return page
    } catch {
      // Try the next one.
    }
  }
  throw new Error("the page for pictures is not built; run npm run build")
}

/**
 * Returns the page with a recording in it. The recording is embedded as base64, which can't contain
 * a closing tag that would break the HTML.
 */
const toHtml = (recording: Recording): string => {
  const data = gzipSync(JSON.stringify(recording)).toString("base64")
  return readTemplate().replace(place, () => data)
}

/** Writes the page, and returns the full path. Throws if that fails. */
const write = (html: string, file: string): string => {
  const path = resolve(file)
  mkdirSync(dirname(path), { recursive: true })
  // Write to a temporary file first, so that a browser that reloads never gets half a page.
  const draft = `${path}.${randomUUID()}`
  try {
    writeFileSync(draft, html)
    renameSync(draft, path)
  } catch (error) {
    rmSync(draft, { force: true })
    throw error
  }
  return path
}

/**
 * Each of the `defaultFolders` keeps its newest `keptMax` pictures. It also keeps all that are
 * younger than `keptMs`, because recent error messages still name them.
 */
const keptMax = 30
const keptMs = 3_600_000

/**
 * Returns the folders to try, in order, if the caller names no file. `node_modules` comes first,
 * because Git ignores it and tools keep their caches there. The system's temporary directory is the
 * fallback, for example in a read-only checkout.
 */
const defaultFolders = (): ReadonlyArray<string> => [
  ...(existsSync("node_modules") ? [resolve("node_modules/.cache/titan-raft")] : []),
  join(tmpdir(), "titan-raft")
]

const ownName = /^run-.*-[0-9a-f]{8}\.html$/

/** Removes the oldest pictures of a default folder. */
const tidy = (folder: string): void => {
  const pictures = readdirSync(folder).filter((name) => ownName.test(name)).map((name) => join(folder, name))
  const timed = pictures.map((path) => ({ path, ms: statSync(path).mtimeMs })).toSorted((a, b) => b.ms - a.ms)
  const old = timed.slice(keptMax).filter(({ ms }) => ms < Date.now() - keptMs)
  for (const { path } of old) rmSync(path, { force: true })
}

/**
 * Writes the page into the first default folder that is writable. The file's name contains a hash
 * of the content, so concurrent tests get different files, and a repeated run replaces its own
 * file.
 */
const writeDefault = (html: string, name: string, [folder, ...others]: ReadonlyArray<string>): string => {
  if (folder === undefined) throw new Error("there is no folder for it")
  const hash = createHash("sha256").update(html).digest("hex").slice(0, 8)
  let path: string
  try {
    path = write(html, join(folder, `run-${name}-${hash}.html`))
  } catch (error) {
    if (others.length === 0) throw error
    return writeDefault(html, name, others)
  }
  try {
    tidy(folder)
  } catch {
    // Ignore a failed cleanup, because another process may have removed the same files.
  }
  return path
}

/**
 * Writes the picture of a run to `file`, or to the default folder. Never fails: returns a line with
 * the name of the file, or with the error.
 */
export const save = (
  make: () => Recording,
  { file, name }: { readonly file?: string | undefined; readonly name: string }
): string => {
  try {
    const html = toHtml(make())
    return `picture: ${file === undefined ? writeDefault(html, name, defaultFolders()) : write(html, file)}`
  } catch (error) {
    return `picture: not written (${error instanceof Error ? error.message : String(error)})`
  }
}
