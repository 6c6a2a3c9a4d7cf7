/** Transactions with etcd's rules, beside those of the store and below feature level 3. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { codecs } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { all, get, itemsOf, make, one, put, remove, txn } from "../../../layers/kv/store/coordinated.ts"

const exists = { keys: one("a"), is: ">", to: { _tag: "Version", version: 0 } } as const
const afterPut = txn([], [put("a", "1"), txn([exists], [put("saw", "put")], [put("saw", "nothing")])])

describe("a transaction with etcd's rules", () => {
  it.effect("decides before its first operation, and one of the store in order", () =>
    Effect.gen(function*() {
      for (const [_tag, saw] of [["WriteAsEtcd", "nothing"], ["Write", "put"]] as const) {
        const server = make({ level: 3 })
        yield* server.execute({ _tag, operation: afterPut })
        assert.deepStrictEqual(itemsOf(yield* server.read(get(one("saw")))), [`saw=${saw}`])
      }
    }))

  it.effect("changes nothing if it fails after it has changed a key twice", () =>
    Effect.gen(function*() {
      const server = make({ level: 3 })
      yield* server.run(put("a", "old"))
      const operation = txn([], [remove(all), put("a", "new"), put("b", "new", { lease: 9 })])
      assert.strictEqual((yield* server.execute({ _tag: "WriteAsEtcd", operation }))._tag, "LeaseNotFound")
      assert.deepStrictEqual(itemsOf(yield* server.read(get(all))), ["a=old"])
    }))

  it.effect("changes nothing when a log from below level 3 is replayed", () =>
    Effect.gen(function*() {
      const command = { _tag: "WriteAsEtcd", operation: afterPut } as const
      const { machine, read } = make({ level: 2 })
      const entries = [command, { _tag: "InTimeline", timeline: "0123456789abcdef", command } as const]
        .map((each, i) => ({ index: i + 1, term: 1, command: codecs.command.encode(each) }))
      assert.deepStrictEqual(yield* machine.apply(entries), [Reply.unreadable, Reply.unreadable])
      assert.deepStrictEqual(itemsOf(yield* read(get(all))), [])
    }))
})
