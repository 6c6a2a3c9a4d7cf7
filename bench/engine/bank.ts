/**
 * The default rows of `--vs hashicorp`: accounts behind `Machine.serve`, with callers on all three
 * servers. Each round starts a new cluster of each system in turn, and runs all rows on it.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { cpSync, existsSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import { isDeepStrictEqual } from "node:util"
import { InvalidRound } from "../harness/clients.ts"
import * as Cpu from "../harness/cpu.ts"
import * as Directory from "../harness/directory.ts"
import { Latencies, nowMs, summary } from "../harness/load.ts"
import { cell, median, progress } from "../harness/table.ts"
import type { Round, Tally } from "./bankServer.ts"
import { type Cluster, fromLeader, startCluster, startTitan } from "./engineCluster.ts"
import type { Place } from "./engineServer.ts"

const accounts = 100_000

const units = { perSecond: "calls/s", p50Ms: "median, ms", p99Ms: "p99, ms", cpuMsPerSecond: "CPU, ms/s" } as const

const rows = [
  { name: "machine-write-1000", work: "write", load: 1000, figures: ["perSecond"] },
  { name: "machine-write-64", work: "write", load: 64, figures: ["perSecond"] },
  { name: "machine-read-64", work: "read", load: 64, figures: ["perSecond"] },
  { name: "machine-latency", work: "paced", load: 2000, figures: ["p50Ms", "p99Ms"] },
  { name: "machine-cpu", work: "paced", load: 200, figures: ["cpuMsPerSecond"] }
] as const

export const rowNames: ReadonlyArray<string> = rows.map(({ name }) => name)

export const chosenRows = (names: ReadonlyArray<string>): ReadonlyArray<(typeof rows)[number]> =>
  rows.filter(({ name }) => names.length === 0 || names.includes(name))

export interface Options {
  readonly seconds: number
  readonly rounds: number
  /** The names of the rows to measure, or none for those of this file. */
  readonly rows: ReadonlyArray<string>
  readonly nodeOptions: ReadonlyArray<string>
  /** A checkout, which gets a column of its own unless it is this one. */
  readonly titan: string
}

interface System {
  readonly name: string
  readonly start: ReturnType<typeof startCluster>
  readonly warmUp: ReadonlyArray<Round>
}

const sum = (values: ReadonlyArray<number>): number => values.reduce((total, value) => total + value, 0)

const run = Effect.fnUntraced(function*({ askEach, pids }: Cluster, round: Round) {
  const leader = yield* fromLeader(askEach<string | null>(() => ({ work: "leader" })))
  const beganMs = nowMs()
  const [tallies, cpuMs] = yield* Cpu.during(
    pids,
    askEach<Tally>((i) => ({ ...round, leader, load: Math.floor((round.load + i) / 3) }))
  )
  const seconds = (nowMs() - beganMs) / 1000
  const latencies = Latencies.of(tallies.flatMap((tally) => tally.latencies))
  const calls = sum(tallies.map((tally) => tally.calls))
  return { ...summary(round.load, calls, seconds, latencies), cpuMsPerSecond: sum(cpuMs) / seconds, tallies }
})

const checkTotals = (
  name: string,
  cluster: Cluster,
  tallies: ReadonlyArray<Tally>
): Effect.Effect<unknown, InvalidRound> => {
  const expected = {
    accounts,
    cents: sum(tallies.map(({ cents }) => cents)),
    moves: sum(tallies.map(({ moves }) => moves))
  }
  return cluster.askEach(() => ({ work: "total" })).pipe(
    Effect.filterOrFail(
      (totals) => totals.every((total) => isDeepStrictEqual(total, expected)),
      (totals) =>
        new InvalidRound({
          message: `${name} acknowledged ${JSON.stringify(expected)}, but its servers have ${JSON.stringify(totals)}`
        })
    ),
    // The peer's followers answer without waiting for the last commit.
    Effect.retry({ schedule: Schedule.spaced(200), times: 25 })
  )
}

const measure = Effect.fnUntraced(function*({ name, start, warmUp }: System, rounds: ReadonlyArray<Round>) {
  yield* progress(name)
  const cluster = yield* start
  const open: Round = { work: "open", load: 1000, seconds: 0 }
  const results = yield* Effect.forEach([open, ...warmUp, ...rounds], (round) => run(cluster, round))
  yield* checkTotals(name, cluster, results.flatMap(({ tallies }) => tallies))
  yield* progress("")
  return results.slice(-rounds.length)
}, Effect.scoped)

const peer = (name: string, command: ReadonlyArray<string>): System => ({
  name,
  start: startCluster((directory, own, all) => [...command, directory, String(accounts), own, ...all]),
  warmUp: []
})

/** Makes the server an app that depends on `checkout`, which stays unchanged. */
const titanOf = Effect.fnUntraced(
  function*(name: string, kind: Place["kind"], checkout: string, { nodeOptions }: Options) {
    if (!existsSync(resolve(checkout, "dist/index.js"))) {
      return yield* new InvalidRound({ message: `${checkout} has no build; --titan needs a checkout after npm ci` })
    }
    const app = yield* Directory.make
    writeFileSync(join(app, "package.json"), JSON.stringify({ type: "module" }))
    mkdirSync(join(app, "node_modules"))
    symlinkSync(resolve(checkout), join(app, "node_modules/titan-raft"))
    symlinkSync(resolve(checkout, "node_modules/effect"), join(app, "node_modules/effect"))
    for (
      const file of ["engine/bankServer.ts", "engine/bankMachine.ts", "engine/ledgerMachine.ts", "harness/load.ts"]
    ) {
      cpSync(resolve("bench", file), join(app, file))
    }
    return {
      name,
      start: startTitan(kind, accounts, { nodeOptions, program: join(app, "engine/bankServer.ts") }),
      warmUp: [{ work: "write", load: 64, seconds: 3 }, { work: "read", load: 64, seconds: 1 }]
    } satisfies System
  }
)

/** `program` is the peer's server. A ratio divides the `Table`'s figure by the column's. */
export const bench = Effect.fnUntraced(function*(program: string, options: Options) {
  const chosen = chosenRows(options.rows)
  if (chosen.length === 0) return []
  const systems: ReadonlyArray<System> = [
    yield* titanOf("Table", "named", ".", options),
    yield* titanOf("HashMap", "map", ".", options),
    yield* titanOf("ledger", "ledger", ".", options),
    peer("BoltDB", [program, "-client"]),
    peer("one sync", [program, "-client", "-one-sync"]),
    ...resolve(options.titan) === resolve()
      ? []
      : [
        yield* titanOf("other", "map", options.titan, options),
        yield* titanOf("its ledger", "ledger", options.titan, options)
      ]
  ]
  const titles = systems.map(({ name }, i) => name.padStart(11) + (i === 0 ? "" : "  ratio"))
  yield* Console.log("row".padEnd(31) + titles.join(""))
  const rounds = chosen.map(({ load, work }) => ({ load, work, seconds: options.seconds }))
  const results = yield* Effect.replicateEffect(
    Effect.forEach(systems, (system) => measure(system, rounds)),
    options.rounds
  )
  const lines = []
  for (const [at, { figures, name: row }] of chosen.entries()) {
    for (const figure of figures) {
      const columns = systems.map(({ name }, i) => {
        const values = results.map((all) => all[i]?.[at]?.[figure] ?? Number.NaN)
        return { name, median: median(values), values }
      })
      const [own = 0, ...others] = columns.map((column) => column.median)
      const digits = figure.endsWith("Ms") ? 1 : 0
      const cells = others.map((other) => cell(other, 11, digits) + cell(own / other, 7, 2))
      yield* Console.log(row.padEnd(20) + units[figure].padEnd(11) + cell(own, 11, digits) + cells.join(""))
      lines.push({ row, figure, columns })
    }
  }
  return lines
})
