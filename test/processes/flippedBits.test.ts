/** Flips a bit in each kind of file of one server, which then leads and writes. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { contentOf, contentOfFile } from "../features/sql/engine/plain.ts"
import { numbers } from "../features/sql/engine/work.ts"
import { flipBit } from "../features/sql/server/rig.ts"
import type * as LocalCluster from "./LocalCluster.ts"
import { below, patiently, start } from "./shopServers.ts"

const kinds = [".db", ".db-wal", ".db-shm", ".db-changes", ".snapshot", ".checksums", ".wal", "disks"]

const rows = (table: string) => `${numbers(60)} insert into ${table} select printf('%.900c', char(65 + i)) from n`

/** The filler causes a checkpoint, so that the old rows are in the main file. */
const preparation = [
  ...["old", "recent", "copies", "filler"].map((table) => `create table ${table} (text)`),
  rows("old"),
  `${numbers(9)} insert into filler select zeroblob(1e6) from n`,
  "drop table filler",
  "vacuum"
]

const post = (url: string, body?: unknown) =>
  Effect.tryPromise(async () => {
    const json = { headers: { "content-type": "application/json" }, body: JSON.stringify(body) }
    const response = await fetch(url, { method: "POST", ...(body === undefined ? {} : json) })
    assert.isTrue(response.ok, await response.text())
  })

/** Draws a bit of a byte that is in use. Returns the function that flips it. */
const drawBit = ({ dataDir }: LocalCluster.LocalNode, kind: string) => {
  const files = Fs.readdirSync(dataDir, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(kind))
  const path = join(dataDir, files.toSorted().at(kind === ".wal" ? 0 : -1) ?? assert.fail(`no ${kind}`))
  const bytes = Fs.readFileSync(path).subarray(0, 1 << 20)
  const used = [...bytes.keys()].filter((at) => bytes[at] !== 0)
  const at = used[below(used.length)] ?? assert.fail(`${path} is empty`)
  const bit = below(8)
  return { text: `bit ${bit} at ${at} of ${path}`, flip: () => flipBit(path, at, bit) }
}

const check = Effect.fnUntraced(function*(rounds: ReadonlyArray<"running" | "restarted">) {
  const { cluster, shop } = yield* start
  const [damaged = assert.fail(), ...healthy] = cluster.nodes
  const plain = new DatabaseSync(":memory:")
  const write = (sql: string) => Effect.map(Effect.promise(() => shop.run(sql)), () => plain.exec(sql))
  const lead = (to?: string) =>
    patiently(Effect.flatMap(cluster.leader, ({ url }) => post(`${url}/v1/leadership`, { to })))
  const hasApplied = ({ url }: LocalCluster.LocalNode) =>
    patiently(post(`${url}/v1/sql/shop?consistency=follower`, { sql: "select 1" }))
  const fileOf = ({ dataDir }: LocalCluster.LocalNode) => join(dataDir, "sql", "shop.db")
  yield* Effect.forEach(preparation, write)
  yield* patiently(Effect.try(() => assert.isAbove(Fs.statSync(fileOf(damaged)).size, 50_000)))
  for (const round of rounds) {
    for (const kind of kinds) {
      yield* lead("n2")
      yield* patiently(post(`${damaged.url}/v1/snapshot`))
      yield* Effect.forEach(["delete from copies", "delete from recent", rows("recent")], write)
      yield* hasApplied(damaged)
      const { flip, text } = drawBit(damaged, kind)
      flip()
      if (round === "restarted") {
        yield* Effect.andThen(damaged.stop("SIGKILL"), damaged.start)
        yield* Effect.raceFirst(hasApplied(damaged), damaged.ended)
        // A server with a damaged log refuses to start.
        if (!damaged.isRunning()) yield* Effect.andThen(Effect.sync(flip), damaged.start)
      }
      yield* lead(damaged.id)
      yield* write("insert into copies select text from old union all select text from recent")
      for (const node of healthy) {
        yield* hasApplied(node)
        assert.deepEqual(contentOfFile(fileOf(node)), contentOf(plain), text)
      }
      // A running server never reads these two, so its next start would find the damage.
      if (round === "running" && (kind === ".wal" || kind === "disks")) flip()
    }
  }
})

it.live(
  "a flipped bit reaches no other server, with or without a restart",
  () => check(["restarted", "running", "restarted", "running", "restarted"]),
  { tags: "long/faults", timeout: 300_000 }
)
