/**
 * Exits with 0 if `dist` is complete and newer than everything that it is built from, so that
 * `npm run dev` builds only when it must.
 *
 * The build calls this module with `begin` and with `end`. Only `end` creates the list of built
 * files, so a build that failed or was interrupted has none.
 */
import {
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync
} from "node:fs"
import process from "node:process"

process.chdir(`${import.meta.dirname}/..`)

const sources = ["package.json", "package-lock.json", "tsconfig.json", "tsconfig.build.json"]

const building = "dist/.building"
/** Lists the built files. Dated at the build's start, because sources can change during it. */
const built = "dist/.built"

/** The time of the last change in milliseconds, or 0 if the file doesn't exist. */
const changedMs = (path: string): number => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0

const begin = (): void => {
  process.stderr.write("Building Titan…\n")
  mkdirSync("dist", { recursive: true })
  rmSync(built, { force: true })
  writeFileSync(building, "")
}

const end = (): void => {
  const begunSeconds = changedMs(building) / 1000
  writeFileSync(building, globSync("dist/**/*").join("\n"))
  utimesSync(building, begunSeconds, begunSeconds)
  renameSync(building, built)
}

const isBuilt = (): boolean => {
  const builtMs = changedMs(built)
  // A deleted file changes only its folder.
  return [...sources, ...globSync(["scripts/**", "src/**"])].every((path) => changedMs(path) < builtMs)
    && readFileSync(built, "utf8").split("\n").every((path) => existsSync(path))
}

if (process.argv[2] === "begin") begin()
else if (process.argv[2] === "end") end()
else process.exit(isBuilt() ? 0 : 1)
