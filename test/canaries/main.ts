/**
 * `npm run canaries [-- --only V1,L2a] [-- --jobs N] [-- --json]` runs canaries. Fails if one is
 * not caught, is stale, is found only by the wrong check, or if its check also fails without it.
 */
import * as Effect from "effect/Effect"
import { parseArgs } from "node:util"
import { batchesOf, type Row, rowText, runBatch } from "./batches.ts"
import { canaries, type Canary, innocent } from "./canaries.ts"

const usage = "usage: npm run canaries [-- --only V1,L2a] [--jobs N] [--json]"

const isNamed = (canary: Canary, names: ReadonlyArray<string>): boolean =>
  names.includes(canary.id) || names.includes(canary.rule)

const flags = (() => {
  try {
    const { values } = parseArgs({
      options: {
        only: { type: "string" },
        jobs: { type: "string", default: "2" },
        json: { type: "boolean", default: false }
      }
    })
    const jobs = Number(values.jobs)
    if (!Number.isInteger(jobs) || jobs < 1) {
      throw new Error(`--jobs must be a whole number above 0, but is ${values.jobs}`)
    }
    const names = values.only?.split(",") ?? []
    const unknown = names.filter((name) => ![...canaries, innocent].some((canary) => isNamed(canary, [name])))
    if (unknown.length > 0) throw new Error(`--only has unknown canaries or rules: ${unknown.join(", ")}`)
    const chosen = names.length === 0 ? canaries : [...canaries, innocent].filter((canary) => isNamed(canary, names))
    return { chosen, jobs, json: values.json }
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n${usage}\n`)
    process.exit(2)
  }
})()

const print = (text: string): void => void process.stdout.write(`${text}\n`)

const { chosen, jobs, json } = flags
const rows: Array<Row> = []
const onRow = (row: Row): void => {
  rows.push(row)
  print(rowText(row))
}
await Effect.runPromise(Effect.forEach(batchesOf(chosen), (batch) => runBatch(batch, {}, onRow), { concurrency: jobs }))

const caught = rows.filter((row) => row.isCaught).length
print(`${caught} of ${chosen.length} canaries are caught`)
if (json) {
  const inOrder = rows.toSorted((a, b) => chosen.indexOf(a.canary) - chosen.indexOf(b.canary))
  print(JSON.stringify({
    canaries: rows.length,
    caught,
    rows: inOrder.map(({ canary: { bug, caughtBy, id, rule }, found, isCaught, needed, seconds }) => (
      { rule, canary: id, bug, isCaught, caughtBy, found, needed, seconds }
    ))
  }))
}
process.exitCode = caught === chosen.length ? 0 : 1
