/**
 * Searches seeds of workflows, and prints the first finding for each rule and API.
 *
 * node test/workflows/main.ts [--first 1] [--seeds 20] [--api effect]
 *   [--without log,keys] [--singles 2]
 */
import assert from "node:assert"
import { parseArgs } from "node:util"
import { allFeatures } from "./generate.ts"
import { report, search, shrink } from "./search.ts"

const { values } = parseArgs({
  options: {
    first: { type: "string", default: "1" },
    seeds: { type: "string", default: "20" },
    api: { type: "string" },
    without: { type: "string" },
    singles: { type: "string", default: "Infinity" }
  }
})
const without = values.without?.split(",") ?? []
const features = allFeatures.filter((feature) => !without.includes(feature))
const apis = (["promise", "effect"] as const).filter((api) => api === (values.api ?? api))
const first = Number(values.first)
const end = first + Number(values.seeds)
assert(features.length + without.length === allFeatures.length, `--without takes some of ${allFeatures.join()}`)
assert(apis.length > 0, "--api takes promise or effect")
assert(end > first, "--first and --seeds take positive numbers")

const print = (text: string): void => void process.stdout.write(`${text}\n`)

for (const api of apis) {
  const broken = new Map<string, ReadonlyArray<number>>()
  for (let seed = first; seed < end; seed++) {
    const finding = await search(api, seed, features, Number(values.singles))
    if (finding === undefined) continue
    if (!broken.has(finding.rule)) print(`${report(await shrink(finding))}\n`)
    broken.set(finding.rule, [...broken.get(finding.rule) ?? [], seed])
    process.exitCode = 1
  }
  for (const [rule, seeds] of broken) print(`${api}: "${rule}" is broken by the seeds ${seeds.join(", ")}`)
  if (broken.size === 0) print(`${api}: ${values.seeds} seeds passed`)
}
