/** `npm run verify` runs every check that has not passed on the present files. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { spawnSync } from "node:child_process"
import { mkdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as StoredSeeds from "../canaries/storedSeeds.ts"
import { read, root } from "../imports.ts"
import * as Tools from "../tools/Tools.ts"
import * as Checkout from "./checkout.ts"
import { type Check, checksOf } from "./checks.ts"
import { readFlags, refuse } from "./flags.ts"
import * as Pool from "./pool.ts"
import { Progress } from "./Progress.ts"
import { StoredResults, timesOf } from "./StoredResults.ts"

const { columns, isTTY } = process.stdout
const clearLine = isTTY ? "\r\u001b[K" : ""

const print = (text: string): void => void process.stdout.write(`${clearLine}${text}\n`)

const fail = (problem: string): never => {
  process.stderr.write(`Nothing was run. ${problem}\n`)
  process.exit(1)
}

const flags = readFlags()
const head = Checkout.commitOf(root, "HEAD") ?? fail("The checks need git, and a clone of the repository.")
const state = head.slice(0, 8) + (Checkout.changedSince(root, head).length > 0 ? " with uncommitted changes" : "")

const choose = (): ReadonlyArray<Check> => {
  const files = Checkout.filesOf(root)
  // Each commit searches other seeds, so that the searches of all commits add up.
  const all = flags.parts.flatMap((part) => checksOf(part, files, 1000 + Number.parseInt(head.slice(0, 7), 16)))
  if (flags.since === undefined) return all
  const commit = Checkout.commitOf(root, flags.since) ?? refuse(`--since: git knows no commit "${flags.since}".`)
  const changed = Checkout.changedSince(root, commit)
  return all.filter(({ dependsOn }) => changed.some(dependsOn))
}

/** Describes Node, the installed tools, and the variables that tests read. */
const environment = (): string => {
  const paths = Object.values(Tools.all).flatMap(({ find, source }) => source.from === "git" ? [] : find() ?? [])
  const isRead = /^(?:TEST_SEED|GROWTH_MINUTES|DAMAGE|SQL_SEEDS|UPDATE_SCENARIOS|NODE_OPTIONS|ETCD_\w+|TITAN_\w+)$/
  return JSON.stringify([
    process.version,
    [...paths, join(root, "node_modules/.package-lock.json")].map((path) => [path, timesOf(path)]),
    Object.entries(process.env).filter(([name]) => isRead.test(name)).toSorted()
  ])
}

const checks = choose()
const results = new StoredResults(root, environment())
const stored = new Set(flags.fresh || Tools.isCi ? [] : checks.filter((check) => results.has(check)))
const open = checks.filter((check) => !stored.has(check))
const plan = flags.since !== undefined && checks.length === 0
  ? `The changes since ${flags.since} affect no check.`
  : `${open.length} of ${checks.length} checks must run; ${stored.size} have passed on the same files.`

const prepare = (): void => {
  const parts = flags.parts.filter(({ name }) => open.some(({ part }) => part === name))
  const missing = [...new Set(parts.flatMap(({ needs = [] }) => needs))].filter(Tools.isMissing)
  if (missing.length > 0) fail(`The parts check and quick need no tools, but this run ${Tools.advice(missing)}`)
  if (parts.every(({ name }) => name === "check")) return
  const goal = parts.every(({ name }) => name === "check" || name === "quick") ? "code" : "package"
  for (
    const args of [
      ["scripts/build.ts", goal],
      ...parts.flatMap(({ setup }) => setup === undefined ? [] : [[setup]])
    ]
  ) {
    const { status } = spawnSync(process.execPath, args, { cwd: root, stdio: "inherit" })
    if (status !== 0) fail(`${args.join(" ")} has failed.`)
  }
}

const run = async (): Promise<number> => {
  const progress = new Progress(checks, stored)
  const seeds = read(StoredSeeds.file)
  let lastDetail = ""
  const onResult: Pool.OnResult = (check, result) => {
    progress.record(check, result)
    results.record(check, result.isPassed)
    if (result.isPassed) return
    print(`FAILED  ${check.command}${result.detail === lastDetail ? "" : `\n${result.detail}\n`}`)
    lastDetail = result.detail
  }
  const show = (): void => {
    const line = progress.line(process.uptime())
    process.stdout.write(isTTY ? clearLine + line.slice(0, columns - 1) : `${line}\n`)
  }
  const timers = [setInterval(show, isTTY ? 1000 : 60_000), setInterval(() => results.save(), 10_000)]
  const interruption = new AbortController()
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => interruption.abort())
  const exit = await Effect.runPromiseExit(Pool.run(open, onResult), { signal: interruption.signal })
  timers.forEach(clearInterval)
  results.save()
  mkdirSync(join(root, ".cache"), { recursive: true })
  if (open.length > 0) writeFileSync(join(root, ".cache/verify-times.txt"), progress.times())
  print(`\n${progress.table()}`)
  if (interruption.signal.aborted) {
    print("Interrupted. Without --fresh, npm run verify goes on from here.")
    return 130
  }
  if (Exit.isFailure(exit)) await Effect.runPromise(exit)
  if (read(StoredSeeds.file) !== seeds) print(`Some canaries have new seeds. Commit ${StoredSeeds.file}.`)
  const edited = results.edited().filter((file) => checks.some(({ dependsOn }) => dependsOn(file)))
  if (edited.length > 0) {
    print(`${edited.join(", ")} changed during the run. Run npm run verify again to repeat the affected checks.`)
    return 1
  }
  print(`${progress.isPassed ? "Passed" : "FAILED"} on ${state}, in ${(process.uptime() / 60).toFixed(1)} minutes.`)
  return progress.isPassed ? 0 : 1
}

if (flags.list) {
  // A reader such as `head` may leave early.
  process.stdout.on("error", () => process.exit(0))
  for (const check of checks) print(`${stored.has(check) ? "stored" : "run   "}  ${check.part.padEnd(10)}${check.name}`)
}
print(plan)
if (!flags.list && checks.length > 0) {
  prepare()
  process.exitCode = await run()
}
