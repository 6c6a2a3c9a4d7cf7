import { assert, describe, it } from "@effect/vitest"
import * as Tools from "./Tools.ts"

/**
 * Declares tests that need tools. If one is missing, a single test takes their place. It fails with
 * the variable `CI`, and is skipped without it.
 */
export const describeWith = (tools: ReadonlyArray<Tools.Name>, title: string, tests: () => void): void => {
  const missing = tools.filter(Tools.isMissing)
  describe(title, () => {
    if (missing.length === 0) return tests()
    it.runIf(Tools.isCi)(Tools.advice(missing), () => assert.fail(`This test ${Tools.advice(missing)}`))
  })
}
