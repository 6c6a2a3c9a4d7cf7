/**
 * Real processes with a database of 30 MB under writes. Servers are killed during transfers, and
 * the pages of a snapshot are damaged.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Fs from "node:fs"
import { join } from "node:path"
import { isDeepStrictEqual } from "node:util"
import { contentOfFile } from "../features/sql/engine/plain.ts"
import { numbers } from "../features/sql/engine/work.ts"
import { flipBit } from "../features/sql/server/rig.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { below, patiently, startWith } from "./shopServers.ts"
import * as Transfers from "./transfers.ts"

const timeout = 300_000
const rows = 7500
const databaseBytes = rows * 4096

/** A whole transfer takes six seconds, and the log keeps nothing that a snapshot has. */
const args = ["--snapshot-bytes-per-second", "5000000", "--log-tail-entries", "0", "--no-record-changes"]

/** The text of a row that no write changes. */
const marker = "a page that all snapshots share"

const fileOf = ({ dataDir }: LocalCluster.LocalNode): string => join(dataDir, "sql", "shop.db")

const haveSameRows = (a: LocalCluster.LocalNode, b: LocalCluster.LocalNode): boolean => {
  const content = contentOfFile(fileOf(a))
  return Array.isArray(content) && isDeepStrictEqual(content, contentOfFile(fileOf(b)))
}

const until = (what: string, isSo: () => boolean) => patiently(Effect.try(() => assert.isTrue(isSo(), what)))

const makeShop = Effect.gen(function*() {
  const { cluster, shop } = yield* startWith(args)
  const run = (sql: string) => Effect.promise(() => shop.run(sql))
  yield* run("create table t (id integer primary key, n integer, body)")
  const leader = yield* cluster.leader
  const [follower = assert.fail(), third = assert.fail()] = cluster.nodes.filter((node) => node !== leader)
  const insert = run(`${numbers(500)} insert into t (n, body) select 0, randomblob(4000) from n`)
  let updates = 0
  const update = Effect.suspend(() =>
    Effect.map(run(`update t set n = n + 1 where id = ${below(rows) + 1}`), () => void updates++)
  )
  const agree = Effect.gen(function*() {
    for (const node of cluster.nodes) {
      const sums = yield* patiently(Transfers.read(node, "shop", "select sum(n) as n from t"))
      assert.deepEqual(sums, [[updates]], node.id)
      yield* until(`${node.id} has the rows of ${leader.id}`, () => haveSameRows(node, leader))
    }
  })
  return {
    leader,
    follower,
    third,
    fill: Effect.andThen(
      Effect.replicateEffect(insert, rows / 500),
      run(`insert into t (n, body) values (0, printf('%-4000s', '${marker}'))`)
    ),
    /** Writes until `work` ends. Then all servers must have the same rows, with each write once. */
    during: <E>(work: Effect.Effect<void, E>) => {
      let isOver = false
      const writing = Effect.repeat(update, { schedule: Schedule.spaced(50), until: () => isOver })
      const working = Effect.map(work, () => isOver = true)
      return Effect.andThen(Effect.all([writing, working], { concurrency: 2 }), agree).pipe(
        Effect.tapCause(() => Effect.logError(cluster.nodes.map((node) => node.output()).join("\n")))
      )
    }
  }
})

const answers = (node: LocalCluster.LocalNode) => patiently(Transfers.read(node, "shop", "select 1"))

/** Stops a server, and flips a bit of the marker in its latest snapshot. */
const damage = Effect.fnUntraced(function*(node: LocalCluster.LocalNode) {
  yield* answers(node)
  const { lastApplied } = yield* LocalCluster.status(node.url)
  yield* Transfers.takeSnapshot(node)
  yield* patiently(Effect.filterOrFail(LocalCluster.status(node.url), (now) => now.prevLogIndex >= lastApplied))
  yield* node.stop("SIGTERM")
  const path = join(node.dataDir, "pages")
  const bytes = Fs.readFileSync(path)
  assert.isTrue(bytes.includes(marker))
  // A free slot may have the page too.
  for (let at = bytes.indexOf(marker); at >= 0; at = bytes.indexOf(marker, at + 1)) flipBit(path, at, 0)
})

const removeDatabase = ({ dataDir }: LocalCluster.LocalNode): void =>
  Fs.rmSync(join(dataDir, "sql"), { recursive: true })

describe("shared pages", () => {
  it.live("a transfer goes on after the follower is killed, and after the leader is", () =>
    Effect.gen(function*() {
      const { during, fill, follower, leader, third } = yield* makeShop
      yield* follower.stop("SIGKILL")
      yield* fill
      for (const node of [leader, third]) yield* Effect.andThen(answers(node), Transfers.takeSnapshot(node))
      const earlier = Transfers.begunBy(follower).length
      const transfers = () => Transfers.begunBy(follower).slice(earlier)
      const step = databaseBytes / 4
      yield* during(Effect.gen(function*() {
        yield* follower.start
        // The follower loses the pages after its last sync, which it makes at 8 MiB.
        yield* patiently(Transfers.hasSent(leader, 1.5 * step))
        yield* Effect.andThen(follower.stop("SIGKILL"), follower.start)
        yield* until("a smaller transfer begins", () => transfers().some((bytes) => bytes < 3.3 * step))
        yield* patiently(Transfers.hasSent(leader, step))
        yield* leader.stop("SIGKILL")
        yield* answers(follower)
        yield* leader.start
      }))
      assert.isAbove(transfers()[0] ?? 0, databaseBytes)
      assert.isBelow(transfers().at(-1) ?? Infinity, 2.3 * step)
    }), timeout)

  it.live(
    "a damaged page is repaired from the database's file, and without that from the leader",
    () =>
      Effect.gen(function*() {
        const { during, fill, follower, leader } = yield* makeShop
        yield* fill
        const earlier = Transfers.begunBy(follower).length
        const transfers = () => Transfers.begunBy(follower).slice(earlier)
        yield* during(Effect.gen(function*() {
          yield* damage(follower)
          yield* follower.start
          yield* until(
            "a new snapshot",
            () => /is damaged, and is taken anew[^]*took a snapshot/.test(follower.output())
          )
          // Only the repaired snapshot has the rows now.
          yield* follower.stop("SIGKILL")
          removeDatabase(follower)
          yield* Effect.andThen(follower.start, answers(follower))
          assert.deepEqual(transfers(), [])

          yield* damage(follower)
          removeDatabase(follower)
          yield* Transfers.takeSnapshot(leader)
          yield* Effect.andThen(follower.start, answers(follower))
          assert.isNotEmpty(transfers())
          assert.isBelow(Math.max(...transfers()), databaseBytes / 4)
        }))
      }),
    timeout
  )
})
