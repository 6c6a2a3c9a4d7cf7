/**
 * Measures the room that real servers with default settings take: their memory under etcd's client,
 * the jobs that fit into a small heap, and the snapshot of a small, busy database.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { randomInt, randomUUID } from "node:crypto"
import { connect } from "titan-raft/promise"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import { InvalidRound } from "../harness/clients.ts"
import * as Cpu from "../harness/cpu.ts"
import * as Directory from "../harness/directory.ts"
import * as Etcd from "../harness/etcd.ts"
import * as Table from "../harness/table.ts"
import { startTitan } from "../store/versusEtcd.ts"

type NodeOptions = ReadonlyArray<string>

const peakMegabytes = (pids: ReadonlyArray<number>): number => Table.median(pids.map(Cpu.peakMegabytes))

/** Makes enough puts to fill the key history, and then the log. */
const keys = Effect.fnUntraced(function*(nodeOptions: NodeOptions) {
  const load = { operation: "put", inFlight: 64, connections: 50, total: 450_000 } as const
  const etcd = yield* Etcd.make(yield* Directory.make)
  const { endpoints, loaded } = yield* startTitan(nodeOptions)
  for (const { failed } of [yield* etcd.load({ ...load, endpoints }), yield* etcd.load(load)]) {
    if (failed > 0) return yield* new InvalidRound({ message: `${failed} puts have failed; run again` })
  }
  const pids = loaded.cluster.nodes.flatMap(({ pid }) => pid() ?? [])
  return { "Titan's peak, MB": peakMegabytes(pids), "etcd's peak, MB": peakMegabytes(etcd.pids) }
}, Effect.scoped)

const startAlone = Effect.fnUntraced(function*(nodeOptions: NodeOptions, args: ReadonlyArray<string>) {
  const cluster = yield* LocalCluster.make({ size: 1, root: yield* Directory.make, nodeOptions, args })
  const { pid, url } = yield* Effect.orDie(cluster.leader)
  const titan = yield* Effect.acquireRelease(
    Effect.sync(() => connect({ endpoints: [url], deadlineMs: 60_000 })),
    (client) => Effect.promise(() => client.close())
  )
  return { titan, url, pid: pid() ?? 0 }
})

/** Adds a million jobs of 200 bytes, or as many as the server accepts. */
const jobsWith = (heapMiB: number) =>
  Effect.fnUntraced(function*(nodeOptions: NodeOptions) {
    const { pid, titan } = yield* startAlone([...nodeOptions, `--max-old-space-size=${heapMiB}`], [])
    const queue = titan.queue("jobs")
    const payloads = Array<string>(1000).fill("x".repeat(198))
    let jobs = 0
    yield* Effect.promise(async () => {
      try {
        for (; jobs < 1_000_000; jobs += payloads.length) await Promise.all(payloads.map((one) => queue.add(one)))
      } catch (error) {
        if (Object(error)._tag !== "DiskFull") throw error
      }
    })
    return { jobs, "peak, MB": peakMegabytes([pid]) }
  }, Effect.scoped)

const repeat = async (times: number, run: (n: number) => Promise<unknown>): Promise<void> => {
  for (let n = 0; n < times; n += 500) await Promise.all(Array.from({ length: 500 }, (_, i) => run(n + i)))
}

const backupMegabytes = async (url: string): Promise<number> => {
  const response = await fetch(`${url}/v1/snapshot`)
  if (!response.ok) throw new Error(await response.text())
  return (await response.bytes()).length / 1e6
}

/** Updates random accounts until the row history is full. Their tokens resist compression. */
const database = Effect.fnUntraced(function*(nodeOptions: NodeOptions) {
  const { titan, url } = yield* startAlone(nodeOptions, ["--database", "app"])
  const app = titan.database("app")
  const accounts = 80_000
  return yield* Effect.promise(async () => {
    await app.run("create table accounts (id integer primary key, email text, token text, balance integer)")
    await repeat(
      accounts,
      (id) => app.run("insert into accounts values (?, ?, ?, 0)", [id, `customer-${id}@example.org`, randomUUID()])
    )
    await repeat(
      400_000,
      () => app.run("update accounts set balance = balance + 1 where id = ?", [randomInt(accounts)])
    )
    const size = await app.get("select page_count * page_size as bytes from pragma_page_count, pragma_page_size")
    return { "database, MB": Number(size?.["bytes"]) / 1e6, "snapshot, MB": await backupMegabytes(url) }
  })
}, Effect.scoped)

const rows = {
  keys,
  // Node chooses this heap in a container of 2 GiB.
  jobs: jobsWith(1024),
  database
}

export const rowNames: ReadonlyArray<string> = Object.keys(rows)

export const bench = Effect.fnUntraced(function*(options: {
  /** The names of the rows to measure, or none for all. */
  readonly rows: ReadonlyArray<string>
  readonly nodeOptions: NodeOptions
}) {
  const measured = []
  for (const [row, measure] of Object.entries(rows)) {
    if (options.rows.length > 0 && !options.rows.includes(row)) continue
    const figures = yield* measure(options.nodeOptions)
    const cells = Object.entries(figures).map(([name, figure]) => `${name}: ${Table.cell(figure, 0)}`)
    yield* Console.log(row.padEnd(14) + cells.join("; "))
    measured.push({ row, ...figures })
  }
  return { rows: measured }
})
