/**
 * Measures what an archive costs: `put-64` with and without one in alternating rounds, and the time
 * from the start of a restore until the restored server answers a query.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { rmSync, statSync } from "node:fs"
import { join } from "node:path"
import { promisify } from "node:util"
import { Archive, type Listed } from "../../src/features/archive/Archive.ts"
import * as ObjectNames from "../../src/features/archive/formats/ObjectNames.ts"
import * as ArchiveLocation from "../../src/features/archive/places/ArchiveLocation.ts"
import type { ServerStatus } from "../../src/services/status/ServerStatus.ts"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import * as Loaded from "../harness/loaded.ts"
import * as Table from "../harness/table.ts"
import * as Import from "./import.ts"

interface Options {
  /** A directory or `s3://BUCKET/PREFIX`. Default: a directory on the disk of the servers. */
  readonly archive: string | undefined
  readonly seconds: number
  readonly rounds: number
  readonly megabytes: number
  readonly nodeOptions: ReadonlyArray<string>
}

const put64 = { shape: "coalesced", operation: "put", inFlight: 64, keys: 10_000, valueBytes: 256 } as const

const listAll = Effect.gen(function*() {
  const archive = yield* Archive
  const histories = Stream.fromIterable(yield* archive.folders)
  return {
    snapshots: yield* Stream.runCollect(Stream.flatMap(histories, (one) => ObjectNames.bases(archive, one))),
    logs: yield* Stream.runCollect(Stream.flatMap(histories, (one) => ObjectNames.logs(archive, one)))
  }
})

const removeAll = Effect.gen(function*() {
  const { remove } = yield* Archive
  const { logs, snapshots } = yield* listAll
  yield* Effect.forEach([...snapshots, ...logs], ({ name }) => remove(name), { concurrency: 8 })
})

/** Returns a new location below the given one. Its objects are deleted when the scope closes. */
const makeLocation = Effect.fnUntraced(function*({ archive }: Options) {
  const location = `${archive?.replace(/\/+$/, "") ?? (yield* Directory.make)}/bench-${randomUUID()}`
  const layer = ArchiveLocation.layer(location)
  // Fails early if the archive can't be used.
  yield* Effect.provide(listAll, layer)
  yield* Effect.addFinalizer(() => Effect.orDie(Effect.provide(removeAll, layer)))
  return location
})

const total = (objects: ReadonlyArray<Listed>) => ({
  objects: objects.length,
  bytes: objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
})

const reportContents = Effect.fnUntraced(function*(location: string) {
  const all = yield* Effect.provide(listAll, ArchiveLocation.layer(location))
  const contents = { snapshots: total(all.snapshots), logs: total(all.logs) }
  const texts = Object.entries(contents).map(([kind, { bytes, objects }]) =>
    `${objects} ${kind} with ${Table.cell(bytes / 1e6, 0, 1)} MB`
  )
  yield* Console.log(`the archive has ${texts.join(", and ")}`)
  return contents
})

/** Waits until the archive can restore all that the leader has committed by now. */
const awaitUploads = Effect.fnUntraced(function*(cluster: LocalCluster.LocalCluster) {
  const { url } = yield* cluster.leader
  const { commitIndex } = yield* LocalCluster.status(url)
  const check = Effect.flatMap(
    LocalCluster.status(url),
    ({ archive }: LocalCluster.Status & Pick<ServerStatus, "archive">) =>
      (archive?.index ?? 0) >= commitIndex
        ? Effect.void
        : new LocalCluster.NotReady({ message: `the archive lacks index ${commitIndex}: ${JSON.stringify(archive)}` })
  )
  yield* Effect.retry(check, { schedule: Schedule.spaced(50), times: 12_000 })
})

const cells = ({ leaderCpuMicros, p99Ms, perSecond }: Loaded.Reading): string =>
  `${Table.cell(perSecond, 10)} ${Table.cell(p99Ms, 8, 2)} ${Table.cell(leaderCpuMicros, 10, 1)}`

const measurePuts = Effect.fnUntraced(function*(options: Options) {
  const { nodeOptions, rounds, seconds } = options
  const location = yield* makeLocation(options)
  const plain = yield* Loaded.start({ size: 3, nodeOptions })
  const archived = yield* Loaded.start({ size: 3, nodeOptions, args: ["--archive", location] })
  const round = Effect.fnUntraced(function*(lengthSeconds: number) {
    const without = yield* Loaded.measure(plain, { ...put64, seconds: lengthSeconds })
    const withArchive = yield* Loaded.measure(archived, { ...put64, seconds: lengthSeconds })
    // Uploads that are left over would slow down the other cluster's next round.
    const endedMs = performance.now()
    yield* awaitUploads(archived.cluster)
    return { without, withArchive, caughtUpMs: performance.now() - endedMs }
  })
  yield* Table.progress("warming up")
  yield* round(2 * seconds)
  yield* Table.progress("")
  yield* Console.log("put-64   without/s   p99 ms  leader us     with/s   p99 ms  leader us  caught up after ms")
  const rows = []
  for (let i = 1; i <= rounds; i++) {
    const row = yield* round(seconds)
    rows.push(row)
    yield* Console.log(`round ${i} ${cells(row.without)} ${cells(row.withArchive)} ${Table.cell(row.caughtUpMs, 19)}`)
  }
  const ratio = Table.median(rows.map(({ withArchive, without }) => withArchive.perSecond / without.perSecond))
  yield* Console.log(`with an archive, the median round has ${(100 * ratio).toFixed(1)} % of the puts`)
  return { ratio, rows, ...yield* reportContents(location) }
}, Effect.scoped)

const titan = (...args: ReadonlyArray<string>) =>
  Effect.tryPromise((signal) => promisify(execFile)(process.execPath, ["dist/main.js", ...args], { signal }))

const measureRestore = Effect.fnUntraced(function*(options: Options) {
  const location = yield* makeLocation(options)
  const root = yield* Directory.make
  const file = join(root, "in.db")
  const rows = Import.createFile(file, options.megabytes)
  const bytes = statSync(file).size
  const args = ["--database", "app", "--archive", location]
  const cluster = yield* LocalCluster.make({ size: 1, root, nodeOptions: options.nodeOptions, args })
  const node = yield* cluster.leader
  yield* Table.progress("importing")
  yield* titan("sql", "app", "--endpoint", node.url, "--import", file)
  yield* awaitUploads(cluster)
  yield* node.stop("SIGKILL")
  for (const path of [file, node.dataDir]) rmSync(path, { recursive: true })
  yield* Table.progress("")
  const contents = yield* reportContents(location)

  const beganMs = performance.now()
  const place = ["--id", node.id, "--data-dir", node.dataDir, "--peer", `${node.id}=${node.url}`]
  yield* titan("snapshot", "restore", location, ...place)
  const restoreSeconds = (performance.now() - beganMs) / 1000
  yield* node.start
  const { stdout } = yield* Effect.retry(
    titan("sql", "app", "--endpoint", node.url, "select max(id) from t"),
    { schedule: Schedule.spaced(100), while: () => node.isRunning() && performance.now() - beganMs < 1_800_000 }
  )
  const seconds = (performance.now() - beganMs) / 1000
  if (!stdout.includes(String(rows))) return yield* Effect.die(new Error(`expected ${rows} rows, but got ${stdout}`))
  yield* Console.log(
    `a database of ${Math.round(bytes / 1e6)} MB answers after ${seconds.toFixed(1)} s, `
      + `of which titan snapshot restore takes ${restoreSeconds.toFixed(1)} s`
  )
  return { bytes, seconds, restoreSeconds, ...contents }
}, Effect.scoped)

export const bench = (options: Options) => Effect.all({ puts: measurePuts(options), restore: measureRestore(options) })
