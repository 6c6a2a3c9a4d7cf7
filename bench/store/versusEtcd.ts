/**
 * Compares Titan and etcd: three processes each, on the same disk, with a sync on every node before
 * an acknowledgement, 256-byte values and 10,000 keys. The load comes from other processes. The
 * rounds of each row alternate, etcd first, and the ratio compares the medians.
 *
 * A client that batches simultaneous requests reaches more than one that sends a message per
 * operation, as etcd's own client does. So both are measured; `unary` rows have etcd's shape. In
 * `etcd-client` rows, etcd's own client puts the load on Titan, too.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import type { Round } from "../harness/client.ts"
import * as Cpu from "../harness/cpu.ts"
import * as Directory from "../harness/directory.ts"
import * as Etcd from "../harness/etcd.ts"
import type { Percentiles } from "../harness/load.ts"
import * as Loaded from "../harness/loaded.ts"
import * as Table from "../harness/table.ts"
import * as Picture from "./picture.ts"

const keys = 10_000
const valueBytes = 256

/** `total`: the number of operations of etcd's client, which runs to a count instead of a time. */
type Row =
  & { readonly name: string; readonly inFlight: number; readonly total: number }
  & (
    | { readonly shape: Round["shape"]; readonly operation: Round["operation"] }
    | { readonly shape: "etcd-client"; readonly operation: Round["operation"] | "watch" }
  )

/** Requests in flight, with the `total` of a first pass that finds the rate (see `lasting`). */
const loads = {
  put: [[1, 2000], [16, 8000], [64, 16_000], [256, 24_000], [1000, 30_000]],
  get: [[64, 20_000], [256, 24_000]]
} as const

/** A `watch` creates a watch, which stays open until the round ends. */
const etcdClientLoads = [
  ["put", 64, 20_000],
  ["put", 1000, 30_000],
  ["get", 64, 20_000],
  ["get", 1000, 30_000],
  ["watch", 64, 10_000]
] as const

const etcdClientRows: ReadonlyArray<Row> = etcdClientLoads.map(([operation, inFlight, total]) => ({
  name: `etcd-client-${operation}-${inFlight}`,
  shape: "etcd-client",
  operation,
  inFlight,
  total
}))

const ownRows: ReadonlyArray<Row> = (["coalesced", "unary"] as const).flatMap((shape) =>
  (["put", "get"] as const).flatMap((operation) =>
    loads[operation].map(([inFlight, total]) => ({
      name: `${shape === "unary" ? "unary-" : ""}${operation}-${inFlight}`,
      shape,
      operation,
      inFlight,
      total
    }))
  )
)

const rows = [...ownRows, ...etcdClientRows]

export const rowNames: ReadonlyArray<string> = rows.map(({ name }) => name)

/** `serverCpuMicros`: processor time of all three servers per operation. */
interface Reading extends Percentiles {
  readonly perSecond: number
  readonly serverCpuMicros: number
}

const sum = (values: ReadonlyArray<number>): number => values.reduce((all, value) => all + value, 0)

const connections = 50

/** Operations of the etcd client before its measurement begins. */
const etcdWarmup = 2000

type Peer = Effect.Success<ReturnType<typeof Etcd.make>>

/** Puts the load of etcd's client on etcd, or on the processes `pids` at `endpoints`. */
const withEtcdClient = Effect.fnUntraced(function*(
  row: Row,
  { load, pids }: Peer,
  others: { readonly endpoints?: ReadonlyArray<string>; readonly pids?: ReadonlyArray<number> } = {}
) {
  const { endpoints } = others
  const options = { ...row, connections: Math.min(connections, row.inFlight) }
  const measured = load(endpoints === undefined ? options : { ...options, endpoints })
  const [{ opsPerSecond, ...latencies }, cpu] = yield* Cpu.during(others.pids ?? pids, measured)
  return { perSecond: opsPerSecond, ...latencies, serverCpuMicros: 1000 * sum(cpu) / (row.total + etcdWarmup) }
})

/** Starts Titan with a port for clients of etcd on each server. */
export const startTitan = Effect.fnUntraced(function*(nodeOptions: ReadonlyArray<string>) {
  const first = yield* LocalCluster.freePorts(3)
  const places = new Map(["n1", "n2", "n3"].map((id, i) => [id, `127.0.0.1:${first + i}`]))
  const loaded = yield* Loaded.start({
    size: 3,
    nodeOptions,
    envOf: (id) => ({ TITAN_ETCD_LISTEN: places.get(id) ?? "" })
  })
  return { loaded, endpoints: [...places.values()] }
})

const measureTitan = Effect.fnUntraced(function*(
  row: Row,
  { endpoints, loaded }: Effect.Success<ReturnType<typeof startTitan>>,
  etcd: Peer,
  seconds: number
) {
  if (row.shape === "etcd-client") {
    const pids = loaded.cluster.nodes.flatMap((node) => node.pid() ?? [])
    return yield* withEtcdClient(row, etcd, { endpoints, pids })
  }
  const reading = yield* Loaded.measure(loaded, { ...row, seconds, keys, valueBytes })
  return { ...reading, serverCpuMicros: reading.leaderCpuMicros + 2 * reading.followerCpuMicros }
})

/**
 * Returns the row with as many operations as take `seconds` at the rate of an earlier pass. Watches
 * keep their number, because they all stay open until the round ends.
 */
const lasting = (row: Row, { perSecond }: Reading, seconds: number): Row =>
  row.operation === "watch" ? row : { ...row, total: Math.ceil(perSecond * seconds) }

const medians = (readings: ReadonlyArray<Reading>): Reading => ({
  perSecond: Table.median(readings.map((reading) => reading.perSecond)),
  p50Ms: Table.median(readings.map((reading) => reading.p50Ms)),
  p99Ms: Table.median(readings.map((reading) => reading.p99Ms)),
  p999Ms: Table.median(readings.map((reading) => reading.p999Ms)),
  serverCpuMicros: Table.median(readings.map((reading) => reading.serverCpuMicros))
})

const readingText = (reading: Reading): string =>
  [
    Table.cell(reading.perSecond, 9),
    Table.cell(reading.p50Ms, 7, 2),
    Table.cell(reading.p99Ms, 7, 2),
    Table.cell(reading.p999Ms, 7, 2),
    Table.cell(reading.serverCpuMicros, 7)
  ].join(" ")

const rowText = (name: string, etcd: Reading, ours: Reading): string =>
  `${name.padEnd(21)} ${readingText(etcd)}   ${readingText(ours)} ${Table.cell(ours.perSecond / etcd.perSecond, 7, 2)}`

const heading =
  "                      etcd/s    p50 ms     p99   p99.9  cpu us   Titan/s  p50 ms     p99   p99.9  cpu us   ratio"

type Measured = ReadonlyArray<{ readonly name: string; readonly etcd: Reading; readonly titan: Reading }>

const picture = (measured: Measured): string => {
  const line = (name: string, colour: string, prefix: string, of: "etcd" | "titan"): Picture.Line => ({
    name,
    colour,
    points: measured.filter((row) => row.name.startsWith(prefix)).map((row) => {
      const { p50Ms, p99Ms, perSecond } = row[of]
      return { perSecond, p50Ms, p99Ms, inFlight: Number(row.name.slice(prefix.length)) }
    })
  })
  return Picture.draw("Puts: latency against throughput, p50 (lines) and p99 (dashes), 1 to 1,000 in flight", [
    line("etcd", "#2a78c2", "put-", "etcd"),
    line("Titan, one RaftClient", "#c2410c", "put-", "titan"),
    line("Titan, one message for each put", "#15803d", "unary-put-", "titan")
  ])
}

export interface Options {
  readonly seconds: number
  readonly rounds: number
  /** Names of the rows to measure; an empty list means all. */
  readonly rows: ReadonlyArray<string>
  /** The file for a chart of the results. */
  readonly svg: string | undefined
  readonly nodeOptions: ReadonlyArray<string>
}

export const bench = Effect.fnUntraced(function*(options: Options) {
  const etcd = yield* Etcd.make(yield* Directory.make)
  const titan = yield* startTitan(options.nodeOptions)
  yield* Table.progress("warming up")
  yield* Loaded.warmUp(titan.loaded, { keys, valueBytes })
  for (const row of etcdClientRows) yield* measureTitan(row, titan, etcd, options.seconds)
  yield* Console.log(`${options.rounds} rounds, ${options.seconds} s each, ${valueBytes}-byte values`)
  yield* Console.log(heading)
  const ratios: Record<string, number> = {}
  const measured: Array<{ readonly name: string; readonly etcd: Reading; readonly titan: Reading }> = []
  for (const row of rows.filter(({ name }) => options.rows.length === 0 || options.rows.includes(name))) {
    const theirs: Array<Reading> = []
    const ours: Array<Reading> = []
    const theirRow = lasting(row, yield* withEtcdClient(row, etcd), options.seconds)
    const ourRow = lasting(row, yield* measureTitan(row, titan, etcd, 1), options.seconds)
    for (let round = 0; round < options.rounds; round++) {
      yield* Table.progress(`${row.name}, round ${round + 1} of ${options.rounds}`)
      theirs.push(yield* withEtcdClient(theirRow, etcd))
      ours.push(yield* measureTitan(ourRow, titan, etcd, options.seconds))
    }
    yield* Table.progress("")
    const a = medians(theirs)
    const b = medians(ours)
    ratios[row.name] = Math.round(100 * b.perSecond / a.perSecond) / 100
    measured.push({ name: row.name, etcd: a, titan: b })
    yield* Console.log(rowText(row.name, a, b))
  }
  if (options.svg !== undefined) writeFileSync(options.svg, picture(measured))
  return { ratios, valueBytes, keys, ...options, rows: measured }
})
