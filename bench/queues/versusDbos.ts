/**
 * Compares jobs of five steps: DBOS with PostgreSQL, and Titan, with three servers each. Both
 * sync each step to disk before the next one begins, and keep the steps of finished jobs.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import { resolve } from "node:path"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Clients from "../harness/clients.ts"
import * as Directory from "../harness/directory.ts"
import * as Postgres from "../harness/postgres.ts"
import * as Table from "../harness/table.ts"
import type { Place, Round } from "./stepsLoad.ts"

interface Options {
  readonly seconds: number
  readonly rounds: number
  readonly hasStandbys: boolean
  readonly nodeOptions: ReadonlyArray<string>
}

type Row = Pick<Round, "call" | "inFlight">

const rows: ReadonlyArray<Row> = [
  { call: "add", inFlight: 1 },
  { call: "add", inFlight: 64 },
  { call: "run", inFlight: 1 },
  { call: "run", inFlight: 64 }
]

const warmup = { call: "run", inFlight: 64 } as const
const warmupSeconds = 12

/** Returns a function that measures jobs per second. */
const startLoad = Effect.fnUntraced(function*({ nodeOptions }: Options, place: Place) {
  const client = yield* Clients.start<Round>(nodeOptions, ["bench/queues/stepsLoad.ts", JSON.stringify(place)])
  return (row: Row, seconds: number) =>
    Effect.suspend(() => client({ ...row, seconds, measureAtMs: Date.now() + 1000 })).pipe(
      Effect.flatMap((outcome) => Clients.combine([outcome])),
      Effect.map(({ perSecond }) => perSecond)
    )
})

const startTitan = Effect.fnUntraced(function*(options: Options) {
  const cluster = yield* LocalCluster.make({ size: 3, root: yield* Directory.make, nodeOptions: options.nodeOptions })
  yield* Effect.orDie(cluster.leader)
  return yield* startLoad(options, { endpoints: cluster.urls })
})

export const bench = Effect.fnUntraced(function*(options: Options) {
  const { rounds, seconds } = options
  if (!existsSync(resolve("bench/queues/dbos/node_modules/@dbos-inc/dbos-sdk"))) {
    return yield* new Postgres.Missing({ message: "--vs dbos needs DBOS: npm ci --prefix bench/queues/dbos" })
  }
  const postgres = yield* Postgres.make(yield* Directory.make, options.hasStandbys)
  const titan = yield* startTitan(options)
  const dbos = yield* startLoad(options, { postgres: postgres.url })
  yield* Table.progress("warming up")
  yield* Effect.all([titan(warmup, warmupSeconds), dbos(warmup, warmupSeconds), postgres.analyze])
  yield* Table.progress("")
  yield* Console.log(`${postgres.version}, ${rounds} rounds of ${seconds} s\nrow      Titan/s    DBOS/s   ratio`)
  const measure = Effect.fnUntraced(function*(row: Row) {
    const all = yield* Effect.replicateEffect(Effect.all([titan(row, seconds), dbos(row, seconds)]), rounds)
    const ours = Table.median(all.map(([one]) => one))
    const theirs = Table.median(all.map(([, one]) => one))
    const cells = [Table.cell(ours, 9), Table.cell(theirs, 9), Table.cell(ours / theirs, 7, 2)]
    yield* Console.log([`${row.call}-${row.inFlight}`.padEnd(6), ...cells].join(" "))
    return { ...row, titan: ours, dbos: theirs, ratio: ours / theirs }
  })
  return { seconds, rounds, postgres: postgres.version, rows: yield* Effect.forEach(rows, measure) }
})
