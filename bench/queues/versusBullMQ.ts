/**
 * Compares job queues: BullMQ with one Redis server, and Titan with three servers. Both sync a job
 * to disk before they acknowledge it. On each side, one process adds jobs of 100 bytes and another
 * runs them, with the same program (`jobs.ts`).
 *
 * A round adds jobs while no worker runs, lets the workers complete all of them, and then adds more
 * jobs at a fixed rate to waiting workers, which shows the latency from adding to starting. The
 * rounds of each row alternate between the sides.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { existsSync } from "node:fs"
import { join, resolve } from "node:path"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Clients from "../harness/clients.ts"
import * as Directory from "../harness/directory.ts"
import * as Table from "../harness/table.ts"
import type { Place, Round } from "./jobs.ts"
import * as Redis from "./redis.ts"

/**
 * `jobs`: the jobs of a first pass that finds each side's rates (see `lasting`). `rate`: jobs per
 * second for the latencies, which both sides can complete.
 */
const rows = [{ workers: 1, jobs: 1000, rate: 10 }, { workers: 64, jobs: 10_000, rate: 100 }] as const

interface Row {
  readonly workers: number
  readonly jobs: number
  /** The number of jobs whose adding is timed. The others are added quickly. Default: all. */
  readonly timed?: number
  readonly rate: number
}

const warmup: ReadonlyArray<Row> = [{ workers: 64, jobs: 5000, rate: 100 }, { workers: 1, jobs: 200, rate: 10 }]

/** The time that idle workers get before the latencies are measured. */
const settleSeconds = 2

interface Options {
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

const start = Effect.fnUntraced(
  function*(name: string, places: readonly [Place, Place], nodeOptions: ReadonlyArray<string>) {
    const program = (place: Place) => Clients.start<Round>(nodeOptions, ["bench/queues/jobs.ts", JSON.stringify(place)])
    return { name, adder: yield* program(places[0]), worker: yield* program(places[1]), added: { count: 0 } }
  }
)

type Side = Effect.Success<ReturnType<typeof start>>

const measure = Effect.fnUntraced(
  function*({ added, adder, worker }: Side, { jobs, rate, timed = jobs, workers }: Row, seconds: number) {
    const ask = (client: Clients.Client<Round>, round: Omit<Round, "first" | "inFlight">) =>
      client({ ...round, first: added.count, inFlight: workers }).pipe(
        Effect.flatMap((outcome) => Clients.combine([outcome]))
      )
    const adding = yield* ask(adder, { task: "add", jobs: timed })
    if (timed < jobs) yield* adder({ task: "add", jobs: jobs - timed, first: added.count + timed, inFlight: 256 })
    const completing = yield* ask(worker, { task: "work", jobs })
    added.count += jobs
    const warmup = rate * settleSeconds
    const more = warmup + Math.floor(rate * seconds)
    const waiting = yield* Effect.forkChild(ask(worker, { task: "work", jobs: more, warmup }), {
      startImmediately: true
    })
    yield* Effect.sleep("1 second")
    yield* ask(adder, { task: "add", jobs: more, rate })
    const { p50Ms, p99Ms } = yield* Fiber.join(waiting)
    added.count += more
    return { addedPerSecond: adding.perSecond, completedPerSecond: completing.perSecond, p50Ms, p99Ms }
  }
)

type Reading = Effect.Success<ReturnType<typeof measure>>

/**
 * Returns the row with so many jobs that adding and completing each take at least `seconds`, at the
 * rates of an earlier pass.
 */
const lasting = (row: Row, { addedPerSecond, completedPerSecond }: Reading, seconds: number): Row => {
  const timed = Math.ceil(addedPerSecond * seconds)
  return { ...row, timed, jobs: Math.max(timed, Math.ceil(completedPerSecond * seconds)) }
}

const medians = (readings: ReadonlyArray<Reading>): Reading => {
  const of = (field: keyof Reading) => Table.median(readings.map((reading) => reading[field]))
  return {
    addedPerSecond: of("addedPerSecond"),
    completedPerSecond: of("completedPerSecond"),
    p50Ms: of("p50Ms"),
    p99Ms: of("p99Ms")
  }
}

const heading = "workers  queue     added/s  completed/s   p50 ms      p99   from adding to starting"

const text = (workers: number, name: string, reading: Reading): string =>
  [
    String(workers).padStart(7),
    ` ${name.padEnd(7)}`,
    Table.cell(reading.addedPerSecond, 9),
    Table.cell(reading.completedPerSecond, 12),
    Table.cell(reading.p50Ms, 8, 1),
    Table.cell(reading.p99Ms, 8, 1)
  ].join(" ")

export const bench = Effect.fnUntraced(function*({ nodeOptions, rounds, seconds }: Options) {
  if (!existsSync(resolve("bench/queues/bullmq/node_modules/bullmq"))) {
    return yield* new Redis.Missing({ message: "--vs bullmq needs BullMQ: npm ci --prefix bench/queues/bullmq" })
  }
  const redis = yield* Redis.make(yield* Directory.make)
  const root = yield* Directory.make
  const port = yield* LocalCluster.freePorts(3)
  const peers = Object.fromEntries([0, 1, 2].map((i) => [`n${i + 1}`, `http://127.0.0.1:${port + i}`]))
  const place = (id: string): Place => ({ titan: { id, peers, directory: join(root, id) } })
  yield* Clients.start(nodeOptions, ["bench/queues/jobs.ts", JSON.stringify(place("n3"))])
  const sides = [
    yield* start("BullMQ", [{ redis: redis.port }, { redis: redis.port }], nodeOptions),
    yield* start("Titan", [place("n1"), place("n2")], nodeOptions)
  ]
  for (const side of sides) {
    yield* Table.progress(`warming up ${side.name}`)
    for (const row of warmup) yield* measure(side, row, 2)
  }
  yield* Table.progress("")
  yield* Console.log(`Redis ${redis.version}, ${rounds} rounds, jobs of 100 bytes`)
  yield* Console.log(heading)
  const results: Array<{ readonly workers: number; readonly queue: string } & Reading> = []
  for (const row of rows) {
    const readings = sides.map((): Array<Reading> => [])
    const first = yield* Effect.forEach(sides, (side) => measure(side, row, 1))
    const sized = first.map((reading) => lasting(row, reading, seconds))
    for (let round = 0; round < rounds; round++) {
      for (const [i, side] of sides.entries()) {
        yield* Table.progress(`${row.workers} workers, ${side.name}, round ${round + 1} of ${rounds}`)
        readings[i]?.push(yield* measure(side, sized[i] ?? row, seconds))
      }
    }
    yield* Table.progress("")
    for (const [i, { name }] of sides.entries()) {
      const reading = medians(readings[i] ?? [])
      results.push({ workers: row.workers, queue: name, ...reading })
      yield* Console.log(text(row.workers, name, reading))
    }
  }
  return { seconds, rounds, redis: redis.version, rows: results }
})
