/** Transactions with etcd's rules, beside those of the store and below feature level 3. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import { codecs } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as Errors from "../../../../src/server/etcd/Errors.ts"
import { json } from "../../../../src/server/etcd/Method.ts"
import type { JsonValue } from "../../../../src/server/etcd/Protobuf.ts"
import * as Callers from "../../../../src/server/etcd/protocol/Callers.ts"
import * as Kv from "../../../../src/server/etcd/services/Kv.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import { StateMachine } from "../../../../src/services/StateMachine.ts"
import { all, get, itemsOf, make, one, put, remove, txn } from "../../../layers/kv/store/coordinated.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { temporaryDirectory } from "../../../layers/storageDirectory.ts"
import * as FakeHere from "../fakeHere.ts"
import { text } from "../jsonCalls.ts"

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

  it.effect("is unreadable below level 3, as it is for earlier servers", () =>
    Effect.gen(function*() {
      const command = { _tag: "WriteAsEtcd", operation: afterPut } as const
      const { machine, read } = make({ level: 2 })
      const entries = [command, { _tag: "InTimeline", timeline: "0123456789abcdef", command } as const]
        .map((each, i) => ({ index: i + 1, term: 1, command: codecs.command.encode(each) }))
      assert.deepStrictEqual(yield* machine.apply(entries), [Reply.unreadable, Reply.unreadable])
      assert.deepStrictEqual(itemsOf(yield* read(get(all))), [])
    }))
})

const upToLevel2 = Layer.effect(
  StateMachine,
  Effect.map(
    StateMachine,
    (machine) => ({ ...machine, ...(machine.levels && { levels: { ...machine.levels, supported: 2 } }) })
  )
).pipe(Layer.provide(Store.layer))

it.live("at level 2, the etcd port refuses only transactions whose result could differ from etcd's", () =>
  Effect.gen(function*() {
    const server = yield* Effect.acquireRelease(start(yield* temporaryDirectory, upToLevel2), ({ stop }) => stop)
    const client = Layer.succeed(RaftClient, yield* clientOf(() => server))
    const admit = yield* Callers.make(FakeHere.make({ service: server.node }), () => client)
    const method = Kv.methods.find(({ path }) => path.endsWith("/Txn"))
    assert(method?.kind === "unary")
    const run = (...success: Array<JsonValue>) =>
      admit(undefined, () => undefined, (call) => method.answer(json, { success }, call))
    const ask = (key: string) => ({ request_txn: { compare: [{ key: text(key) }] } })
    const putA = { request_put: { key: text("a"), lease: 7 } }
    yield* admit(
      undefined,
      () => undefined,
      ({ store }) => Effect.orDie(store.write({ _tag: "GrantLease", lease: 7, ttlMs: 600_000 }, ["Granted"]))
    )

    assert.deepInclude(yield* run(ask("a"), putA, ask("b")), { succeeded: true })
    const { code, message } = Errors.needsLevel3()
    const deleteAll = { request_delete_range: { key: text("\0"), range_end: text("\0") } }
    for (const refused of [run(putA, ask("a")), run(deleteAll, putA)]) {
      const error = yield* Effect.flip(refused)
      assert.deepStrictEqual([error.code, error.message], [code, message])
    }
    assert.include(JSON.stringify(yield* run({ request_range: { key: text("a") } })), "\"version\":\"1\"")
  }))
