/** Tests directories with a SQL database, from earlier versions of Titan. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { cpSync, rmSync } from "node:fs"
import { join } from "node:path"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { fileIn, startShop } from "../../fixtures/databases.ts"
import { quietly, temporaryDirectory } from "../storageDirectory.ts"

describe("a directory with a database", () => {
  it.live.each(
    ["databases-1", "databases-2", "databases-3", "pages-1", "databases-4"].flatMap((format) =>
      [[format, "with"], [format, "without"]] as const
    )
  )(
    "has the rows, keys and changes of $0, $1 its SQLite file",
    ([format, having]) =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        cpSync(join(import.meta.dirname, `../../fixtures/${format}`), directory, { recursive: true })
        if (having === "without") rmSync(fileIn(directory))
        // The first start converts a database of statements. The second takes a snapshot of pages.
        const order = (item: string) =>
          Effect.tap(startShop(directory), ({ shop }) => shop.run("insert into orders (item) values (?)", [item]))
        yield* Effect.scoped(order("rum"))
        yield* Effect.scoped(Effect.flatMap(order("gin"), ({ server }) => server.node.takeSnapshot))
        const { client, shop } = yield* startShop(directory)
        const rows = yield* shop.all<{ item: string }>("select * from orders order by rowid")
        assert.deepEqual(rows.map(({ item }) => item), ["tea", "milk", "rum", "gin"])
        const changes = yield* Stream.runCollect(Stream.take(shop.watch("orders", { from: 1 }), rows.length))
        assert.deepEqual<unknown>(changes.map(({ after }) => after), rows)
        // Each key has the random number and the time that its row got at first.
        for (const { item, ...drawn } of rows.slice(0, 2)) {
          assert.deepEqual(Option.getOrThrow(yield* KeyValueClient.make(client).get(item)).json(), drawn)
        }
      }).pipe(quietly)
  )

  it.live("gets a snapshot after its conversion to pages", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      cpSync(join(import.meta.dirname, "../../fixtures/databases-1"), directory, { recursive: true })
      const { server: { node } } = yield* startShop(directory)
      const { lastLogIndex } = yield* node.status
      const { machines, snapshot } = yield* Effect.repeat(node.status, {
        until: (status) => status.snapshot.last.index > lastLogIndex,
        schedule: Schedule.spaced(10),
        times: 2000
      })
      assert.isAtLeast(snapshot.last.index, machines?.[0]?.revision ?? Infinity)
    }).pipe(quietly))
})
