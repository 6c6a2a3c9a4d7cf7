/** Counts the bytes that servers allocate for a request of many callers in the leader's process. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Table from "../harness/table.ts"
import { startTitan } from "./engineCluster.ts"

const loads = {
  server: [["write", 1000, 100_000], ["read", 64, 100_000]],
  named: [["write", 1000, 50_000], ["put", 1000, 50_000], ["job", 64, 10_000]]
} as const

const measure = Effect.fnUntraced(function*(kind: keyof typeof loads) {
  const { askAll, run } = yield* startTitan(kind, 1, { nodeOptions: [] })
  const rows = []
  for (const [operation, callers, timesMin] of loads[kind]) {
    const round = { operation, callers, timesMin, seconds: 0 }
    const count = askAll({ ...round, operation: "bytes" })
    const [, , perSecond, all] = yield* Effect.all([run(round), count, run(round), count])
    const [leader = 0, follower = 0] = all.map((bytes) => Number(bytes) / timesMin).toSorted((a, b) => b - a)
    const row = `${kind}-${operation}-${callers}`
    yield* Console.log(row.padEnd(24) + [leader, follower, perSecond].map((part) => Table.cell(part, 10)).join(""))
    rows.push({ row, leader, follower, perSecond })
  }
  return rows
}, Effect.scoped)

export const bench = Effect.gen(function*() {
  yield* Console.log(`${"bytes".padEnd(24)}    leader  follower   calls/s`)
  return { rows: [...yield* measure("server"), ...yield* measure("named")] }
})
