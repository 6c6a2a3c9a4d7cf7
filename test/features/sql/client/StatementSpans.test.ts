import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Tracer from "effect/Tracer"
import { inspect } from "node:util"
import { order, shopTest } from "../shopCluster.ts"

shopTest("statements have spans without values, literals, rows or messages", ({ shop }) =>
  Effect.gen(function*() {
    const all: Array<Tracer.NativeSpan> = []
    const tracer = Tracer.make({
      span: (options) => {
        const span = new Tracer.NativeSpan(options)
        all.push(span)
        return span
      }
    })
    const insert = { sql: order, values: ["secret"] }
    yield* Effect.withTracer(
      Effect.all([
        shop.batch([insert, insert]),
        shop.all(`select item as c1, 'it''s secret', x'0a', -1.5e-3, 0xff, ?1 from "orders" -- secret`, [1]),
        shop.transaction((tx) => tx.run(order, ["secret"])),
        Effect.flip(shop.get("select json_extract('{}', ?)", ["secret"])),
        Effect.flip(shop.get(`select 1 from orders where item = "secret"`))
      ]),
      tracer
    )
    const spans = all.filter(({ attributes }) => attributes.get("db.system.name") === "sqlite")
    assert.deepStrictEqual(spans.map(({ attributes, name }) => [name, attributes.get("db.query.text")]), [
      ["BATCH shop", order],
      ["SELECT shop", `select item as c1, ?, ?, -?, ?, ?1 from "orders"`],
      ["TRANSACTION shop", undefined],
      ["INSERT shop", order],
      ["SELECT shop", "select json_extract(?, ?)"],
      ["SELECT shop", "select ? from orders where item = ?"]
    ])
    assert.strictEqual(spans[0]?.attributes.get("db.operation.batch.size"), 2)
    assert.strictEqual(spans[3]?.traceId, spans[2]?.traceId)
    assert.include(Object.fromEntries(spans[4]?.attributes ?? []), {
      "error.type": "DatabaseError",
      "db.response.status_code": "1"
    })
    assert.notInclude(inspect(spans.map(({ status }) => status), { depth: 8 }), "secret")
  }), { size: 1 })
