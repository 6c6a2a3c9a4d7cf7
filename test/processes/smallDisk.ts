/**
 * Fills a server's disk, restarts the server, deletes the data, and fills the disk again. It mounts
 * a tmpfs, so it must run in a mount namespace of its own. Arguments: kind of data, folder, port.
 */
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { setTimeout } from "node:timers/promises"
import type * as Titan from "../../src/promise.ts"

// The bundle starts seconds faster than the sources, and so do its processes for SQLite.
const { connect, serve }: typeof Titan = await import(new URL("../../dist/promise.js", import.meta.url).href)

const [kind, directory = "", port] = process.argv.slice(2)
const url = `http://127.0.0.1:${port}`
execFileSync("mount", ["-t", "tmpfs", "-o", "size=48m,mode=700", "tmpfs", directory])
const start = () => serve({ id: "n1", peers: { n1: url }, directory, databases: { shop: {} } })
const first = await start()
const titan = connect({ endpoints: [url] })
const shop = titan.database("shop")
await shop.migrate("create table t (v); create index by_value on t (v)")

/** Deleting small rows with an index changes every page, and needs SQLite's statement journal. */
const rows = `with recursive n (i) as (select 1 union all select i + 1 from n where i < 500)
  insert into t select randomblob(100) from n`

const add = (i: number): Promise<unknown> => kind === "rows" ? shop.run(rows) : titan.put(`k/${i}`, "x".repeat(200_000))

/** Returns the number of writes before the first refusal. */
const fill = (count = 0): Promise<number> =>
  add(count).then(() => fill(count + 1), (error) => {
    assert.equal(error.reason ?? error._tag, kind === "rows" ? "Full" : "DiskFull")
    return count
  })

const untilDiskIs = async (wanted: string, attempts = 200): Promise<void> => {
  const { disk } = await (await fetch(`${url}/v1/status`)).json() as { readonly disk: string }
  if (disk === wanted || attempts === 0) return assert.equal(disk, wanted)
  await setTimeout(50)
  return untilDiskIs(wanted, attempts - 1)
}

const count = await fill()
assert.ok(count >= 20, `only ${count} writes fit`)
await untilDiskIs("full")
await first.close()
const second = await start()
await (kind === "rows" ? shop.run("delete from t where rowid % 50 > 0") : titan.deleteRange({ prefix: "k/" }))
await untilDiskIs("ok")
const again = await fill()
assert.ok(again >= count / 2, `only ${again} of ${count} writes fit again`)
await titan.close()
await second.close()
