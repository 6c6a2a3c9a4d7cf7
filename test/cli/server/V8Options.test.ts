import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { join } from "node:path"
import { isCi } from "../../tools/Tools.ts"

const source = join(import.meta.dirname, "../../../src/cli/server/V8Options.ts")

/** Counts the full collections of a process that receives 3,000 MiB, and keeps the last 600. */
const countCollections = (before: string): number => {
  const program = `
    import { constants, PerformanceObserver } from "node:perf_hooks"
    import { configureV8 } from ${JSON.stringify(source)}
    ${before}
    let count = 0
    const isMajor = ({ detail: { kind } }) => kind === constants.NODE_PERFORMANCE_GC_MAJOR
    new PerformanceObserver((list) => count += list.getEntries().filter(isMajor).length).observe({ entryTypes: ["gc"] })
    const kept = []
    for (let i = 0; i < 3000; i++) {
      kept[i % 600] = Buffer.allocUnsafeSlow(1 << 20)
      await new Promise((resolve) => setImmediate(resolve))
    }
    await new Promise((resolve) => setTimeout(resolve, 10))
    console.log(count)`
  // With further threads, the count would depend on the load of the machine.
  const flags = ["--single-threaded-gc", "--input-type=module", "-e", program]
  const { stderr, stdout } = spawnSync(process.execPath, flags, { encoding: "utf8" })
  assert.strictEqual(stderr, "")
  return Number(stdout)
}

describe("a server that receives large values", () => {
  it.runIf(isCi || process.versions.v8.startsWith("14.6."))("seldom looks through its whole heap", () => {
    const without = countCollections("")
    assert.isAtLeast(without, 20)
    assert.isAtMost(2 * countCollections("configureV8()"), without)
  })
})

/** Returns whether V8 optimizes a function that is called 200 times. */
const isOptimized = (before: string): boolean => {
  const program = `
    import { configureV8 } from ${JSON.stringify(source)}
    ${before}
    const answerRequest = (count) => ({ next: count + 1, text: String(count) })
    for (let i = 0; i < 200; i++) answerRequest(i)`
  const flags = ["--trace-opt", "--input-type=module", "-e", program]
  return spawnSync(process.execPath, flags, { encoding: "utf8" }).stdout.includes("<JSFunction answerRequest")
}

describe("a server with few requests", () => {
  it.runIf(isCi || process.versions.v8.startsWith("14.6."))("runs optimized code early", () => {
    assert.deepStrictEqual([isOptimized(""), isOptimized("configureV8()")], [false, true])
  })
})
