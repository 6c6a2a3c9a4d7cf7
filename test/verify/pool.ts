/**
 * Runs checks side by side. Tests have time limits, and servers have timeouts, so only a few of
 * them run at once. Scripts that just compute take the processor time that these leave.
 */
import * as Effect from "effect/Effect"
import { availableParallelism } from "node:os"
import { batchesOf, rowText, runBatch } from "../canaries/batches.ts"
import { compileCache, hugePages } from "../compileCache.ts"
import type { Check, Result } from "./checks.ts"
import { runNode } from "./runNode.ts"
import type { Reported } from "./runTests.ts"

export type OnResult = (check: Check, result: Result) => void

type Only<Tag> = Check & { readonly _tag: Tag }

/** `CI` keeps a part from passing because its tests have skipped themselves. */
const env = { ...compileCache, CI: "true" }

/** Each script with servers has its own ports. Tests and canaries have the ports below these. */
const portsOf = (place: number) => ({ TEST_PORTS: `${30_000 + 200 * place}-${30_199 + 200 * place}` })

/** A search of the model can take gigabytes. */
const concurrency = Math.min(availableParallelism(), 4)

const runTests = Effect.fnUntraced(function*(checks: ReadonlyArray<Only<"Tests">>, onResult: OnResult) {
  if (checks.length === 0) return
  const left = new Set(checks)
  const onReport = ({ index, ...result }: Reported): void => {
    const check = checks[index]
    if (check === undefined) throw new Error(`Vitest has reported the unknown check ${index}`)
    left.delete(check)
    onResult(check, result)
  }
  const args = checks.map(({ file, part }) => `${part}:${file}`)
  const { isPassed, output } = yield* runNode(["test/verify/runTests.ts", ...args], { env, onReport })
  // A failure that belongs to no file may belong to any.
  for (const check of isPassed || left.size > 0 ? left : checks) {
    onResult(check, { isPassed: false, detail: `Vitest has failed:\n${output}`, seconds: 0 })
  }
})

const runScript = Effect.fnUntraced(function*(check: Only<"Script">, place: number, onResult: OnResult) {
  const startMs = performance.now()
  // Huge pages make the large tables of a search faster.
  const options = check.hasServers
    ? { env: { ...env, ...portsOf(place) } }
    : { env: { ...env, ...hugePages }, isBackground: true }
  const { isPassed, output } = yield* runNode(check.args, options)
  onResult(check, { isPassed, detail: output, seconds: (performance.now() - startMs) / 1000 })
})

const canaryJobs = (checks: ReadonlyArray<Only<"Canary">>, onResult: OnResult): ReadonlyArray<Effect.Effect<void>> =>
  batchesOf(checks.map(({ canary }) => canary)).map((batch) =>
    runBatch(batch, { env }, (row) => {
      const check = checks.find(({ canary }) => canary === row.canary)
      if (check !== undefined) onResult(check, { isPassed: row.isCaught, detail: rowText(row), seconds: row.seconds })
    })
  )

export const run = (checks: ReadonlyArray<Check>, onResult: OnResult): Effect.Effect<void> => {
  const scripts = (hasServers: boolean) =>
    checks.filter((check) => check._tag === "Script").filter((check) => check.hasServers === hasServers)
      .map((check, place) => runScript(check, place, onResult))
  const canaries = canaryJobs(checks.filter((check) => check._tag === "Canary"), onResult)
  const tests = checks.filter((check) => check._tag === "Tests")
  // Servers with a nearly full heap keep all cores busy with collections, so each file runs alone.
  const alone = tests.filter(({ part }) => part === "memory")
  const groups = [tests.filter((check) => !alone.includes(check)), ...alone.map((check) => [check])]
  const foreground = Effect.andThen(
    Effect.forEach(groups, (group) => runTests(group, onResult)),
    Effect.all([...scripts(true), ...canaries], { concurrency })
  )
  return Effect.all([foreground, Effect.all(scripts(false), { concurrency })], { concurrency: 2, discard: true })
}
