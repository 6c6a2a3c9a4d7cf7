/** Measures `titan sql --import` of a table with two indexes, whose keys are in random order. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { readFileSync, statSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { promisify } from "node:util"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Cpu from "../harness/cpu.ts"
import * as Directory from "../harness/directory.ts"

interface Options {
  readonly megabytes: number
  readonly nodes: number
  readonly nodeOptions: ReadonlyArray<string>
}

const rowsPerMegabyte = 2112

/** Creates a database with the table `t`, and returns the number of its rows. */
export const createFile = (path: string, megabytes: number): number => {
  const rows = Math.ceil(megabytes * rowsPerMegabyte)
  using database = new DatabaseSync(path)
  database.exec(`pragma cache_size = -200000;
    create table t (id integer primary key, uuid text unique, n integer, body text);
    with recursive ids (id) as (select 1 union all select id + 1 from ids where id < ${rows})
    insert into t select id, hex(randomblob(16)), random(), hex(randomblob(170)) from ids;
    create index byN on t (n)`)
  return rows
}

const commandOf = (pid: number): string => readFileSync(`/proc/${pid}/cmdline`, "utf8")

/** Returns 0 for a process that has just ended, or that is still a copy of its `parent`. */
const peakMegabytes = (pid: number, parent?: number): number => {
  try {
    if (parent !== undefined && commandOf(pid) === commandOf(parent)) return 0
    return Cpu.peakMegabytes(pid)
  } catch {
    return 0
  }
}

/** Returns a function for a server's use since now. Its processes of SQLite may end before that. */
const observe = Effect.fnUntraced(function*(node: LocalCluster.LocalNode) {
  const pid = node.pid() ?? 0
  const beforeMs = Cpu.familyMs(pid)
  let sqliteMegabytes = 0
  const sample = Effect.sync(() => {
    sqliteMegabytes = Math.max(sqliteMegabytes, ...Cpu.childrenOf(pid).map((child) => peakMegabytes(child, pid)))
  })
  yield* Effect.forkScoped(Effect.forever(Effect.andThen(sample, Effect.sleep(200))))
  return () => ({
    id: node.id,
    cpuSeconds: (Cpu.familyMs(pid) - beforeMs) / 1000,
    serverMegabytes: peakMegabytes(pid),
    sqliteMegabytes
  })
})

export const bench = Effect.fnUntraced(function*({ megabytes, nodeOptions, nodes }: Options) {
  const root = yield* Directory.make
  const file = join(root, "in.db")
  createFile(file, megabytes)
  const cluster = yield* LocalCluster.make({ size: nodes, root, nodeOptions, args: ["--database", "app"] })
  const command = ["dist/main.js", "sql", "app", ...cluster.urls.flatMap((url) => ["--endpoint", url])]
  const sql = (...args: ReadonlyArray<string>): Effect.Effect<unknown> =>
    Effect.promise((signal) => promisify(execFile)(process.execPath, [...command, ...args], { signal }))
  const leader = yield* Effect.orDie(cluster.leader)
  yield* sql("create table other (v)")
  const before = yield* Effect.orDie(LocalCluster.status(leader.url))
  const observed = yield* Effect.forEach(cluster.nodes, observe)
  const beganMs = performance.now()
  yield* sql("--import", file)
  const seconds = (performance.now() - beganMs) / 1000
  const servers = observed.map((use) => use())
  const elections = (yield* Effect.orDie(LocalCluster.status(leader.url))).term - before.term
  const bytes = statSync(file).size
  yield* Console.log(`imported ${Math.round(bytes / 1e6)} MB in ${seconds.toFixed(1)} s, with ${elections} elections`)
  for (const { cpuSeconds, id, serverMegabytes, sqliteMegabytes } of servers) {
    yield* Console.log(
      `${id}${id === leader.id ? " (leads)" : ""}: ${cpuSeconds.toFixed(1)} s of processor time, `
        + `peak ${serverMegabytes} MB, and ${sqliteMegabytes} MB in its largest process of SQLite`
    )
  }
  return { bytes, seconds, elections, leader: leader.id, servers }
})
