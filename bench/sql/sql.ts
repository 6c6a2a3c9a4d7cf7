/**
 * Compares a database of Titan with dqlite or PostgreSQL. Each has three servers, unless PostgreSQL
 * runs without standbys. All sync their logs before they acknowledge a write. One other process
 * has the callers; only those of the row `local` are in the process of one of Titan's servers.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { mkdirSync } from "node:fs"
import { join } from "node:path"
import { promisify } from "node:util"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Clients from "../harness/clients.ts"
import * as Directory from "../harness/directory.ts"
import * as Go from "../harness/go.ts"
import * as Postgres from "../harness/postgres.ts"
import * as Table from "../harness/table.ts"
import type { Operation, Round, Setup } from "./sqlLoad.ts"

const schema = `create table orders (id integer primary key, account integer, note text);
  create table accounts (id integer primary key, balance integer, note text);
  with recursive ids(id) as (select 1 union all select id + 1 from ids where id < 10000)
  insert into accounts select id, 0, '${"x".repeat(100)}' from ids`

const callers: Readonly<Record<Operation, ReadonlyArray<number>>> = {
  insert: [1, 16, 64, 256],
  update: [1, 64],
  transaction: [1, 64],
  hot: [16],
  select: [1, 64],
  range: [64],
  local: [64]
}

const allRows = (Object.entries(callers) as Array<[Operation, ReadonlyArray<number>]>)
  .flatMap(([operation, counts]) =>
    counts.map((inFlight) => ({ operation, inFlight, row: `${operation}-${inFlight}` }))
  )

export const rowNames: ReadonlyArray<string> = allRows.map(({ row }) => row)

interface Options {
  readonly seconds: number
  readonly rounds: number
  readonly hasStandbys: boolean
  /** The rows to measure. Default: all. */
  readonly rows: ReadonlyArray<string>
  readonly nodeOptions: ReadonlyArray<string>
}

/** Returns operations per second. */
type Measure = (operation: Operation, inFlight: number) => Effect.Effect<number, Clients.InvalidRound>

const startLoad = Effect.fnUntraced(function*({ nodeOptions, seconds }: Options, setup: Setup) {
  const client = yield* Clients.start<Round>(nodeOptions, ["bench/sql/sqlLoad.ts", JSON.stringify(setup)])
  return (operation: Operation, inFlight: number, more: Partial<Round> = {}) =>
    Effect.suspend(() => client({ operation, inFlight, seconds, measureAtMs: Date.now() + 1000, ...more })).pipe(
      Effect.flatMap((outcome) => Clients.combine([outcome])),
      Effect.map(({ perSecond }) => perSecond)
    )
})

const titan = Effect.fnUntraced(function*(directory: string, options: Options) {
  const port = yield* LocalCluster.freePorts(3)
  const peers = Object.fromEntries([0, 1, 2].map((i) => [`n${i + 1}`, `http://127.0.0.1:${port + i}`]))
  const start = (id: string) => startLoad(options, { id, peers, directory: join(directory, id) })
  const [local] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
  const remote = yield* startLoad(options, { endpoints: Object.values(peers) })
  yield* remote("select", 1, { schema })
  return ((operation, inFlight) => (operation === "local" ? local : remote)(operation, inFlight)) satisfies Measure
})

const postgres = Effect.fnUntraced(function*(directory: string, options: Options) {
  const { analyze, url } = yield* Postgres.make(directory, options.hasStandbys)
  const load = yield* startLoad(options, { postgres: url })
  yield* Effect.andThen(load("select", 1, { schema }), analyze)
  return load satisfies Measure
})

const needed = "--vs dqlite needs Debian packages: apt-get install --no-install-recommends golang-go gcc " +
  "libdqlite-dev libraft-dev libsqlite3-dev golang-github-canonical-go-dqlite-dev"

const dqlite = Effect.fnUntraced(function*(directory: string, { seconds }: Options) {
  const program = yield* Go.build("sql/dqlite-load", directory, {
    needed,
    flags: ["-tags", "libsqlite3"],
    env: { CGO_LDFLAGS_ALLOW: "-Wl,-z,now" }
  })
  const port = yield* LocalCluster.freePorts(3)
  const addresses = [0, 1, 2].map((i) => `127.0.0.1:${port + i}`)
  for (const [i, address] of addresses.entries()) {
    const home = join(directory, `dqlite-${i}`)
    mkdirSync(home)
    const server = yield* Effect.acquireRelease(
      Effect.sync(() =>
        spawn(program, ["serve", home, address, ...addresses.slice(0, Math.min(i, 1))], {
          stdio: ["ignore", "pipe", 2]
        })
      ),
      (child) => LocalCluster.stopped(child, "SIGKILL")
    )
    yield* Effect.promise(() => Promise.race([once(server.stdout ?? server, "data"), once(server, "exit")]))
  }
  const env = { ...process.env, SCHEMA: schema }
  const load = (operation: string, inFlight: number) =>
    Effect.tryPromise({
      try: () => promisify(execFile)(program, [operation, String(inFlight), String(seconds), ...addresses], { env }),
      catch: (error) => new Clients.InvalidRound({ message: String(error) })
    }).pipe(Effect.map(({ stdout }) => Number(stdout)))
  yield* load("prepare", 1)
  // Only the leader of dqlite answers.
  return ((operation, inFlight) => load(operation === "local" ? "select" : operation, inFlight)) satisfies Measure
})

export const bench = Effect.fnUntraced(function*(name: "dqlite" | "postgres", options: Options) {
  const directory = yield* Directory.make
  const theirs: Measure = name === "dqlite" ? yield* dqlite(directory, options) : yield* postgres(directory, options)
  const ours: Measure = yield* titan(directory, options)
  const all = allRows.filter(({ row }) => options.rows.length === 0 || options.rows.includes(row))
  yield* Table.progress("warming up")
  for (const operation of new Set(all.map((one) => one.operation))) {
    yield* Effect.all([theirs(operation, 64), ours(operation, 64)])
  }
  yield* Console.log(`${"row".padEnd(16)}${`${name}/s`.padStart(11)}    Titan/s   ratio`)
  const ratios: Record<string, number> = {}
  for (const { inFlight, operation, row } of all) {
    const round = Effect.all([theirs(operation, inFlight), ours(operation, inFlight)])
    const rounds = yield* Effect.replicateEffect(round, options.rounds)
    const a = Table.median(rounds.map((one) => one[0]))
    const b = Table.median(rounds.map((one) => one[1]))
    ratios[row] = Math.round(100 * b / a) / 100
    yield* Table.progress("")
    yield* Console.log(`${row.padEnd(16)}${Table.cell(a, 11)}${Table.cell(b, 11)}${Table.cell(b / a, 8, 2)}`)
  }
  return { ratios, ...options }
})
