/** Keeps data out of folders that build tools and package managers delete. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { existsSync, readdirSync, realpathSync, statSync } from "node:fs"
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
const packageNames: ReadonlySet<string> = new Set([".cache", "build", "dist", "out"])

type Risk = "Certain" | "Possible"

const riskOf = (folder: string): Risk | undefined => {
  const name = Path.basename(folder)
  const has = (...parts: ReadonlyArray<string>): boolean => existsSync(Path.join(folder, ...parts))
  // Recognize the build folder of Next.js by these two files, because its name can be configured.
  if (toolNames.has(name) || (has("BUILD_ID") && has("required-server-files.json"))) return "Certain"
  if (packageNames.has(name) && has("..", "package.json")) return "Certain"
  return name === ".cache" ? "Possible" : undefined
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

const deviceOf = (path: string): number => statSync(existingPart(path)).dev

interface Found {
  readonly folder: string
  readonly risk: Risk
  /** The path of the data's directory, with symbolic links resolved. */
  readonly path: string
}

const search = (given: string): Found | undefined => {
  const path = real(given)
  const temporary = real(Path.resolve(tmpdir()))
  const found = [...ancestry(path), ...ancestry(given)].flatMap((folder): ReadonlyArray<Found> => {
    const risk = riskOf(folder)
    // Compare real paths. The data is safe if a link leads out of the folder, and the folder may
    // itself be a link.
    if (risk === undefined || !isWithin(real(folder), path)) return []
    // Allow data in the system's temporary folder, even if that lies inside `folder`. Some test
    // runners put the temporary folder into a cache folder.
    if (isWithin(temporary, path) && isWithin(real(folder), temporary)) return []
    // If the data directory is on another device than `folder`, warn instead of refusing. A volume
    // that is mounted there usually belongs to a container, in which no build runs.
    return [{ folder, path, risk: deviceOf(folder) === deviceOf(path) ? risk : "Possible" }]
  })
  return found.find(({ risk }) => risk === "Certain") ?? found[0]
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

const describe = ({ folder, path, risk }: Found): string =>
  `${path} is in ${folder}, which builds or installations ${risk === "Certain" ? "delete" : "may delete"}`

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
 * Returns an error message if `directory` is in a folder that tools certainly delete. `setting` is
 * the option that the message names.
 */
export const problem = (directory: string, setting: string): string | undefined => {
  const found = find(directory)
  if (found?.risk !== "Certain") return undefined
  const relative = Path.isAbsolute(directory) ? "" : ` A relative path begins at ${process.cwd()}.`
  const danger = `${setting}: ${describe(found)} with all data.${relative}`
  if (namesIn(directory).length === 0) {
    return `${danger} Nothing was created. Give an absolute path outside of that folder, such as ${betterPath(found)}`
  }
  const target = unused(betterPath(found))
  const move = `mkdir -p ${shellWord(Path.dirname(target))} && mv ${shellWord(found.path)} ${shellWord(target)}`
  return `${danger} Nothing was changed. Move it while no server uses it, and give its new path: ${move}`
}

/** Warns if tools may delete `directory`. */
export const warn = (directory: string): Effect.Effect<void> =>
  Effect.suspend(() => {
    const found = find(directory)
    return found === undefined ? Effect.void : Effect.logWarning(
      `${describe(found)} with all data: stop the server, move the directory to a place such as ${
        betterPath(found)
      }, and give the server that absolute path`
    )
  })

/**
 * True while a restore or a recovery writes files that it later moves into place. `check` then does
 * nothing.
 */
export const IsStaging: Context.Reference<boolean> = Context.Reference("titan/layers/storage/IsStaging", {
  defaultValue: () => false
})

/** Fails if the function `problem` rejects `directory`. Otherwise warns if tools may delete it. */
export const check = Effect.fnUntraced(function*(directory: string): Effect.fn.Return<void, StorageError> {
  if (yield* IsStaging) return
  const message = problem(directory, "directory")
  if (message !== undefined) return yield* new StorageError({ reason: "Failed", path: directory, message })
  yield* warn(directory)
})
