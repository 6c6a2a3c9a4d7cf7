/** Runs tests in one Vitest, and reports a result for each argument, which is `PART:FILE`. */
import * as Arrays from "effect/Array"
import { join, matchesGlob, relative } from "node:path"
import { createVitest, type Reporter, type TestCase, type TestModule } from "vitest/node"
import { withVite } from "../../vitest.config.ts"
import { root } from "../imports.ts"
import { isQuick } from "../quick.ts"
import type { Result } from "./checks.ts"
import { report } from "./reports.ts"

/** An error outside of a test can fail a check that has already passed. */
export interface Reported extends Result {
  /** The position among the arguments. */
  readonly index: number
}

const wanted = Arrays.groupBy(
  process.argv.slice(2).map((text, index) => {
    const [part = "", file = ""] = text.split(":")
    return { file, index, part }
  }),
  ({ file }) => file
)

const filterOf = (part: string, file: string): string => {
  if (part === "quick") return "(!slow && !long/*)"
  if (part === "rest") return isQuick(file) ? "(slow && !long/*)" : "!long/*"
  return `long/${part}`
}

const isIn = (part: string, file: string, { tags }: TestCase): boolean =>
  tags.some((tag) => tag.startsWith("long/"))
    ? tags.includes(`long/${part}`)
    : part === (isQuick(file) && !tags.includes("slow") ? "quick" : "rest")

interface Thrown {
  readonly message?: string | undefined
  readonly stack?: string | undefined
  readonly diff?: string | undefined
  readonly cause?: unknown
  readonly VITEST_TEST_PATH?: string
}

/** A message may contain the whole log of a program, which would hide the other failures. */
const shortened = (text: string): string => {
  const lines = text.split("\n")
  return lines.length <= 120
    ? text
    : [...lines.slice(0, 60), `… ${lines.length - 120} more lines`, ...lines.slice(-60)].join("\n")
}

const textOf = (error: Thrown): string => {
  const { cause, diff, message = JSON.stringify(error), stack = "" } = error
  const frames = stack.split("\n").filter((line) => /^\s+at (?!.*(?:node_modules|node:|<anonymous>\)))/.test(line))
  return [shortened(message), diff ?? [], frames, cause ? `caused by: ${textOf(cause)}` : []].flat().join("\n")
}

const running = new Set<string>()
const ended = new Map<string, TestModule>()
/** The errors that no test has caught, by file. */
const unhandled = new Map<string, ReadonlyArray<Thrown>>()

const reportOn = (file: string, module: TestModule): void => {
  const ofSuites = [module, ...module.children.allSuites()].flatMap((one) => one.errors())
  const ofFile = [...ofSuites, ...unhandled.get(file) ?? []]
  for (const { index, part } of wanted[file] ?? []) {
    const tests = [...module.children.allTests()].filter((test) => isIn(part, file, test))
    const problems = [
      ...ofFile.map(textOf),
      ...tests.filter((test) => !["passed", "skipped"].includes(test.result().state))
        .map((test) => [test.fullName, ...test.result().errors?.map(textOf) ?? ["did not end"]].join("\n"))
    ]
    const seconds = tests.reduce((sum, test) => sum + (test.diagnostic()?.duration ?? 0), 0) / 1000
    const testCount = tests.filter((test) => test.result().state === "passed").length
    report(
      { index, testCount, isPassed: problems.length === 0, detail: problems.join("\n\n"), seconds } satisfies Reported
    )
  }
}

/** Vitest can't name the file of a plain value or a dead worker, so all started files fail then. */
const onUnhandledError = (error: Thrown): void => {
  process.stderr.write(`${textOf(error)}\n`)
  const path = error.VITEST_TEST_PATH
  const located = path === undefined ? { message: `Thrown while ${[...running].join(", ")} ran`, cause: error } : error
  for (const file of path === undefined ? [...running, ...ended.keys()] : [relative(root, path)]) {
    unhandled.set(file, [...unhandled.get(file) ?? [], located])
    const module = ended.get(file)
    if (module !== undefined) reportOn(file, module)
  }
}

const reporter: Reporter = {
  onTestModuleQueued: ({ moduleId }) => void running.add(relative(root, moduleId)),
  onTestModuleEnd: (module) => {
    const file = relative(root, module.moduleId)
    running.delete(file)
    ended.set(file, module)
    reportOn(file, module)
  }
}

/**
 * A long test can keep five processes busy, so two of them leave a third too little processor time
 * for its limit. The searches use any time that two workers leave.
 */
const workers = Object.values(wanted).flat().every(({ part }) => part === "quick" || part === "rest")
  ? {}
  : { maxWorkers: 2 }

const vitest = await createVitest({ root, watch: false, reporters: [reporter], onUnhandledError, ...workers })
await vitest.standalone()
await vitest.runTestSpecifications(
  Object.entries(wanted).map(([file, checks]) =>
    vitest.getProjectByName(withVite.some((glob) => matchesGlob(file, glob)) ? "vite" : "node")
      .createSpecification(join(root, file), {
        testTagsFilter: [checks.map(({ part }) => filterOf(part, file)).join(" || ")]
      })
  )
)
await vitest.close()
process.exit(0)
