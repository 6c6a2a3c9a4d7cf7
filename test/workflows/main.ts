/**
 * Searches seeds of workflows, and prints the first finding for each rule, entry point and API.
 *
 * node test/workflows/main.ts [--first 1] [--seeds 20] [--api effect] [--entry workflow]
 *   [--without log,keys] [--singles 2]
 */
import assert from "node:assert"
import { parseArgs } from "node:util"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { allFeatures, featuresOf } from "./generate.ts"
import { report, search, shrink } from "./search.ts"

const { values } = parseArgs({
  options: {
    first: { type: "string", default: "1" },
    seeds: { type: "string", default: "20" },
    api: { type: "string" },
    entry: { type: "string" },
    without: { type: "string" },
    singles: { type: "string", default: "Infinity" }
  }
})
const without = values.without?.split(",") ?? []
const features = allFeatures.filter((feature) => !without.includes(feature))
const apis = (["promise", "effect"] as const).filter((api) => api === (values.api ?? api))
const entries = (["work", "workflow"] as const).filter((entry) => entry === (values.entry ?? entry))
const first = Number(values.first)
const end = first + Number(values.seeds)
assert(features.length + without.length === allFeatures.length, `--without takes some of ${allFeatures.join()}`)
assert(apis.length > 0, "--api takes promise or effect")
assert(entries.length > 0, "--entry takes work or workflow")
assert(end > first, "--first and --seeds take positive numbers")

allowStepsInWork()

const print = (text: string): void => void process.stdout.write(`${text}\n`)

for (const subject of entries.flatMap((entry) => apis.map((api) => ({ entry, api })))) {
  const title = `${subject.entry}, ${subject.api}`
  const own = featuresOf(subject.entry).filter((feature) => features.includes(feature))
  const broken = new Map<string, ReadonlyArray<number>>()
  for (let seed = first; seed < end; seed++) {
    const finding = await search(subject, seed, own, Number(values.singles))
    if (finding === undefined) continue
    if (!broken.has(finding.rule)) print(`${report(await shrink(finding))}\n`)
    broken.set(finding.rule, [...broken.get(finding.rule) ?? [], seed])
    process.exitCode = 1
  }
  for (const [rule, seeds] of broken) print(`${title}: "${rule}" is broken by the seeds ${seeds.join(", ")}`)
  if (broken.size === 0) print(`${title}: ${values.seeds} seeds passed`)
}
