import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Access from "../../../src/features/sql/client/Access.ts"
import type { SqlFailure } from "../../../src/features/sql/client/DatabaseError.ts"
import { Connection } from "../../../src/server/libsql/Connection.ts"
import { LibsqlError } from "../../../src/server/libsql/Errors.ts"
import type { Step } from "../../../src/server/libsql/Requests.ts"
import { Stream } from "../../../src/server/libsql/Stream.ts"
import { OutcomeUnknown, Overloaded } from "../../../src/services/errors/RaftErrors.ts"
import { type Shop, shopTest } from "../../features/sql/shopCluster.ts"
import { codeOf, transaction } from "./hrana.ts"

const order = "insert into orders (item) values (1)"

const host = { database: () => undefined, isStopping: () => false }

/** Returns a function that runs a script or batch on one stream. `error` stops its requests. */
const streamOf = ({ cluster }: Shop) => {
  const access = Access.make(cluster.client, "shop")
  let failure: SqlFailure | undefined
  const run: Access.Access["run"] = (...given) => failure === undefined ? access.run(...given) : Effect.fail(failure)
  const stream = new Stream(
    new Connection({ ...access, run }, { changes: 0, lastInsertRowid: 0, hasForeignKeys: true }, host)
  )
  return (sql: string | ReadonlyArray<string>, error?: SqlFailure) => {
    failure = error
    if (typeof sql !== "string") {
      const endings = stream.batch(transaction(sql).batch.steps as Array<Step>)
      return Effect.map(endings, (all) => all.find((one) => one instanceof LibsqlError)?.code ?? "ok")
    }
    return Effect.map(stream.answer({ type: "sequence", sql }), (text) => codeOf(JSON.parse([...text].join(""))))
  }
}

describe("an error of the cluster", () => {
  shopTest(
    "tells a write with an unknown outcome from one that was not applied",
    Effect.fn(function*(shop) {
      const send = streamOf(shop)
      for (
        const [error, code] of [[new OutcomeUnknown(), "OUTCOME_UNKNOWN"], [new Overloaded(), "SQLITE_BUSY"]] as const
      ) {
        assert.strictEqual(yield* send(order, error), code)
        assert.strictEqual(yield* send([order], error), code)
        assert.strictEqual(yield* send(`begin; ${order}`), "ok")
        assert.strictEqual(yield* send("commit", error), code)
      }
    }),
    { size: 1 }
  )

  shopTest(
    "ends a transaction as a whole, although its client goes on",
    Effect.fn(function*(shop) {
      const send = streamOf(shop)
      yield* send(`begin; ${order}`)
      assert.strictEqual(yield* send(order, new Overloaded()), "SQLITE_BUSY")
      assert.deepStrictEqual([yield* send(order), yield* send("commit")], ["SQLITE_ABORT", "SQLITE_ABORT"])
      assert.strictEqual(yield* send(`savepoint a; ${order}`, new Overloaded()), "SQLITE_BUSY")
      assert.deepStrictEqual([yield* send(order), yield* send("rollback")], ["SQLITE_ABORT", "ok"])
      assert.deepStrictEqual(yield* shop.items, [])
    }),
    { size: 1 }
  )
})
