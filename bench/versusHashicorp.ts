/**
 * Compares the engine with hashicorp/raft: three processes with synced logs, and callers in the
 * leader's process. Titan runs twice, as `Server.layer` and as the README's Layers. The rounds of
 * each row alternate between the three clusters.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { spawn } from "node:child_process"
import { join, resolve } from "node:path"
import { createInterface } from "node:readline"
import * as LocalCluster from "../test/processes/LocalCluster.ts"
import { InvalidRound } from "./clients.ts"
import * as Directory from "./directory.ts"
import type { Place, Round } from "./engineServer.ts"
import * as Go from "./go.ts"
import * as Table from "./table.ts"

const needed = "--vs hashicorp needs these Debian packages: apt-get install --no-install-recommends golang-go " +
  "golang-github-hashicorp-raft-dev golang-github-hashicorp-raft-boltdb-dev"

const machines = [{ machine: "counter", accounts: 1 }, { machine: "accounts", accounts: 100_000 }] as const

const loads = [["write", 1], ["write", 64], ["write", 1000], ["read", 1], ["read", 64]] as const

const rows = machines.flatMap(({ machine }) =>
  loads.map(([operation, callers]) => ({ name: `${machine}-${operation}-${callers}`, machine, operation, callers }))
)

export const rowNames: ReadonlyArray<string> = rows.map(({ name }) => name)

type Row = (typeof rows)[number]

interface Options {
  readonly seconds: number
  readonly rounds: number
  /** The names of the rows to measure, or none for all. */
  readonly rows: ReadonlyArray<string>
  readonly nodeOptions: ReadonlyArray<string>
}

/** Returns the calls per second of a round. */
type Cluster = (round: Round) => Effect.Effect<number, InvalidRound>

const startServer = Effect.fnUntraced(function*([program = "", ...args]: ReadonlyArray<string>) {
  const child = yield* Effect.acquireRelease(
    Effect.sync(() => spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] })),
    (started) => LocalCluster.stopped(started, "SIGKILL")
  )
  // Ignores EPIPE, because the end of the output reports that the server has ended.
  child.stdin.on("error", () => {})
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return Effect.fnUntraced(function*(round: Round): Effect.fn.Return<number | null, InvalidRound> {
    child.stdin.write(`${JSON.stringify(round)}\n`)
    const { done, value } = yield* Effect.promise(() => lines.next())
    if (done !== true) return JSON.parse(value)
    return yield* new InvalidRound({ message: `a server of ${program} has ended; see its error above, and run again` })
  })
})

const startCluster = Effect.fnUntraced(function*(
  commandOf: (directory: string, own: string, all: ReadonlyArray<string>) => ReadonlyArray<string>
) {
  const root = yield* Directory.make
  const port = yield* LocalCluster.freePorts(3)
  const addresses = [0, 1, 2].map((i) => `127.0.0.1:${port + i}`)
  const servers = yield* Effect.forEach(
    addresses,
    (own, i) => startServer(commandOf(join(root, `${i}`), own, addresses))
  )
  const cluster: Cluster = (round) =>
    Effect.forEach(servers, (ask) => ask(round), { concurrency: 3 }).pipe(
      Effect.map((answers) => answers.find((answer) => answer !== null)),
      Effect.repeat({ until: (answer) => answer !== undefined, schedule: Schedule.spaced(100), times: 300 }),
      Effect.filterOrFail((answer) => answer !== undefined, () => new InvalidRound({ message: "no server leads" }))
    )
  return cluster
})

const idOf = (address: string): string => `n${address.split(":")[1]}`

const startTitan = (kind: Place["kind"], accounts: number, { nodeOptions }: Options) =>
  startCluster((directory, own, all) => {
    const peers = Object.fromEntries(all.map((address) => [idOf(address), `http://${address}`]))
    const place: Place = { kind, accounts, id: idOf(own), peers, directory }
    return [process.execPath, ...nodeOptions, resolve("bench/engineServer.ts"), JSON.stringify(place)]
  })

/** Creates all accounts, and lets V8 compile the paths of single and of simultaneous calls. */
const warmUp = (cluster: Cluster, accounts: number): Effect.Effect<unknown, InvalidRound> =>
  Effect.all([
    cluster({ operation: "write", callers: 1000, seconds: 1, timesMin: accounts }),
    cluster({ operation: "write", callers: 4, seconds: 8, timesMin: 0 }),
    cluster({ operation: "read", callers: 4, seconds: 2, timesMin: 0 })
  ])

const measure = Effect.fnUntraced(function*(clusters: ReadonlyArray<Cluster>, row: Row, { rounds, seconds }: Options) {
  const round: Round = { operation: row.operation, callers: row.callers, seconds, timesMin: 0 }
  yield* Table.progress(row.name)
  const rates = yield* Effect.replicateEffect(Effect.forEach(clusters, (cluster) => cluster(round)), rounds)
  const [hashicorp = 0, server = 0, layers = 0] = clusters.map((_, i) => Table.median(rates.map((all) => all[i] ?? 0)))
  const ratios = { serverRatio: server / hashicorp, layersRatio: layers / hashicorp }
  yield* Table.progress("")
  yield* Console.log(
    row.name.padEnd(20) + Table.cell(hashicorp, 12) + Table.cell(server, 16) + Table.cell(ratios.serverRatio, 7, 2)
      + Table.cell(layers, 10) + Table.cell(ratios.layersRatio, 7, 2)
  )
  return { row: row.name, ...ratios, hashicorp, server, layers }
})

export const bench = Effect.fnUntraced(function*(options: Options) {
  const program = yield* Go.build("hashicorp", yield* Directory.make, { needed })
  const chosen = rows.filter(({ name }) => options.rows.length === 0 || options.rows.includes(name))
  yield* Console.log("row                  hashicorp/s  Server.layer/s  ratio  Layers/s  ratio")
  const measureMachine = Effect.fnUntraced(function*({ accounts, machine }: (typeof machines)[number]) {
    const own = chosen.filter((row) => row.machine === machine)
    if (own.length === 0) return []
    const clusters = [
      yield* startCluster((directory, address, all) => [program, directory, String(accounts), address, ...all]),
      yield* startTitan("server", accounts, options),
      yield* startTitan("layers", accounts, options)
    ]
    yield* Table.progress(`warming up the ${machine}`)
    for (const cluster of clusters) yield* warmUp(cluster, accounts)
    return yield* Effect.forEach(own, (row) => measure(clusters, row, options))
  }, Effect.scoped)
  const measured = yield* Effect.forEach(machines, measureMachine)
  return { rows: measured.flat(), seconds: options.seconds, rounds: options.rounds }
})
