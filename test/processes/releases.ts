/**
 * Builds the released versions of Titan from the git history, for tests in which versions meet.
 */
import * as Effect from "effect/Effect"
import assert from "node:assert"
import { execFile } from "node:child_process"
import { createHash } from "node:crypto"
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { promisify } from "node:util"
import { levelMax } from "../../src/support/Features.ts"
import { renameOnce } from "../renameOnce.ts"

export interface Version {
  readonly name: string
  /** The highest feature level of its servers. */
  readonly level: number
  /** The built package: `package.json` and `dist/`. */
  readonly directory: string
}

export interface Release extends Version {
  readonly commit: string
}

const root = resolve(import.meta.dirname, "../..")

const installed = readFileSync(join(root, "node_modules/.package-lock.json"))
const dependencies = createHash("sha256").update(installed).digest("hex")

/** The builds outlast `npm ci`. They bundle the dependencies, so other versions get new ones. */
const cache = join(root, ".cache/releases", dependencies.slice(0, 12))

const releaseAt = (name: string, level: number, commit: string): Release => ({
  name,
  level,
  commit,
  directory: join(cache, commit)
})

export const withStatements: Release = releaseAt("0.2.0 with databases", 3, "c7ea155259bc60918a4e65235259535e00b756b2")

export const withPages: Release = releaseAt("0.2.0 with pages", 4, "bccb7410af820c666f9e3256df46dcdd6080b527")

export const latest: Release = releaseAt("0.7.0", 9, "814f848cecf71c30fb91c5f25e1de847781c745d")

/** The level of 0.7.0. Earlier releases ran on Node 24. */
export const firstOnNode26 = 9

/** All releases, one for each feature level from 0 on. */
export const releases: ReadonlyArray<Release> = [
  releaseAt("0.1.0", 0, "711bddcb0ffb88b77c790e85d8308a3b56133cc3"),
  releaseAt("0.1.0 with transactions", 1, "0a12b3614588ede66401a5269e3fc80537e2dcbf"),
  releaseAt("0.2.0", 2, "9108b42b9cb721176c05506a212445747cde328f"),
  withStatements,
  withPages,
  releaseAt("0.3.0", 5, "6b8c60bd8e3a51a974b7c3802865c99fd1dfd62f"),
  releaseAt("0.4.0", 6, "54282f861ee530cd954456485898e1b14bda2402"),
  releaseAt("0.5.0", 7, "4718d31121271f273c124ecb0aeb0690fa887835"),
  releaseAt("0.6.0", 8, "ec6a407c82d8b9403f83c5f63f76f84f7b0da0d1"),
  latest
]

export const releaseOf = (level: number): Release => releases[level] ?? assert.fail(`no release has level ${level}`)

export const current: Version = { name: "this version", level: levelMax, directory: root }

export const programOf = ({ directory }: Version): string => join(directory, "dist/main.js")

/**
 * Returns the options for a process of a version. A release keeps its compiled code beside its
 * build, because versions that share a directory replace each other's code.
 */
export const processOf = (version: Version): { readonly program: string; readonly env: Record<string, string> } => ({
  program: programOf(version),
  env: version === current ? {} : { XDG_CACHE_HOME: version.directory }
})

const run = promisify(execFile)

/** Writes the sources of a release into `cwd`, and links the installed dependencies. */
export const unpack = async ({ commit }: Release, cwd: string): Promise<void> => {
  await run("git", ["archive", "--output", join(cwd, "source.tar"), commit], { cwd: root })
  await run("tar", ["-xf", "source.tar"], { cwd })
  symlinkSync(join(root, "node_modules"), join(cwd, "node_modules"))
}

const compile = async (release: Release): Promise<void> => {
  mkdirSync(cache, { recursive: true })
  const cwd = mkdtempSync(join(tmpdir(), "titan-release-"))
  const built = mkdtempSync(join(cache, "unfinished-"))
  try {
    await unpack(release, cwd)
    const onlyCode = ["--noCheck", "--declaration", "false", "--declarationMap", "false", "--incremental", "false"]
    await run(join(root, "node_modules/.bin/tsc"), ["-p", "tsconfig.build.json", ...onlyCode], { cwd })
    const bundler = ["scripts/bundle.ts", "bundle.ts"].find((path) => existsSync(join(cwd, path)))
    if (bundler !== undefined) await run(process.execPath, [bundler], { cwd })
    for (const name of ["package.json", "dist"]) cpSync(join(cwd, name), join(built, name), { recursive: true })
    renameOnce(built, release.directory)
  } finally {
    for (const path of [cwd, built]) rmSync(path, { recursive: true, force: true })
  }
}

/** Builds a release once, as its `npm run build` does, but without types and dashboard. */
export const build = (release: Release): Effect.Effect<void> =>
  Effect.promise(async () => existsSync(release.directory) ? undefined : compile(release))
