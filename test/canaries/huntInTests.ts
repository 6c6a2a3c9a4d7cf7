/**
 * Runs the canaries of `TITAN_CANARIES` in Vitest, and reports on each. The tests that a canary
 * names run with its bug until one fails. The same tests then run without the bug.
 */
import { afterEach, beforeAll, describe, it, type RunnerTask, type RunnerTestCase } from "vitest"
import { report } from "../verify/reports.ts"
import { type Canary, ofBatch } from "./canaries.ts"
import { enable, importWithBug, importWithoutBug, wasLoaded } from "./substitute.ts"
import { type Finding, isExpected, type Report } from "./verdict.ts"

const testsIn = (task: RunnerTask): ReadonlyArray<RunnerTestCase> =>
  task.type === "test" ? [task] : task.tasks.flatMap(testsIn)

/** Gives each test the name that it has in its own file, because the name seeds its numbers. */
const rename = (task: RunnerTask, names: ReadonlyArray<string>): void => {
  task.fullName = names.join(" > ")
  task.fullTestName = names.slice(1).join(" > ")
  if (task.type === "suite") task.tasks.forEach((inner) => rename(inner, [...names, inner.name]))
}

/** Also leaves out the suites without a wanted test, so that these start no servers. */
const keepOnly = (task: RunnerTask, isWanted: (test: RunnerTestCase) => boolean): void => {
  if (task.result === undefined && !testsIn(task).some(isWanted)) task.mode = "skip"
  if (task.type === "suite") task.tasks.forEach((inner) => keepOnly(inner, isWanted))
}

/** A test that fails with a plain value, as after `Effect.flip`, has no message. */
const findingOf = ({ fullTestName, result }: RunnerTestCase): Finding => ({
  property: fullTestName,
  detail: (result?.errors ?? []).map(({ message = "", name = "Error" }) => `${name}: ${message.split("\n")[0]}`)
    .join("; ")
})

const hasPassed = ({ result }: RunnerTestCase): boolean => result?.state === "pass"

const hasFailed = ({ result }: RunnerTestCase): boolean => result?.state === "fail"

/** Declares the tests of the files, and returns a function that lists the wanted ones. */
const declare = (
  canary: Canary & { readonly caughtBy: "tests" },
  load: typeof importWithBug,
  isWanted: (test: RunnerTestCase) => boolean
): () => ReadonlyArray<RunnerTestCase> => {
  // The error would end the whole batch. Without its tests, this canary runs again alone.
  const onFailedLoad = (error: unknown): void => {
    if (ofBatch().length === 1) throw error
  }
  const collector = describe(load.name, () => {
    for (const file of canary.tests) describe(file, async () => void await load(file, canary).catch(onFailedLoad))
    beforeAll(() => {
      for (const file of files()) {
        rename(file, [file.name])
        keepOnly(file, isWanted)
      }
    })
    afterEach(({ task }) => {
      if (hasFailed(task) && isExpected(canary, findingOf(task))) files().forEach((file) => keepOnly(file, () => false))
    })
  })
  const files = (): ReadonlyArray<RunnerTask> => collector.suite?.tasks ?? []
  return () => files().flatMap(testsIn).filter(isWanted)
}

enable(ofBatch().length === 1)
for (const canary of ofBatch()) {
  if (canary.caughtBy !== "tests") throw new Error(`${canary.id} names no tests`)
  describe(canary.id, () => {
    const withBug = declare(canary, importWithBug, ({ fullTestName }) => canary.property.test(fullTestName))
    const ran = () => withBug().filter((test) => hasPassed(test) || hasFailed(test))
    const without = declare(canary, importWithoutBug, (test) => ran().some((one) => one.fullName === test.fullName))
    it("reports", () =>
      report(
        {
          runs: ran().length,
          findings: withBug().filter(hasFailed).map(findingOf),
          control: without().length < ran().length
            ? { property: "the tests have other titles", detail: "" }
            : without().filter((test) => !hasPassed(test)).map(findingOf)[0],
          isLoaded: wasLoaded(canary)
        } satisfies Report
      ))
  })
}
