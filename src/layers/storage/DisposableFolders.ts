/** Keeps data out of folders that build tools and package managers delete. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { existsSync, readdirSync, realpathSync } from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { StorageError } from "../../services/Storage.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { isSegmentName } from "./wal/Segment.ts"

/** Folder names that only build tools and package managers use. */
const toolNames: ReadonlySet<string> = new Set([
  ".amplify-hosting",
  ".angular",
  ".astro",
  ".aws-sam",
  ".cache",
  ".docusaurus",
  ".expo",
  ".netlify",
  ".next",
  ".nitro",
  ".nuxt",
  ".nx",
  ".open-next",
  ".output",
  ".parcel-cache",
  ".react-router",
  ".serverless",
  ".svelte-kit",
  ".turbo",
  ".vercel",
  ".vinxi",
  ".vite",
  "node_modules"
])

/** Folder names that belong to tools if they are beside a `package.json`. */
const packageNames: ReadonlySet<string> = new Set(["build", "dist", "out"])

const isDisposable = (folder: string): boolean => {
  const name = Path.basename(folder)
  const has = (...parts: ReadonlyArray<string>): boolean => existsSync(Path.join(folder, ...parts))
  // Recognize the build folder of Next.js by these two files, because its name can be configured.
  if (toolNames.has(name) || (has("BUILD_ID") && has("required-server-files.json"))) return true
  return packageNames.has(name) && has("..", "package.json")
}

/** Returns `path` and the folders above it, the outermost first. */
const ancestry = (path: string): ReadonlyArray<string> =>
  Path.dirname(path) === path ? [path] : [...ancestry(Path.dirname(path)), path]

/** Returns the deepest existing path among the absolute `path` and its parent folders. */
export const existingPart = (path: string): string => ancestry(path).findLast((one) => existsSync(one)) ?? path

/** Resolves the symbolic links in `path`, even if its last parts don't exist yet. */
const real = (path: string): string => {
  const existing = existingPart(path)
  return Path.join(realpathSync(existing), Path.relative(existing, path))
}

export const isWithin = (outer: string, path: string): boolean => Path.relative(outer, path).split(Path.sep)[0] !== ".."

interface Found {
  readonly folder: string
  /** The path of the data's directory, with symbolic links resolved. */
  readonly path: string
}

const search = (given: string): Found | undefined => {
  const path = real(given)
  const temporary = real(Path.resolve(tmpdir()))
  const folder = [...ancestry(path), ...ancestry(given)].find((folder) => {
    // Compare real paths. The data is safe if a link leads out of the folder, and the folder may
    // itself be a link.
    if (!isDisposable(folder) || !isWithin(real(folder), path)) return false
    // Allow data in the system's temporary folder, even if that lies inside `folder`. Some test
    // runners put the temporary folder into a cache folder.
    return !isWithin(temporary, path) || !isWithin(real(folder), temporary)
  })
  return folder === undefined ? undefined : { folder, path }
}

/** Returns `undefined` for a path that can't be examined; opening it later reports the error. */
const find = (directory: string): Found | undefined => {
  try {
    return search(Path.resolve(directory))
  } catch {
    return undefined
  }
}

const namesIn = (directory: string): ReadonlyArray<string> => {
  try {
    return readdirSync(directory)
  } catch {
    return []
  }
}

export const hasLog = (directory: string): boolean => namesIn(directory).some(isSegmentName)

const betterPath = ({ folder, path }: Found): string => {
  const name = Path.basename(path)
  return Path.join(Path.dirname(folder), "data", name === "data" || path === real(folder) ? "" : name)
}

/** Returns the first of `path`, `path-2`, … that doesn't exist, so that `mv` nests nothing. */
const unused = (path: string, number = 1): string => {
  const candidate = number === 1 ? path : `${path}-${number}`
  return existsSync(candidate) ? unused(path, number + 1) : candidate
}

/**
 * Returns an error message if `directory` is in a folder that tools delete. `setting` is the option
 * that the message names.
 */
export const problem = (directory: string, setting: string): string | undefined => {
  const found = find(directory)
  if (found === undefined) return undefined
  const relative = Path.isAbsolute(directory) ? "" : ` A relative path begins at ${process.cwd()}.`
  const danger =
    `${setting}: ${found.path} is in ${found.folder}, which builds or installations delete with all data.${relative}`
  if (namesIn(directory).length === 0) {
    return `${danger} Nothing was created. Give an absolute path outside of that folder, such as ${betterPath(found)}`
  }
  const target = unused(betterPath(found))
  const move = `mkdir -p ${shellWord(Path.dirname(target))} && mv ${shellWord(found.path)} ${shellWord(target)}`
  return `${danger} Nothing was changed. Move it while no server uses it, and give its new path: ${move}`
}

/**
 * True while a restore or a recovery writes files that it later moves into place. `check` then does
 * nothing.
 */
export const IsStaging: Context.Reference<boolean> = Context.Reference("titan/layers/storage/IsStaging", {
  defaultValue: () => false
})

/** Fails if the function `problem` rejects `directory`. */
export const check = Effect.fnUntraced(function*(directory: string): Effect.fn.Return<void, StorageError> {
  if (yield* IsStaging) return
  const message = problem(directory, "directory")
  if (message !== undefined) return yield* new StorageError({ reason: "Failed", path: directory, message })
})
