/**
 * Measures the snapshots of a large database: the bytes that they write, the room that they need,
 * and their transfer to a learner.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { randomInt } from "node:crypto"
import { readFileSync } from "node:fs"
import { connect } from "../../src/promise.ts"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Transfers from "../../test/processes/transfers.ts"
import * as Cpu from "../harness/cpu.ts"
import * as Directory from "../harness/directory.ts"
import * as Table from "../harness/table.ts"

interface Options {
  readonly megabytes: number
  readonly nodes: number
  readonly nodeOptions: ReadonlyArray<string>
}

const pageBytes = 4096
const rowsPerPage = 10
const pagesPerInsert = 1000
const rowsPerUpdate = 100

/** The constant writes during a transfer change a thousand rows per second. */
const updateEveryMs = 100

/**
 * Without a tail, a follower that was down needs a snapshot. Without recorded rows, the log grows
 * slowly, so that the most pages change between two snapshots.
 */
const args = ["--database", "app", "--log-tail-entries", "0", "--no-record-changes"]

const inMegabytes = (bytes: number): string => `${Table.cell(bytes / 1e6, 0, 1)} MB`

const patiently = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A> =>
  Effect.orDie(Effect.retry(effect, { schedule: Schedule.spaced(100), times: 18_000 }))

const timed = <E, R>(effect: Effect.Effect<unknown, E, R>): Effect.Effect<number, E, R> =>
  Effect.suspend(() => {
    const beganMs = performance.now()
    return Effect.map(effect, () => (performance.now() - beganMs) / 1000)
  })

/** Returns the bytes that a server has passed to system calls, also those for sockets. */
const writtenBytes = (node: LocalCluster.LocalNode): number =>
  Number(/wchar: (\d+)/.exec(readFileSync(`/proc/${node.pid()}/io`, "utf8"))?.[1])

/** Returns 0 for a server that is down. */
const usedBytes = ({ dataDir, pid }: LocalCluster.LocalNode): Effect.Effect<number> =>
  Effect.orElseSucceed(Effect.try(() => Directory.bytesOf(dataDir, Cpu.childrenOf(pid() ?? 0))), () => 0)

const longestPauseMs = ({ url }: LocalCluster.LocalNode): Effect.Effect<number> =>
  Effect.tryPromise(async (signal) => {
    const metrics = await (await fetch(`${url}/metrics`, { signal })).text()
    return 1000 * Number(/^titan_event_loop_delay_seconds\{.*quantile="1".*\} (\S+)/m.exec(metrics)?.[1] ?? 0)
  }).pipe(Effect.orElseSucceed(() => 0))

/** Returns the largest results of `sample` for each server so far. */
const peaksOf = Effect.fnUntraced(function*(
  { nodes }: LocalCluster.LocalCluster,
  everyMs: number,
  sample: (node: LocalCluster.LocalNode) => Effect.Effect<number>
) {
  const peaks: Record<string, number> = {}
  const note = (node: LocalCluster.LocalNode) =>
    Effect.map(sample(node), (value) => peaks[node.id] = Math.max(peaks[node.id] ?? 0, value))
  const noteAll = Effect.suspend(() => Effect.forEach([...nodes], note))
  yield* Effect.forkScoped(Effect.forever(Effect.delay(noteAll, everyMs)))
  return peaks
})

const answers = (node: LocalCluster.LocalNode) => patiently(Transfers.read(node, "app", "select n from t limit 1"))

const start = Effect.fnUntraced(function*({ megabytes, nodeOptions, nodes }: Options) {
  const root = yield* Directory.make
  const cluster = yield* LocalCluster.make({ size: nodes, sizeMax: nodes + 1, root, nodeOptions, args })
  const leader = patiently(cluster.leader)
  const titan = yield* Effect.acquireRelease(
    Effect.sync(() => connect({ endpoints: cluster.urls, deadlineMs: 120_000 })),
    (client) => Effect.promise(() => client.close())
  )
  const run = (sql: string) => Effect.promise(() => titan.database("app").run(sql))
  const inserts = Math.ceil(megabytes * 1e6 / pageBytes / pagesPerInsert)
  const pages = inserts * pagesPerInsert
  const update = (count: number) =>
    Effect.suspend(() =>
      run(
        `update t set n = n + 1 where id in (${
          Array.from({ length: count }, () => randomInt(pages * rowsPerPage) + 1).join()
        })`
      )
    )
  const insert = run(
    `with recursive ids (id) as (select 1 union all select id + 1 from ids limit ${pagesPerInsert * rowsPerPage})
    insert into t (n, body) select 2, randomblob(380) from ids`
  )
  yield* run("create table t (id integer primary key, n integer, body blob)")
  return {
    cluster,
    leader,
    update,
    bytes: pages * pageBytes,
    fill: Effect.replicateEffect(insert, inserts, { concurrency: 2, discard: true }),
    /** Updates random rows, as many as this share of the pages. */
    scatter: (share: number) =>
      Effect.replicateEffect(update(rowsPerUpdate), Math.ceil(share * pages / rowsPerUpdate), { concurrency: 2 }),
    term: Effect.map(patiently(Effect.flatMap(leader, ({ url }) => LocalCluster.status(url))), ({ term }) => term)
  }
})
type Rig = Effect.Success<ReturnType<typeof start>>

const snapshotAfter = Effect.fnUntraced(function*(rig: Rig, what: string, change: Effect.Effect<unknown>) {
  const leader = yield* rig.leader
  yield* patiently(Transfers.takeSnapshot(leader))
  yield* change
  // The server writes the changed pages to the database's file first.
  yield* Effect.sleep(2000)
  const before = writtenBytes(leader)
  const seconds = yield* timed(Effect.orDie(Transfers.takeSnapshot(leader)))
  const bytes = writtenBytes(leader) - before
  yield* Console.log(`a snapshot after ${what} wrote ${inMegabytes(bytes)} in ${seconds.toFixed(2)} s`)
  return { bytes, seconds }
})

/** Adds a learner, and kills it once when it has half of the snapshot. */
const join = Effect.fnUntraced(function*(rig: Rig) {
  const learner = yield* rig.cluster.join("--learner")
  const writing = Effect.repeat(rig.update(rowsPerUpdate), Schedule.fixed(updateEveryMs))
  const catching = Effect.gen(function*() {
    yield* patiently(Effect.flatMap(rig.leader, (leader) => Transfers.hasSent(leader, rig.bytes / 2)))
    yield* Effect.andThen(learner.stop("SIGKILL"), learner.start)
    yield* answers(learner)
  })
  const seconds = yield* timed(Effect.raceFirst(catching, writing))
  const transfers = Transfers.begunBy(learner)
  yield* Console.log(
    `a new learner answered after ${seconds.toFixed(1)} s; its transfers had ${transfers.map(inMegabytes).join(", ")}`
  )
  return { learner, joining: { seconds, transfers } }
})

const fallBehind = Effect.fnUntraced(function*(rig: Rig, learner: LocalCluster.LocalNode) {
  // A follower finds only the pages of its latest snapshot.
  yield* patiently(Effect.andThen(answers(learner), Transfers.takeSnapshot(learner)))
  yield* learner.stop("SIGKILL")
  const earlier = Transfers.begunBy(learner).length
  yield* rig.scatter(0.01)
  yield* patiently(Effect.flatMap(rig.leader, Transfers.takeSnapshot))
  const seconds = yield* timed(Effect.andThen(learner.start, answers(learner)))
  const bytes = Transfers.begunBy(learner).slice(earlier).reduce((sum, one) => sum + one, 0)
  yield* Console.log(
    `after missing 1 % of the pages, it got ${inMegabytes(bytes)}, and answered after ${seconds.toFixed(1)} s`
  )
  return { bytes, seconds }
})

const restart = Effect.fnUntraced(function*(rig: Rig) {
  const node = yield* rig.leader
  yield* node.stop("SIGKILL")
  const seconds = yield* timed(Effect.andThen(node.start, answers(node)))
  yield* Console.log(`the killed leader answered after ${seconds.toFixed(1)} s`)
  return seconds
})

const listed = (peaks: Record<string, number>, show: (peak: number) => string): string =>
  Object.entries(peaks).map(([id, peak]) => `${show(peak)} (${id})`).join(", ")

export const bench = Effect.fnUntraced(function*(options: Options) {
  const rig = yield* start(options)
  const { bytes, cluster } = rig
  yield* Console.log(`inserted ${inMegabytes(bytes)} in ${(yield* timed(rig.fill)).toFixed(0)} s`)
  const firstTerm = yield* rig.term
  const pausesMs = yield* peaksOf(cluster, 1000, longestPauseMs)
  const room = yield* peaksOf(cluster, 200, (node) => Effect.map(usedBytes(node), (used) => used / bytes))
  const oneRow = yield* snapshotAfter(rig, "one changed row", rig.update(1))
  const onePercent = yield* snapshotAfter(rig, "1 % of the pages", rig.scatter(0.01))
  yield* Console.log(`updated a row for every fourth page in ${(yield* timed(rig.scatter(0.25))).toFixed(0)} s`)
  const report = Effect.flatMap(rig.term, (term) =>
    Console.log(
      `  so far: directories of ${listed(room, (peak) => peak.toFixed(2))} times the database; `
        + `pauses of ${listed(pausesMs, (peak) => peak.toFixed(0))} ms; ${term - firstTerm} elections`
    ))
  yield* report
  const { joining, learner } = yield* join(rig)
  yield* report
  const behind = yield* fallBehind(rig, learner)
  yield* report
  const elections = (yield* rig.term) - firstTerm
  const restartSeconds = yield* restart(rig)
  return { bytes, oneRow, onePercent, room, joining, behind, pausesMs, elections, restartSeconds }
})
