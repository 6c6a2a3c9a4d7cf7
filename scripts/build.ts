/** Builds the parts of `dist` that are missing or outdated. `npm run types` checks the types. */
import { spawnSync } from "node:child_process"
import { rmSync } from "node:fs"
import { join, resolve } from "node:path"
import process from "node:process"
import * as Built from "./built.ts"

const usage = `Usage: node scripts/build.ts GOAL

  code     everything that Titan needs to run
  package  also the declarations
  again    the package, even if it is up to date
  prepare  the code if npm installs this clone's dependencies, and otherwise the package
`

const goal = process.argv[2] ?? ""
if (!["code", "package", "again", "prepare"].includes(goal)) {
  process.stderr.write(usage)
  process.exit(2)
}

const root = resolve(import.meta.dirname, "..")

const run = (...args: ReadonlyArray<string>): void => {
  const { status } = spawnSync(process.execPath, args, { cwd: root, stdio: "inherit" })
  if (status !== 0) process.exit(status ?? 1)
}

const compile = (...flags: ReadonlyArray<string>): void =>
  run("node_modules/typescript/bin/tsc", "-p", "tsconfig.build.json", "--noCheck", ...flags)

// For a git URL, npm installs the dependencies in a clone, and then prepares it for the project.
const { npm_command: command, npm_config_global: global, npm_config_local_prefix: project } = process.env
const isOwnInstall = (command === "ci" || command === "install") && project === root && global !== "true"
const needsTypes = goal === "prepare" ? !isOwnInstall : goal !== "code"

const sources = Built.sourcesOf(root)
const stage = goal === "again" ? undefined : Built.stageOf(root, sources)

if (stage === undefined) {
  process.stderr.write("Building Titan…\n")
  rmSync(join(root, "dist"), { recursive: true, force: true })
  compile("--declaration", "false", "--declarationMap", "false")
  for (const script of ["bundle", "bundlePromise", "bundlePages", "prune"]) run(`scripts/${script}.ts`)
  Built.record(root, "code", sources)
}

if (needsTypes && stage !== "package") {
  process.stderr.write("Writing Titan's type declarations…\n")
  // Each checker repeats much of the others' work, so the default of four is slower on two cores.
  compile("--emitDeclarationOnly", "--checkers", "2")
  run("scripts/copyEffectTypes.ts")
  run("scripts/prune.ts", "--types")
  Built.record(root, "package", sources)
}
