import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { valueBytesMax } from "../../../src/features/KeyValueProtocol.ts"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import { type Closed, connect } from "../../../src/promise.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { NotLeader, RaftNode } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../fakeNode.ts"
import { oneRound } from "../oneRound.ts"

/** Runs `use` with a store over a node of this process. */
const withStore = <A, E>(
  use: (store: KeyValueClient["Service"], node: FakeNode.FakeNode) => Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  Effect.suspend(() => {
    const node = FakeNode.make()
    const layer = KeyValueClient.layer.pipe(
      Layer.provide(RaftClient.layerNode({ sessions: false })),
      Layer.provide(Layer.succeed(RaftNode, node.service))
    )
    return Effect.provide(Effect.flatMap(KeyValueClient, (store) => use(store, node)), layer)
  })

const text = (value: Uint8Array): string => new TextDecoder().decode(value)

describe("KeyValueClient", () => {
  it.live("writes bytes and text, reads, deletes and lists them", () =>
    withStore((store) =>
      Effect.gen(function*() {
        assert.deepStrictEqual(yield* store.put("a/1", "one"), { revision: 1 })
        assert.deepStrictEqual(yield* store.put("a/2", Uint8Array.of(2)), { revision: 2 })
        yield* store.put("b", "other")
        yield* store.put("a/1", "uno")
        const found = Option.getOrThrow(yield* store.get("a/1"))
        assert.deepStrictEqual([text(found.value), found.revision, found.version], ["uno", 4, 2])
        assert.isTrue(Option.isNone(yield* store.get("missing")))
        const listed = yield* store.list("a/", { limit: 1 })
        assert.deepStrictEqual([listed.items.map(({ key }) => key), listed.more], [["a/1"], true])
        const rest = yield* store.list("a/", { after: "a/1" })
        assert.deepStrictEqual([rest.items.map(({ key }) => key), rest.more, rest.revision], [["a/2"], false, 4])
        assert.deepStrictEqual(yield* store.delete("a/1"), { revision: 5, deleted: true })
        assert.deepStrictEqual(yield* store.delete("a/1"), { revision: 6, deleted: false })
        assert.isTrue(Option.isNone(yield* store.get("a/1")))
      })
    ))

  it.live("a condition that does not hold fails with a typed error and the actual revision, and changes nothing", () =>
    withStore((store) =>
      Effect.gen(function*() {
        const missing = yield* Effect.flip(store.put("k", "x", { ifRevision: 7 }))
        assert.deepInclude(missing, { _tag: "RevisionMismatch", key: "k", revision: 0, outcome: "not-applied" })
        assert.include(missing.message, "k does not exist")
        const { revision } = yield* store.put("k", "x", { ifRevision: 0 })
        const taken = yield* Effect.flip(store.put("k", "y", { ifRevision: 0 }))
        assert.deepInclude(taken, { _tag: "RevisionMismatch", revision })
        assert.strictEqual((yield* Effect.flip(store.delete("k", { ifRevision: 99 })))._tag, "RevisionMismatch")
        assert.strictEqual(text(Option.getOrThrow(yield* store.get("k")).value), "x")
        assert.isTrue((yield* store.delete("k", { ifRevision: revision })).deleted)
      })
    ))

  it.live("values and keys that no server accepts are refused as not applied, without a request", () =>
    withStore((store, node) =>
      Effect.gen(function*() {
        const errors = [
          yield* Effect.flip(store.put("", "x")),
          yield* Effect.flip(store.put("k", new Uint8Array(valueBytesMax + 1))),
          yield* Effect.flip(store.delete("x".repeat(5000))),
          yield* Effect.flip(store.get("")),
          yield* Effect.flip(store.get("k", { minIndex: 3 }))
        ]
        for (const error of errors) assert.deepInclude(error, { _tag: "Malformed", outcome: "not-applied" })
        assert.deepStrictEqual([node.proposed, node.reads], [0, 0])
      })
    ))

  it.live("arguments of a wrong type are refused with a message that names them, without a request", () =>
    withStore((given, node) =>
      Effect.gen(function*() {
        type Call = (...all: ReadonlyArray<unknown>) => Effect.Effect<unknown, { readonly message: string }>
        // Calls that a JavaScript program may make.
        const store = given as unknown as Readonly<
          Record<"put" | "get" | "delete" | "list" | "range" | "deleteRange" | "txn", Call>
        >
        const asked: ReadonlyArray<readonly [ReturnType<Call>, string]> = [
          [store.put("a", 5), "value must be a string or a Uint8Array, but is the number 5"],
          [store.put("a", undefined), "value must be a string or a Uint8Array, but is undefined"],
          [store.put("a", { b: 1 }), "value must be a string or a Uint8Array, but is an object of type Object"],
          [store.put("a", "b\ud800"), "value has half of a surrogate pair"],
          [store.put(7, "b"), "key must be a string, but is the number 7"],
          [
            store.put("a", "b", { ifRevision: "3" }),
            "ifRevision must be a whole number from 0, but is the string \"3\""
          ],
          [store.put("a", "b", 3), "the options must be an object, but are the number 3"],
          [store.get(null), "key must be a string, but is null"],
          [
            store.get("a", { consistency: "strong" }),
            "consistency must be \"linearizable\", \"lease\", \"follower\" or \"stale\""
          ],
          [store.get("a", { consistency: "stale", minIndex: "1" }), "minIndex must be a whole number from 0"],
          [store.delete("a", { ifRevision: 0.5 }), "ifRevision must be a whole number from 0, but is the number 0.5"],
          [store.put("a", "b", { "if-revision": 0 }), "put has no option \"if-revision\"; did you mean ifRevision?"],
          [store.get("a", { limit: 1 }), "get has no option \"limit\"; it has consistency, minIndex and revision"],
          [store.delete("a", { lease: 1 }), "delete has no option \"lease\"; it has ifRevision"],
          [store.list("a", { keysOnly: true }), "list has no option \"keysOnly\""],
          [store.range("a", { keysonly: true }), "a range has no option \"keysonly\"; did you mean keysOnly?"],
          [store.deleteRange("a", { limit: 1 }), "a delete has no option \"limit\"; it has previous"],
          [
            store.txn(Txn.all(Txn.put("a", "b", { ifRevision: 0 } as object))),
            "a put in a transaction has no option \"ifRevision\"; it has lease, keepLease and previous"
          ],
          [store.delete(["a"]), "key must be a string, but is an object of type Array"],
          [store.list(5), "prefix must be a string, but is the number 5"],
          [store.list("a", { limit: "all" }), "limit must be a whole number from 1 to 1000"],
          [store.list("a", { after: 5 }), "after must be a string, but is the number 5"]
        ]
        for (const [call, message] of asked) {
          const error = yield* Effect.flip(call)
          assert.deepInclude(error as object, { _tag: "Malformed", outcome: "not-applied" })
          assert.include(error.message, `not applied: ${message}`)
        }
        assert.deepStrictEqual([node.proposed, node.reads], [0, 0])
      })
    ))

  it.live("reads with the requested consistency", () =>
    withStore((store, node) =>
      Effect.gen(function*() {
        yield* store.put("k", "x")
        yield* store.get("k", { consistency: "stale", minIndex: 1 })
        yield* store.list("", { consistency: "stale" })
        assert.deepStrictEqual(node.minIndices, [1, undefined])
        yield* store.get("k", { consistency: "follower" })
        yield* store.get("k", { consistency: "lease" })
        yield* store.list("")
        assert.deepStrictEqual(node.consistencies, ["follower", "lease", "linearizable"])
      })
    ))
})

describe("the promise façade", () => {
  const served = Effect.fnUntraced(function*(options: Partial<typeof oneRound & { attemptMs: number }> = {}) {
    const node = FakeNode.make()
    const url = yield* FakeNode.serve(node, ClientHttp.layer({ urlOf: () => undefined }))
    return { node, titan: connect({ endpoints: [url], ...options }) }
  })

  it.live("puts, gets, deletes and lists", () =>
    Effect.gen(function*() {
      const { titan } = yield* served()
      yield* Effect.promise(async () => {
        const { revision } = await titan.put("greeting", "hello")
        const found = await titan.get("greeting")
        assert.deepStrictEqual([text(found?.value ?? new Uint8Array()), found?.revision], ["hello", revision])
        assert.deepStrictEqual((await titan.list("g")).items.map(({ key }) => key), ["greeting"])
        assert.isTrue((await titan.delete("greeting", { ifRevision: revision })).deleted)
        assert.isUndefined(await titan.get("greeting"))
        await titan.close()
      })
    }))

  it.live("rejects with the typed error, which gives the outcome of the write", () =>
    Effect.gen(function*() {
      const { node, titan } = yield* served({ ...oneRound, deadlineMs: 2000, attemptMs: 2000 })
      const rejected = (promise: Promise<unknown>) =>
        Effect.promise(() =>
          promise.then(() => undefined, (error: { _tag: string; outcome: string; message: string }) => error)
        )
      assert.deepInclude(yield* rejected(titan.put("k", "x", { ifRevision: 5 })), {
        _tag: "RevisionMismatch",
        outcome: "not-applied"
      })
      node.onSequenced = Effect.fail(new NotLeader({}))
      const error = yield* rejected(titan.put("k", "x"))
      assert.deepInclude(error, { _tag: "NoLeader", outcome: "not-applied" })
      assert.match(error?.message ?? "", /not applied: no server that leads was found within 2000 ms/)
      yield* Effect.promise(() => titan.close())
    }))

  it.live("an AbortSignal ends one wait, and closing ends all others; each rejection gives the known outcome", () =>
    Effect.gen(function*() {
      const { node, titan } = yield* served()
      node.onSequenced = Effect.never
      yield* Effect.promise(async () => {
        const ended = (promise: Promise<unknown>) => promise.then(() => "done", (reason: unknown) => reason)
        const closed = (reason: unknown) => {
          const { _tag, outcome } = reason as Closed
          return [_tag, outcome]
        }
        const abort = new AbortController()
        const first = ended(titan.put("k", "x", { signal: abort.signal }))
        const second = ended(titan.put("k", "y"))
        abort.abort("enough")
        assert.strictEqual(await first, "enough")
        await titan.close()
        assert.deepStrictEqual(closed(await second), ["Closed", "unknown"])
        assert.deepStrictEqual(closed(await ended(titan.put("k", "z"))), ["Closed", "not-applied"])
      })
    }))

  it("names options and arguments of a wrong type", async () => {
    const messageOf = async (options: unknown, ask: (titan: ReturnType<typeof connect>) => Promise<unknown>) => {
      await using titan = connect(options as Parameters<typeof connect>[0])
      return await ask(titan).then(() => "no error", ({ message }: Error) => message)
    }
    const url = "http://127.0.0.1:9"
    const get = (titan: ReturnType<typeof connect>) => titan.get("a")
    assert.include(
      await messageOf({ endpoints: url }, get),
      `endpoints must be a list of URLs, and is one string: write ["${url}"]`
    )
    assert.include(await messageOf({ endpoints: [7] }, get), "endpoints must be a list of URLs")
    assert.include(await messageOf(undefined, get), "the options of a client must be an object")
    assert.include(await messageOf({ endpoints: [url], deadlineMs: "5" }, get), "deadlineMs must be a number")
    assert.include(
      await messageOf({ endpoints: [url], deadline: 5 }, get),
      "a client has no option \"deadline\"; it has endpoints, deadlineMs"
    )
    assert.include(
      await messageOf({ endpoints: [url] }, (titan) => titan.leases.revoke(7, { if: 1 } as object)),
      "not applied: leases.revoke has no option \"if\"; it has signal"
    )
    assert.include(
      await messageOf({ endpoints: [url] }, (titan) => titan.put("a", 5 as unknown as string)),
      "value must be a string or a Uint8Array, but is the number 5"
    )
    assert.include(
      await messageOf({ endpoints: [url] }, (titan) => titan.get("a", { signal: 5 as unknown as AbortSignal })),
      "signal must be an AbortSignal"
    )
  })
})
