/** Tests directories with a SQL database, from earlier versions of Titan. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { cpSync, rmSync } from "node:fs"
import { join } from "node:path"
import * as KeyValueClient from "../../../src/layers/kv/Client.ts"
import { fileIn, startShop } from "../../fixtures/databases.ts"
import { quietly, temporaryDirectory } from "../storageDirectory.ts"

describe("a directory with a database", () => {
  it.live.each(["with", "without"])(
    "has the rows and keys of databases-1, %s its SQLite file",
    (having) =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        cpSync(join(import.meta.dirname, "../../fixtures/databases-1"), directory, { recursive: true })
        if (having === "without") rmSync(fileIn(directory))
        const { client, shop } = yield* startShop(directory)
        yield* shop.run("insert into orders (item) values ('rum')")
        const rows = yield* shop.all<{ item: string }>("select * from orders order by rowid")
        assert.deepEqual(rows.map(({ item }) => item), ["tea", "milk", "rum"])
        // Each key has the random number and the time that its row got at first.
        for (const { item, ...drawn } of rows.slice(0, 2)) {
          assert.deepEqual(Option.getOrThrow(yield* KeyValueClient.make(client).get(item)).json(), drawn)
        }
      }).pipe(quietly)
  )
})
