/** Sends statements near each limit of size to real servers, whose messages have limits too. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { messageBytesMax } from "../../src/domain/Settings.ts"
import * as Limits from "../../src/features/sql/model/Limits.ts"
import { partBytes } from "../../src/features/sql/pages/ChangedPages.ts"
import { numbers } from "../features/sql/engine/work.ts"
import { below, start } from "./shopServers.ts"

/** Returns a number that differs from the limit by up to a tenth, and mostly by much less. */
const near = (limit: number): number => Math.round(limit + (below(2) === 0 ? -1 : 1) * (limit / 10) ** Math.random())

const requestBytesMax = Limits.statementBytes.max
const changeBytesMax = Limits.answerBytesMax - (1 << 20)

const check = Effect.fnUntraced(function*(rounds: number) {
  const { shop, titan } = yield* start
  const row = (bytes: number) => `insert into t (body) values (randomblob(${bytes}))`
  const fill = (bytes: number) =>
    shop.run(`${numbers(100)} insert into t (body) select randomblob(${bytes} / 100) from n`)
  const touch = () => shop.run("update t set n = 1")
  const cases: Record<string, () => Promise<unknown>> = {
    "a part": () => shop.run(row(near(partBytes))),
    "a request": () => shop.run("insert into t (body) values (?)", [new Uint8Array(near(requestBytesMax))]),
    "a result": () => shop.execute(`${row(near(Limits.resultBytesMax))} returning body`),
    "a row": () => shop.run(row(near(Limits.answerBytesMax))),
    "a change": () => shop.run(row(near(changeBytesMax / 2))).then(touch),
    "a change with a result": () => shop.execute(`${row(near(changeBytesMax))} returning randomblob(${near(1e6)})`),
    "a message": () => fill(near(messageBytesMax / 2)).then(touch),
    "the recorded rows": () => fill(near(Limits.commandBytesMax / 2)).then(touch),
    "a group": () => fill(messageBytesMax / 50).then(() => Promise.all(Array.from({ length: near(33) }, touch))),
    "a batch": () => shop.batch(Array.from({ length: near(Limits.batchStatementsMax) }, () => ({ sql: row(1) }))),
    "the rows of a result": () =>
      shop.execute(`${numbers(near(Limits.rowsMax))} insert into t (n) select i from n returning 1`),
    "an error": () => shop.run(`insert into t (n) values (json_extract('{}', hex(randomblob(${near(4e6)}))))`),
    "a name": () =>
      shop.run(`alter table t add ${"x".repeat(near(Limits.definitionBytesMax))}`).then(() => fill(partBytes))
  }
  for (let round = 0; round < rounds; round++) {
    for (const [limit, send] of Object.entries(cases)) {
      yield* Effect.promise(async () => {
        await shop.migrate("drop table if exists t; create table t (n default 1, body)")
        await send().catch(({ _tag, message, outcome }) => {
          assert.include(
            ["DatabaseError not-applied", "TooLarge not-applied"],
            `${_tag} ${outcome}`,
            `${limit}: ${message}`
          )
        })
        assert.strictEqual((await titan.put("after", limit).then(() => titan.get("after")))?.text(), limit)
      })
    }
  }
})

it.live("a put succeeds after statements near each limit of size", () => check(5), {
  tags: "long/faults",
  timeout: 300_000
})
