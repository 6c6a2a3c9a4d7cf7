/**
 * Measures one caller that waits for each answer, and compares it with the floor: the three bare
 * processes of `minimal.ts`. All figures are medians.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import * as Table from "../harness/table.ts"
import * as Minimal from "./minimal.ts"
import * as SingleRequests from "./singleRequests.ts"

interface Options {
  /** The warm-up of each request. */
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

type Request = () => Promise<unknown>

const rows = [
  { name: "put", floor: "write" },
  { name: "add a job", floor: "write" },
  { name: "insert a row", floor: "write" },
  { name: "take and release a lock", floor: "write" },
  { name: "get", floor: "read" },
  { name: "select a row", floor: "read" }
] as const

type Name = typeof rows[number]["name"]

/** How long the first requests to new servers are measured. */
const firstSeconds = 1

/** Starts three servers with one key and one row, and returns the requests to them. */
const startCluster = Effect.fnUntraced(function*({ nodeOptions }: Options) {
  const root = yield* Directory.make
  const cluster = yield* LocalCluster.make({ size: 3, root, nodeOptions, args: ["--database", "app"] })
  yield* Effect.orDie(cluster.leader)
  return yield* SingleRequests.make(cluster.urls)
})

/** Repeats a request, and returns the time of each in microseconds. */
const repeat = (request: Request, seconds: number): Effect.Effect<Array<number>> =>
  Effect.promise(async (signal) => {
    const times: Array<number> = []
    const endMs = performance.now() + 1000 * seconds
    while (performance.now() < endMs && !signal.aborted) {
      const beganMs = performance.now()
      await request()
      times.push(1000 * (performance.now() - beganMs))
    }
    return times
  })

/** The requests and the floors take turns of a second, because the machine's speed varies. */
const measureWarm = Effect.fnUntraced(function*(options: Options) {
  const floors = { write: yield* Minimal.oneAtATime("put"), read: yield* Minimal.oneAtATime("get") }
  const requests = Object.entries({ ...floors, ...yield* startCluster(options) })
  for (const [name, request] of requests) {
    yield* Table.progress(`warming up: ${name}`)
    yield* repeat(request, name in floors ? Math.min(1, options.seconds) : options.seconds)
  }
  const times = new Map<string, Array<number>>()
  for (let round = 1; round <= options.rounds; round++) {
    for (const [name, request] of requests) {
      yield* Table.progress(`round ${round}: ${name}`)
      times.set(name, (yield* repeat(request, 1)).concat(times.get(name) ?? []))
    }
  }
  return (name: Name | keyof typeof floors): number => Table.median(times.get(name) ?? [])
}, Effect.scoped)

/** Each request gets new servers. The client's code is warm by then. */
const measureFirst = Effect.fnUntraced(function*(options: Options, name: Name) {
  yield* Table.progress(`new servers: ${name}`)
  return Table.median(yield* repeat((yield* startCluster(options))[name], firstSeconds))
}, Effect.scoped)

export const bench = Effect.fnUntraced(function*(options: Options) {
  const warmUs = yield* measureWarm(options)
  const floorUs = { write: warmUs("write"), read: warmUs("read") }
  const measured = yield* Effect.forEach(
    rows,
    ({ floor, name }) =>
      Effect.map(measureFirst(options, name), (firstUs) => ({ name, floor, warmUs: warmUs(name), firstUs }))
  )
  yield* Table.progress("")
  yield* Console.log(`floor: ${Table.cell(floorUs.write, 0)} µs for a write, ${Table.cell(floorUs.read, 0)} for a read`)
  yield* Console.log(`${"".padEnd(24)} warm, µs  × floor  first second, µs  × floor`)
  for (const { firstUs, floor, name, warmUs } of measured) {
    const cells = (us: number, width: number) => Table.cell(us, width) + Table.cell(us / floorUs[floor], 9, 1)
    yield* Console.log(name.padEnd(24) + cells(warmUs, 9) + cells(firstUs, 18))
  }
  return { floorUs, rows: measured }
})
