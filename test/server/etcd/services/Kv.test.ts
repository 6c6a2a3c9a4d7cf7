/** Reads, writes and transactions, as a gRPC client sees them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { codes } from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import type { Given } from "../../../../src/server/etcd/Protobuf.ts"
import { type EtcdServer, Refused, start } from "../etcdServer.ts"

const callsOf = ({ call }: EtcdServer) => ({
  range: call("KV/Range", Messages.RangeRequest, Messages.RangeResponse),
  put: call("KV/Put", Messages.PutRequest, Messages.PutResponse),
  remove: call("KV/DeleteRange", Messages.DeleteRangeRequest, Messages.DeleteRangeResponse),
  txn: call("KV/Txn", Messages.TxnRequest, Messages.TxnResponse),
  compact: call("KV/Compact", Messages.CompactionRequest, Messages.CompactionResponse)
})

const bytes = (text: string) => new TextEncoder().encode(text)
const text = (some: Uint8Array | undefined) => new TextDecoder().decode(some)
const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) }
const keysOf = ({ kvs }: { readonly kvs: ReadonlyArray<Messages.KeyValue> }) => kvs.map(({ key }) => text(key))

const invalid = (details: string, code: number = codes.invalidArgument) =>
  new Refused({ code, details: `etcdserver: ${details}` })

const put = (key: string, value = "") =>
  ({ request: { case: "requestPut", value: { key: bytes(key), value: bytes(value) } } }) as const
const remove = (key: string, end = "") =>
  ({ request: { case: "requestDeleteRange", value: { key: bytes(key), rangeEnd: bytes(end) } } }) as const
const nested = (value: Given<Messages.TxnRequest>) => ({ request: { case: "requestTxn", value } }) as const

describe("KV", () => {
  it.live("reads and writes keys with all options", () =>
    Effect.gen(function*() {
      const { put, range, remove } = callsOf(yield* start())
      // Programs that use JSON would miss a revision of 0.
      assert.isAbove(Number((yield* range(all)).header?.revision), 0)
      for (const key of ["b", "a", "c", "ключ"]) yield* put({ key: bytes(key), value: bytes(`${key}1`) })
      assert.deepStrictEqual(keysOf(yield* range(all)), ["a", "b", "c", "ключ"])
      assert.deepStrictEqual(keysOf(yield* range({ key: bytes("b"), rangeEnd: Uint8Array.of(0) })), ["b", "c", "ключ"])
      const last = yield* range({ ...all, limit: 1n, sortOrder: 2, sortTarget: 3 })
      assert.deepStrictEqual([keysOf(last), last.more, last.count], [["ключ"], true, 4n])
      const counted = yield* range({ ...all, countOnly: true })
      assert.deepStrictEqual([counted.kvs.length, counted.count], [0, 4n])

      const again = yield* put({ key: bytes("a"), value: bytes("a2"), prevKv: true })
      assert.strictEqual(text(again.prevKv?.value), "a1")
      const [found] = (yield* range({ key: bytes("a") })).kvs
      assert.deepStrictEqual(
        [text(found?.value), found?.version, found?.modRevision],
        ["a2", 2n, again.header?.revision]
      )
      const before = yield* range({ key: bytes("a"), revision: again.prevKv?.modRevision ?? 0n })
      assert.strictEqual(text(before.kvs[0]?.value), "a1")

      const removed = yield* remove({ key: bytes("b"), rangeEnd: bytes("d"), prevKv: true })
      assert.deepStrictEqual([removed.deleted, removed.prevKvs.map(({ key }) => text(key))], [2n, ["b", "c"]])
    }))

  it.live("reads the revision of an empty store", () =>
    Effect.gen(function*() {
      const { put, range, txn } = callsOf(yield* start())
      const revision = (yield* range(all)).header?.revision ?? 0n
      const read = range({ ...all, revision })
      assert.deepStrictEqual(keysOf(yield* read), [])
      const { header } = yield* put({ key: bytes("a") })
      const { count, header: later, kvs, more } = yield* read
      assert.deepStrictEqual([kvs, count, more, later?.revision], [[], 0n, false, header?.revision])
      const success = [{ request: { case: "requestRange", value: { key: bytes("a"), revision } } }] as const
      const [found] = (yield* txn({ success })).responses
      assert(found?.response.case === "responseRange")
      assert.strictEqual(found.response.value.count, 0n)
    }))

  it.live("returns a range that is larger than an answer of the store in one response", () =>
    Effect.gen(function*() {
      const { put, range } = callsOf(yield* start())
      const value = new Uint8Array(1 << 20).fill(7)
      const keys = Array.from({ length: 20 }, (_, i) => `key-${String(i).padStart(2, "0")}`)
      yield* Effect.forEach(keys, (key) => put({ key: bytes(key), value }), { concurrency: 5 })
      assert.deepStrictEqual(keysOf(yield* range(all)), keys)
      assert.deepStrictEqual(keysOf(yield* range({ ...all, sortOrder: 2 })), keys.toReversed())
      assert.strictEqual((yield* range({ ...all, limit: 18n })).kvs.length, 18)
      const newest = (yield* range({ ...all, sortOrder: 2, sortTarget: 3, limit: 18n })).kvs
      const revisions = (yield* range({ ...all, keysOnly: true })).kvs.map(({ modRevision }) => modRevision)
      const expected = revisions.toSorted((a, b) => Number(b - a)).slice(0, 18)
      assert.deepStrictEqual(newest.map(({ modRevision }) => modRevision), expected)
    }), { tags: "slow" })

  it.live("refuses invalid requests with etcd's errors", () =>
    Effect.gen(function*() {
      const { compact, put, range } = callsOf(yield* start())
      const key = bytes("a")
      const value = bytes("b")
      const { header } = yield* put({ key, value })
      const now = header?.revision ?? 0n
      assert.deepStrictEqual(yield* Effect.flip(put({ value })), invalid("key is not provided"))
      assert.deepStrictEqual(yield* Effect.flip(range({})), invalid("key is not provided"))
      assert.deepStrictEqual(yield* Effect.flip(put({ key, value, ignoreValue: true })), invalid("value is provided"))
      assert.deepStrictEqual(
        yield* Effect.flip(put({ key, lease: 1n, ignoreLease: true })),
        invalid("lease is provided")
      )
      assert.deepStrictEqual(yield* Effect.flip(put({ key: value, ignoreValue: true })), invalid("key not found"))
      const long = new Uint8Array(4097).fill(0x61)
      const tooLong = invalid("a key has at most 4096 bytes, and this one has 4097")
      for (const prevKv of [false, true]) {
        assert.deepStrictEqual(yield* Effect.flip(put({ key: long, prevKv })), tooLong)
      }
      const noLease = invalid("requested lease not found", codes.notFound)
      assert.deepStrictEqual(yield* Effect.flip(put({ key, value, lease: 5n })), noLease)
      const future = invalid("mvcc: required revision is a future revision", codes.outOfRange)
      for (const revision of [now + 9n, 2n ** 60n]) {
        assert.deepStrictEqual(yield* Effect.flip(range({ key, revision })), future)
        assert.deepStrictEqual(yield* Effect.flip(compact({ revision })), future)
      }
      yield* put({ key, value })
      yield* compact({ revision: 1n })
      yield* compact({ revision: now })
      const compacted = invalid("mvcc: required revision has been compacted", codes.outOfRange)
      for (const revision of [now, 1n]) {
        assert.deepStrictEqual(yield* Effect.flip(compact({ revision })), compacted)
      }
    }))

  it.live("runs transactions, and refuses those that change a key twice", () =>
    Effect.gen(function*() {
      const { range, txn } = callsOf(yield* start())
      const compare = [{ key: bytes("a"), target: 1, targetUnion: { case: "createRevision", value: 0n } }] as const
      const request = {
        compare,
        success: [put("a", "1")],
        failure: [{ request: { case: "requestRange", value: { key: bytes("a") } } }]
      } as const
      assert.isTrue((yield* txn(request)).succeeded)
      const second = yield* txn(request)
      const [read] = second.responses
      assert.isFalse(second.succeeded)
      assert(read?.response.case === "responseRange")
      assert.strictEqual(text(read.response.value.kvs[0]?.value), "1")

      const duplicate = invalid("duplicate key given in txn request")
      const inner = { request: { case: "requestTxn", value: { success: [put("x")], failure: [put("x")] } } } as const
      for (
        const success of [[put("x"), put("x")], [remove("w", "y"), put("x")], [inner, put("x")], [put("x"), inner]]
      ) {
        assert.deepStrictEqual(yield* Effect.flip(txn({ success })), duplicate)
      }
      yield* txn({ success: [inner, put("y"), remove("a", "b")], failure: [put("x")] })
      assert.deepStrictEqual(keysOf(yield* range(all)), ["x", "y"])
      const many = Array.from({ length: 129 }, (_, i) => put(`k${i}`))
      assert.deepStrictEqual(yield* Effect.flip(txn({ success: many })), invalid("too many operations in txn request"))
    }))

  it.live("reports a missing lease before a missing key, and revision 1 as compacted", () =>
    Effect.gen(function*() {
      const { compact, put, range } = callsOf(yield* start())
      const refusal = yield* Effect.flip(put({ key: bytes("a"), lease: 7n, ignoreValue: true }))
      assert.deepStrictEqual(refusal, invalid("requested lease not found", codes.notFound))
      yield* compact({ revision: (yield* put({ key: bytes("a") })).header?.revision })
      assert.strictEqual((yield* Effect.flip(range({ ...all, revision: 1n }))).code, codes.outOfRange)
    }))

  it.live("evaluates nested conditions before the first operation", () =>
    Effect.gen(function*() {
      const { range, txn } = callsOf(yield* start())
      const exists = { key: bytes("a"), result: 1, targetUnion: { case: "version", value: 0n } } as const
      const ask = (yes: string, no: string) => nested({ compare: [exists], success: [put(yes)], failure: [put(no)] })
      yield* txn({ success: [put("a"), ask("early", "absent")] })
      yield* txn({ success: [nested({ success: [remove("a")] }), nested({ success: [ask("present", "late")] })] })
      assert.deepStrictEqual(keysOf(yield* range(all)), ["absent", "present"])
    }))

  it.live("replaces all keys in one transaction", () =>
    Effect.gen(function*() {
      const { range, txn } = callsOf(yield* start())
      yield* txn({ success: [put("kept"), put("old")] })
      const { header } = yield* txn({ success: [remove("\0", "\0"), put("kept"), put("new")] })
      const { kvs } = yield* range(all)
      assert.deepStrictEqual(kvs.map(({ createRevision, key, version }) => [text(key), createRevision, version]), [
        ["kept", header?.revision, 1n],
        ["new", header?.revision, 1n]
      ])
    }))

  it.live("takes more than 128 operations in nested transactions", () =>
    Effect.gen(function*() {
      const { range, txn } = callsOf(yield* start())
      const many = <T>(make: (i: number) => T) => Array.from({ length: 20 }, (_, i) => make(i))
      yield* txn({ success: many((i) => nested({ success: many((j) => put(`${i}/${j}`)) })) })
      assert.strictEqual((yield* range(all)).count, 400n)
      const get = { request: { case: "requestRange", value: { key: bytes("0/0") } } } as const
      assert.lengthOf((yield* txn({ success: many(() => nested({ success: many(() => get) })) })).responses, 20)
    }))

  it.live("accepts numbers that the store does not have", () =>
    Effect.gen(function*() {
      const { put, range, txn } = callsOf(yield* start())
      yield* put({ key: bytes("a") })
      const largest = 2n ** 63n - 1n
      assert.deepStrictEqual(keysOf(yield* range({ ...all, limit: largest, maxModRevision: largest })), ["a"])
      const holds = (result: number, version: bigint) =>
        Effect.map(
          txn({ compare: [{ key: bytes("a"), result, targetUnion: { case: "version", value: version } }] }),
          ({ succeeded }) => succeeded
        )
      // Equal, greater, less, not equal.
      const relations = [0, 1, 2, 3]
      assert.deepStrictEqual(yield* Effect.forEach(relations, (one) => holds(one, -1n)), [false, true, false, true])
      assert.deepStrictEqual(yield* Effect.forEach(relations, (one) => holds(one, largest)), [false, false, true, true])
    }))
})
