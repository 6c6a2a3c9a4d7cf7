/**
 * Measures persisted requests to entities of Effect Cluster. Three runners execute the same program
 * (`runner.ts`) for each kind of storage, and every request is synced to disk before the storage
 * acknowledges it.
 *
 * The rounds of each row alternate between the storages.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Clients from "../harness/clients.ts"
import * as Cpu from "../harness/cpu.ts"
import * as Directory from "../harness/directory.ts"
import * as Postgres from "../harness/postgres.ts"
import * as Table from "../harness/table.ts"
import type { Place, Round } from "./runner.ts"

const size = 3
const entities = 1000
const inFlights = [1, 16, 64, 256]
const settleSeconds = 1
const warmupSeconds = 10

/** Runners, with the processes of their storage. */
interface Side {
  readonly name: string
  readonly runners: ReadonlyArray<Clients.Client<Round> & { readonly pid: number }>
  readonly storage: ReadonlyArray<number>
}

const start = Effect.fnUntraced(function*(
  name: string,
  storage: ReadonlyArray<number>,
  place: Place,
  nodeOptions: ReadonlyArray<string>
) {
  const first = yield* LocalCluster.freePorts(size)
  const runners = yield* Effect.forEach(
    Array.from({ length: size }),
    (_, i) =>
      Clients.start<Round>(nodeOptions, ["bench/entities/runner.ts", JSON.stringify({ ...place, port: first + i })])
  )
  return { name, runners, storage } satisfies Side
})

const familiesMs = (pids: ReadonlyArray<number>): number => pids.reduce((sum, pid) => sum + Cpu.familyMs(pid), 0)

/** Runs a round on all runners, each with its share of the requests in flight. */
const measure = Effect.fnUntraced(function*({ runners, storage }: Side, inFlight: number, seconds: number) {
  const senders = runners.slice(0, inFlight)
  const measureAtMs = Date.now() + 1000 * settleSeconds
  const pids = runners.map(({ pid }) => pid)
  const storageMs = familiesMs(storage)
  const runnersMs = familiesMs(pids)
  const outcomes = yield* Effect.forEach(
    senders,
    (runner, i) => runner({ entities, seconds, measureAtMs, inFlight: Clients.share(inFlight, senders.length, i) }),
    {
      concurrency: "unbounded"
    }
  )
  const { operations, p50Ms, p99Ms, perSecond } = yield* Clients.combine(outcomes)
  // The load also runs before the measurement.
  const all = operations * (seconds + settleSeconds) / seconds
  return {
    perSecond,
    p50Ms,
    p99Ms,
    storageCpuMicros: 1000 * (familiesMs(storage) - storageMs) / all,
    runnersCpuMicros: 1000 * (familiesMs(pids) - runnersMs) / all
  }
}, (round) => Effect.retry(round, { times: 3 }))

type Reading = Effect.Success<ReturnType<typeof measure>>

const medians = (readings: ReadonlyArray<Reading>): Reading => {
  const of = (field: keyof Reading) => Table.median(readings.map((reading) => reading[field]))
  return {
    perSecond: of("perSecond"),
    p50Ms: of("p50Ms"),
    p99Ms: of("p99Ms"),
    storageCpuMicros: of("storageCpuMicros"),
    runnersCpuMicros: of("runnersCpuMicros")
  }
}

const heading = "in flight  storage         per s    p50 ms       p99  storage us  runners us"

const text = (inFlight: number, name: string, reading: Reading): string =>
  [
    String(inFlight).padStart(9),
    ` ${name.padEnd(11)}`,
    Table.cell(reading.perSecond, 8),
    Table.cell(reading.p50Ms, 9, 1),
    Table.cell(reading.p99Ms, 9, 1),
    Table.cell(reading.storageCpuMicros, 11),
    Table.cell(reading.runnersCpuMicros, 11)
  ].join(" ")

export const bench = Effect.fnUntraced(function*(options: {
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}) {
  const { nodeOptions, rounds, seconds } = options
  const postgres = yield* Postgres.make(yield* Directory.make)
  const titan = yield* LocalCluster.make({ size, root: yield* Directory.make, nodeOptions })
  yield* titan.leader
  const sides = [
    yield* start("PostgreSQL", [postgres.pid], { postgres: postgres.url }, nodeOptions),
    yield* start("Titan", titan.nodes.flatMap((node) => node.pid() ?? []), { titan: titan.urls }, nodeOptions)
  ]
  for (const side of sides) {
    yield* Table.progress(`warming up ${side.name}`)
    yield* measure(side, 64, warmupSeconds)
  }
  yield* postgres.analyze
  yield* Table.progress("")
  yield* Console.log(`${size} runners, ${entities} entities, ${rounds} rounds of ${seconds} s, ${postgres.version}`)
  yield* Console.log(heading)
  const rows: Array<{ readonly inFlight: number; readonly storage: string } & Reading> = []
  for (const inFlight of inFlights) {
    const readings = sides.map((): Array<Reading> => [])
    for (let round = 0; round < rounds; round++) {
      for (const [i, side] of sides.entries()) {
        yield* Table.progress(`${inFlight} in flight, ${side.name}, round ${round + 1} of ${rounds}`)
        readings[i]?.push(yield* measure(side, inFlight, seconds))
      }
    }
    yield* Table.progress("")
    for (const [i, { name }] of sides.entries()) {
      const reading = medians(readings[i] ?? [])
      rows.push({ inFlight, storage: name, ...reading })
      yield* Console.log(text(inFlight, name, reading))
    }
  }
  return { ...options, entities, postgres: postgres.version, rows }
})
