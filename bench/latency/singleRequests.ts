/** The requests that `latency.ts` times and `calls.ts` counts. */
import * as Effect from "effect/Effect"
import { connect } from "../../src/promise.ts"

const value = "x".repeat(100)

/** Stores one key and one row in servers with the database `app`, and returns the requests. */
export const make = Effect.fnUntraced(function*(endpoints: ReadonlyArray<string>) {
  const titan = yield* Effect.acquireRelease(
    Effect.sync(() => connect({ endpoints, deadlineMs: 30_000 })),
    (client) => Effect.promise(() => client.close())
  )
  const database = titan.database("app")
  const queue = titan.queue("jobs")
  const requests = {
    put: () => titan.put("key", value),
    "add a job": () => queue.add(value),
    "insert a row": () => database.run("insert into notes (text) values (?)", [value]),
    "take and release a lock": () => titan.lock("lock", () => {}),
    get: () => titan.get("key"),
    "select a row": () => database.get("select text from notes where id = ?", [1])
  }
  yield* Effect.promise(async () => {
    await database.run("create table notes (id integer primary key, text text)")
    await requests["insert a row"]()
    await requests.put()
  })
  return requests
})
