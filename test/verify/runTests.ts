/** Runs tests in one Vitest, and reports a result for each argument, which is `PART:FILE`. */
import * as Arrays from "effect/Array"
import { join, matchesGlob, relative } from "node:path"
import { createVitest, type TestCase, type TestModule } from "vitest/node"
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

const textOf = (error: Thrown): string => {
  const { cause, diff, message = JSON.stringify(error), stack = "" } = error
  const frames = stack.split("\n").filter((line) => /^\s+at (?!.*(?:node_modules|node:|<anonymous>\)))/.test(line))
  return [message, diff ?? [], frames, cause ? `caused by: ${textOf(cause)}` : []].flat().join("\n")
}

/** Returns the errors that no test has caught, by the file that Vitest blames. */
const unhandled = (): Readonly<Record<string, ReadonlyArray<Thrown>>> =>
  Arrays.groupBy(
    vitest.state.getUnhandledErrors() as ReadonlyArray<Thrown>,
    ({ VITEST_TEST_PATH = root }) => relative(root, VITEST_TEST_PATH)
  )

const ended = new Map<string, TestModule>()

const reportOn = (file: string, module: TestModule): void => {
  const ofFile = [
    ...[module, ...module.children.allSuites()].flatMap((one) => one.errors()),
    ...unhandled()[file] ?? []
  ]
  for (const { index, part } of wanted[file] ?? []) {
    const tests = [...module.children.allTests()].filter((test) => isIn(part, file, test))
    const problems = [
      ...ofFile.map(textOf),
      ...tests.filter((test) => !["passed", "skipped"].includes(test.result().state))
        .map((test) => [test.fullName, ...test.result().errors?.map(textOf) ?? ["did not end"]].join("\n"))
    ]
    const seconds = tests.reduce((sum, test) => sum + (test.diagnostic()?.duration ?? 0), 0) / 1000
    report({ index, isPassed: problems.length === 0, detail: problems.join("\n\n"), seconds } satisfies Reported)
  }
}

const blamed = new Set<string>()

const reportUnhandled = (): void => {
  for (const file of Object.keys(unhandled())) {
    const module = ended.get(file)
    if (module === undefined || blamed.has(file)) continue
    blamed.add(file)
    reportOn(file, module)
  }
}

const onTestModuleEnd = (module: TestModule): void => {
  const file = relative(root, module.moduleId)
  ended.set(file, module)
  if (unhandled()[file] === undefined) reportOn(file, module)
  reportUnhandled()
}

const vitest = await createVitest({ root, watch: false, reporters: [{ onTestModuleEnd }] })
await vitest.standalone()
await vitest.runTestSpecifications(
  Object.entries(wanted).map(([file, checks]) =>
    vitest.getProjectByName(withVite.some((glob) => matchesGlob(file, glob)) ? "vite" : "node")
      .createSpecification(join(root, file), {
        testTagsFilter: [checks.map(({ part }) => filterOf(part, file)).join(" || ")]
      })
  )
)
reportUnhandled()
const others = Object.entries(unhandled()).flatMap(([file, errors]) => ended.has(file) ? [] : errors)
for (const error of others) process.stderr.write(`${textOf(error)}\n`)
await vitest.close()
process.exit(others.length === 0 ? 0 : 1)
