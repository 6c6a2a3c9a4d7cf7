/**
 * Compares the engine with hashicorp/raft, on three processes with synced logs. `bank.ts` has the
 * default rows. Those of this file have their callers in the leader's process, and Titan runs
 * twice, as `Server.layer` and as the README's Layers. The rounds of each row alternate between the
 * three clusters. Only one cluster runs at a time.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import type { InvalidRound } from "../harness/clients.ts"
import * as Directory from "../harness/directory.ts"
import * as Go from "../harness/go.ts"
import * as Table from "../harness/table.ts"
import * as Bank from "./bank.ts"
import { alone, type Cluster, startCluster, startTitan } from "./engineCluster.ts"
import type { Round } from "./engineServer.ts"

const needed = "--vs hashicorp needs these Debian packages: apt-get install --no-install-recommends golang-go " +
  "golang-github-hashicorp-raft-dev golang-github-hashicorp-raft-boltdb-dev"

const machines = [{ machine: "counter", accounts: 1 }, { machine: "accounts", accounts: 100_000 }] as const

const loads = [["write", 1], ["write", 64], ["write", 1000], ["read", 1], ["read", 64]] as const

const rows = machines.flatMap(({ machine }) =>
  loads.map(([operation, callers]) => ({ name: `${machine}-${operation}-${callers}`, machine, operation, callers }))
)

export const rowNames: ReadonlyArray<string> = [...Bank.rowNames, ...rows.map(({ name }) => name)]

type Row = (typeof rows)[number]

/** Creates all accounts, and lets V8 compile the paths of single and of simultaneous calls. */
const warmUp = (cluster: Cluster, accounts: number): Effect.Effect<unknown, InvalidRound> =>
  Effect.all([
    cluster.run({ operation: "write", callers: 1000, seconds: 1, timesMin: accounts }),
    cluster.run({ operation: "write", callers: 4, seconds: 8, timesMin: 0 }),
    cluster.run({ operation: "read", callers: 4, seconds: 2, timesMin: 0 })
  ])

const measure = Effect.fnUntraced(
  function*(clusters: ReadonlyArray<Cluster>, row: Row, { rounds, seconds }: Bank.Options) {
    const round: Round = { operation: row.operation, callers: row.callers, seconds, timesMin: 0 }
    yield* Table.progress(row.name)
    const rates = yield* Effect.replicateEffect(
      Effect.forEach(clusters, (cluster) => alone(cluster, round)),
      rounds
    )
    const [hashicorp = 0, server = 0, layers = 0] = clusters.map((_, i) =>
      Table.median(rates.map((all) => all[i] ?? 0))
    )
    const ratios = { serverRatio: server / hashicorp, layersRatio: layers / hashicorp }
    yield* Table.progress("")
    yield* Console.log(
      row.name.padEnd(20) + Table.cell(hashicorp, 12) + Table.cell(server, 16) + Table.cell(ratios.serverRatio, 7, 2)
        + Table.cell(layers, 10) + Table.cell(ratios.layersRatio, 7, 2)
    )
    return { row: row.name, ...ratios, hashicorp, server, layers }
  }
)

export const bench = Effect.fnUntraced(function*(options: Bank.Options) {
  const program = yield* Go.build("engine/hashicorp", yield* Directory.make, { needed })
  const bankRows = yield* Bank.bench(program, options)
  const chosen = rows.filter(({ name }) => options.rows.includes(name))
  if (chosen.length > 0) yield* Console.log("row                  hashicorp/s  Server.layer/s  ratio  Layers/s  ratio")
  const measureMachine = Effect.fnUntraced(function*({ accounts, machine }: (typeof machines)[number]) {
    const own = chosen.filter((row) => row.machine === machine)
    if (own.length === 0) return []
    const clusters = [
      yield* startCluster((directory, address, all) => [program, directory, String(accounts), address, ...all]),
      yield* startTitan("server", accounts, options),
      yield* startTitan("layers", accounts, options)
    ]
    yield* Table.progress(`warming up the ${machine}`)
    for (const cluster of clusters) yield* Effect.andThen(warmUp(cluster, accounts), cluster.signal("SIGSTOP"))
    return yield* Effect.forEach(own, (row) => measure(clusters, row, options))
  }, Effect.scoped)
  const measured = yield* Effect.forEach(machines, measureMachine)
  return { rows: [...bankRows, ...measured.flat()], seconds: options.seconds, rounds: options.rounds }
})
