import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as TestConsole from "effect/testing/TestConsole"
import { PassThrough } from "node:stream"
import * as Repl from "../../../src/cli/sql/Repl.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import { start } from "./shopServer.ts"

/** Types each text when the prompt shows, and then Ctrl-D. Returns what was printed. */
const typed = Effect.fnUntraced(function*(texts: ReadonlyArray<string | Buffer>) {
  const terminal = { input: new PassThrough(), output: new PassThrough() }
  const prompts = yield* Queue.unbounded<string>()
  terminal.output.on("data", (text) => String(text).endsWith("> ") && Queue.offerUnsafe(prompts, String(text)))
  const options = { format: "csv", reading: {} } as const
  const running = yield* Effect.forkChild(Repl.run(yield* Database.named("shop"), options, terminal))
  const shown: Array<string> = []
  for (const text of [...texts, "\u0004"]) {
    shown.push((yield* Queue.take(prompts)).trim())
    terminal.input.write(text)
  }
  yield* Fiber.join(running)
  return { shown, stdout: (yield* TestConsole.logLines).slice(1), stderr: yield* TestConsole.errorLines }
}, Effect.provide(TestConsole.layer))

describe("the prompt of titan sql", { tags: "slow" }, () => {
  it.live("runs statements of several lines, transactions and commands", () =>
    Effect.gen(function*() {
      const { shop, url } = yield* start
      const { shown, stderr, stdout } = yield* Effect.provide(
        typed([
          "create table t\r",
          "(v unique);\r",
          "begin; insert into t values (1);\r",
          "insert into t values (1); insert into t values (5);\r",
          "commit;\r",
          "begin; insert into t values (2); select count(*) as n from t; rollback;\r",
          Buffer.from("insert into t values ('é');\r", "latin1"),
          ".tables\r",
          ".schema T\r",
          ".nothing\r",
          "\\dt\r",
          "begin; delete from t;\r"
        ]),
        RaftClientHttp.layer({ endpoints: [url], deadlineMs: 30_000 })
      )
      assert.deepStrictEqual(shown.slice(0, 6), ["shop>", "…>", "shop>", "shop*>", "shop*>", "shop>"])
      assert.deepStrictEqual(stdout, ["n\n2", "t", "CREATE TABLE t\n(v unique);"])
      assert.deepStrictEqual(stderr, [
        "error: not applied: UNIQUE constraint failed: t.v",
        "error: the statement is not valid UTF-8, or contains the character U+FFFD, which looks the same; set your terminal to UTF-8",
        "error: there is no command .nothing; see .help",
        "error: there is no command \\dt; see .help",
        "the open transaction was rolled back"
      ])
      assert.deepStrictEqual(yield* Effect.promise(() => shop.all("select v from t")), [{ v: 1 }])
    }))
})
