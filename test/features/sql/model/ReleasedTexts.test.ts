import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Access from "../../../../src/features/sql/client/Access.ts"
import { encodeWork, replies, subscriptions } from "../../../../src/features/sql/model/Messages.ts"
import { databaseReason } from "../../../../src/features/sql/model/ReleasedTexts.ts"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import { subscribe } from "../../../../src/services/RaftClient.ts"
import { opened } from "../engine/opened.ts"
import { workOf } from "../engine/work.ts"
import { shopTest } from "../shopCluster.ts"

describe("a database error has a field with its reason, so that no client needs its message", () => {
  it("if the database is full", () => {
    const outcome = opened("create table t (v)", { bytesMax: 1 }).run(
      workOf(["insert into t values (zeroblob(99999))"])
    )
    assert.deepInclude(outcome, { reason: "Full", kind: "OverLimit" })
  })

  shopTest(
    "if a commit returns too much, a read needs its own connection, or a watch finds no database",
    Effect.fn(function*({ cluster: { client } }) {
      const { ask, run } = Access.make(client, "shop")
      const work = encodeWork(workOf(["insert into orders (item) values (1) returning zeroblob(1100000)"]))
      const large = yield* run({ work, skip: 0 }, "shared")
      const counter = yield* ask({ _tag: "Read", statement: { sql: "select changes()", values: [] } })
      const watch = NamedRequests.encode("sql.other", subscriptions.encode({ _tag: "Watch", table: "t", from: 1 }))
      const missing = yield* Effect.flip(Stream.runDrain(subscribe(client, watch)))
      assert.deepStrictEqual(
        [large, counter, missing].map((one) => databaseReason({ ...one, message: "other words" })),
        ["LargeCommit", "NeedsWriter", "NoDatabase"]
      )
    }),
    { size: 1 }
  )

  it("in a form that clients of 0.7.0 read as white space after the message", () => {
    const failure = { _tag: "Failed", reason: "Limit", code: 0, message: "too much", position: 0 } as const
    const textOf = (reply: Uint8Array): string => Buffer.from(reply).toString("latin1")
    const withKind = textOf(replies.encode({ ...failure, kind: "LargeCommit" }))
    assert.strictEqual(withKind.replace("\v", " "), textOf(replies.encode(failure)))
  })
})
