/**
 * `node test/chaos/validate.ts [NAME …]` checks the harness itself. Each planted bug is built into
 * a copy of the product, and the harness must find it. The unchanged product must pass the same
 * runs. Takes minutes for each bug.
 */
import { execFileSync } from "node:child_process"
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import { substituted } from "../canaries/substitute.ts"
import { type PlantedBug, plantedBugs } from "./plantedBugs.ts"
import { profiles } from "./Profiles.ts"
import { run } from "./Run.ts"

const root = resolve(import.meta.dirname, "../..")
/** Below the project, so that Node finds its packages. */
const builds = join(root, ".chaos", "builds")

const print = (text: string): void => void process.stdout.write(`${text}\n`)

/** Builds the product, with or without a bug; returns the path of its `main.js`. */
const build = (name: string, bug: PlantedBug | undefined): string => {
  const directory = join(builds, name)
  rmSync(directory, { recursive: true, force: true })
  mkdirSync(directory, { recursive: true })
  cpSync(join(root, "src"), join(directory, "src"), { recursive: true })
  if (bug !== undefined) {
    const path = join(directory, bug.canary.file)
    writeFileSync(path, substituted(bug.canary, readFileSync(path, "utf8")))
  }
  const compilerOptions = { rootDir: "src", outDir: "dist", noUnusedLocals: false, noUnusedParameters: false }
  writeFileSync(
    join(directory, "tsconfig.json"),
    JSON.stringify({ extends: join(root, "tsconfig.build.json"), compilerOptions, include: ["src"] })
  )
  execFileSync(process.execPath, [join(root, "node_modules/typescript/bin/tsc"), "-p", directory], { stdio: "inherit" })
  return join(directory, "dist/main.js")
}

interface Result {
  readonly runs: number
  readonly seconds: number
  readonly findings: ReadonlyArray<string>
}

/** Runs seeds 1, 2, … until `finding` occurs or the bug's number of runs is reached. */
const hunt = async (main: string, bug: PlantedBug, finding: RegExp): Promise<Result> => {
  const startMs = performance.now()
  let findings: ReadonlyArray<string> = []
  let runs = 0
  while (runs < bug.runs && !findings.some((text) => finding.test(text))) {
    runs++
    const summary = await run({
      seed: runs,
      faultyMs: bug.seconds * 1000,
      nodes: bug.nodes,
      main,
      keep: join(root, ".chaos", "validate"),
      profile: profiles[bug.profile],
      command: `npm run chaos -- --profile ${bug.profile} --nodes ${bug.nodes} --seconds ${bug.seconds} --seed ${runs}`,
      print
    })
    findings = summary.violations
  }
  return { runs, seconds: Math.round((performance.now() - startMs) / 1000), findings }
}

const validate = async (names: ReadonlyArray<string>): Promise<number> => {
  const chosen = plantedBugs.filter(({ id }) => names.length === 0 || names.includes(id))
  const unknown = names.filter((name) => !plantedBugs.some(({ id }) => id === name))
  if (unknown.length > 0) {
    process.stderr.write(
      `unknown bug: ${unknown.join(", ")}; choose from ${plantedBugs.map(({ id }) => id).join(", ")}\n`
    )
    return 2
  }
  const innocent = build("innocent", undefined)
  const lines: Array<string> = []
  let isValid = true
  for (const bug of chosen) {
    const planted = await hunt(build(bug.id, bug), bug, bug.finding)
    const finding = planted.findings.find((text) => bug.finding.test(text))
    const clean = await hunt(innocent, { ...bug, runs: planted.runs }, /./)
    isValid &&= finding !== undefined && clean.findings.length === 0
    lines.push(
      `${
        finding === undefined ? "NOT NOTICED" : "noticed"
      }  ${bug.canary.bug}: ${planted.runs} runs, ${planted.seconds} s`,
      ...(finding === undefined ? planted.findings : [finding]).map((text) =>
        `    ${text.split("\n")[0]?.slice(0, 200)}`
      ),
      `${
        clean.findings.length === 0 ? "passes" : "DOES NOT PASS"
      }  the unchanged product: ${clean.runs} runs, ${clean.seconds} s`,
      ...clean.findings.map((text) => `    ${text.split("\n")[0]?.slice(0, 200)}`)
    )
    print(`\n${lines.join("\n")}\n`)
  }
  return isValid ? 0 : 1
}

process.exitCode = await validate(process.argv.slice(2))
