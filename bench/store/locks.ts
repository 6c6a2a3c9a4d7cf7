/**
 * Measures how many locks programs take and release per second, on three servers. Each program has
 * its own client, and the work under a lock takes no time. Latencies include the wait for the lock.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Lock from "../../src/features/coordination/Lock.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import { closedLoop, type Percentiles } from "../harness/load.ts"
import * as Table from "../harness/table.ts"
import * as Leases from "./leases.ts"

const programs = 64
const warmupSeconds = 3

const rows = [
  { name: "1 program, 1 lock", programs: 1, lockOf: () => "single" },
  { name: `${programs} programs, ${programs} locks`, programs, lockOf: (program: number) => `own-${program}` },
  { name: `${programs} programs, 1 lock`, programs, lockOf: () => "shared" }
]

interface Options {
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

/** Returns a function that runs an effect as one of several programs. */
const connect = Effect.fnUntraced(function*(endpoints: ReadonlyArray<string>) {
  const stores = yield* Effect.forEach(Array.from({ length: programs }), () => Leases.clientOf(endpoints))
  return (program: number) => <A, E>(effect: Effect.Effect<A, E, KeyValueClient>) => {
    const store = stores[program]
    return store === undefined
      ? Effect.die(`there is no program ${program}`)
      : Effect.provideService(effect, KeyValueClient, store)
  }
})

export const bench = Effect.fnUntraced(function*({ nodeOptions, rounds, seconds }: Options) {
  const cluster = yield* LocalCluster.make({ size: 3, root: yield* Directory.make, nodeOptions })
  yield* cluster.leader
  const as = yield* connect(cluster.urls)
  const measure = ({ lockOf, programs }: (typeof rows)[number], seconds: number) =>
    closedLoop({
      inFlight: programs,
      seconds,
      operation: (_, program) => as(program)(Lock.withLock(lockOf(program), () => Effect.void))
    })
  yield* Table.progress("warming up")
  yield* Effect.forEach(rows, (row) => measure(row, warmupSeconds))
  yield* Table.progress("")
  yield* Console.log(`${"".padEnd(24)}  locks/s   p50 ms      p99`)
  const results: Array<{ readonly name: string; readonly perSecond: number } & Percentiles> = []
  for (let round = 0; round < rounds; round++) {
    for (const row of rows) {
      const { p50Ms, p99Ms, p999Ms, perSecond } = yield* measure(row, seconds)
      results.push({ name: row.name, perSecond, p50Ms, p99Ms, p999Ms })
      const figures = [Table.cell(perSecond, 8), Table.cell(p50Ms, 8, 1), Table.cell(p99Ms, 8, 1)]
      yield* Console.log([row.name.padEnd(24), ...figures].join(" "))
    }
  }
  return { rows: results }
})
