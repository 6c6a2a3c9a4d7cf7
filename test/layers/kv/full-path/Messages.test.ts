import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { deepStrictEqual } from "node:assert"
import {
  codecs,
  isNew,
  type StoreAnswer,
  type StoreCommand,
  type StoreQuery,
  type StoreResult
} from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import { Pace, run } from "../../../../src/services/scheduling/SlicedWork.ts"
import type { Codec } from "../../../../src/services/StateMachine.ts"

const largest = Number.MAX_SAFE_INTEGER
const key = Uint8Array.of(0, 255)
const item = { key, value: key, createRevision: 1, revision: largest, version: 128, lease: 0 }
const keys = { from: key, to: new Uint8Array() }

const operation: Operation = {
  _tag: "Txn",
  compare: [
    { keys, is: "=", to: { _tag: "Value", value: key } },
    { keys: { from: key }, is: "!=", to: { _tag: "Version", version: 0 } },
    { keys, is: "<", to: { _tag: "CreateRevision", revision: 2 } },
    { keys, is: ">", to: { _tag: "Revision", revision: 2 } },
    { keys, is: "=", to: { _tag: "Lease", lease: 0 } }
  ],
  then: [
    { _tag: "Get", keys },
    {
      _tag: "Get",
      keys,
      limit: 1,
      keysOnly: true,
      countOnly: false,
      sortBy: "revision",
      descending: true,
      revision: 1,
      minRevision: 2,
      maxRevision: 3,
      minCreateRevision: 4,
      maxCreateRevision: 5
    },
    { _tag: "Delete", keys, previous: true }
  ],
  else: [
    { _tag: "Put", key },
    { _tag: "Put", key, value: key, lease: 1, keepLease: true, previous: true },
    { _tag: "Txn", compare: [], then: [], else: [] }
  ]
}

const commands: ReadonlyArray<StoreCommand> = [
  { _tag: "Write", operation },
  { _tag: "GrantLease", ttlMs: 0 },
  { _tag: "GrantLease", ttlMs: 9e12, lease: largest },
  { _tag: "RevokeLease", lease: 1 },
  { _tag: "RevokeLease", lease: 1, grantRevision: largest },
  { _tag: "Compact", revision: 2 ** 40 },
  { _tag: "BeginTimeline", id: "0123456789abcdef", clusterId: "c", timeMs: 2 ** 41 },
  { _tag: "InTimeline", timeline: "0123456789abcdef", command: { _tag: "GrantLease", ttlMs: 1, lease: 2 } }
]

const timeline = { id: "0123456789abcdef", clusterId: "c", revision: 3, previousRevision: 2, timeMs: 1 }

const failures = [
  { _tag: "Invalid", message: "why? 😀" },
  { _tag: "Compacted", revision: 1 },
  { _tag: "FutureRevision", revision: 1 },
  { _tag: "LeaseNotFound", lease: 1 },
  { _tag: "LeaseExists", lease: 1 },
  { _tag: "KeyNotFound", key }
] as const

const results: ReadonlyArray<StoreResult> = [
  {
    _tag: "Done",
    revision: 1,
    result: {
      _tag: "Ran",
      succeeded: true,
      results: [
        { _tag: "Got", items: [item, item], count: 3, more: true },
        { _tag: "Wrote" },
        { _tag: "Wrote", previous: item },
        { _tag: "Deleted", deleted: 1 },
        { _tag: "Deleted", deleted: 1, previous: [item] },
        { _tag: "Ran", succeeded: false, results: [] }
      ]
    }
  },
  { _tag: "Granted", revision: 1, lease: 2, ttlMs: 3, grantRevision: 4 },
  { _tag: "Revoked", revision: 1, deleted: 0 },
  { _tag: "CompactedTo", revision: 1 },
  { _tag: "Timeline", timeline },
  ...failures
]

const queries: ReadonlyArray<StoreQuery> = [
  { _tag: "Run", operation },
  { _tag: "KeepAlive", leases: [1, largest] },
  { _tag: "Leases" },
  { _tag: "Leases", lease: 1 },
  { _tag: "Describe" },
  { _tag: "Timeline" },
  { _tag: "InTimeline", timeline: "0123456789abcdef", query: { _tag: "KeepAlive", leases: [1] } }
]

const answers: ReadonlyArray<StoreAnswer> = [
  { _tag: "Done", revision: 1, result: { _tag: "Wrote" } },
  { _tag: "KeptAlive", leases: [{ lease: 1, ttlMs: 0 }], driftPercent: 0.125 },
  { _tag: "NotLeading" },
  {
    _tag: "Leases",
    revision: 1,
    leases: [{ lease: 1, ttlMs: 2 }, { lease: 2, ttlMs: 2, remainingMs: 0, keys: [key] }]
  },
  { _tag: "Description", revision: 1, compactedRevision: 2, keys: 3, leases: 4, bytes: 5, historyBytes: 6 },
  { _tag: "Timeline" },
  { _tag: "Timeline", timeline },
  ...failures
]

const travel = <T>(codec: Codec<T>, values: ReadonlyArray<T>): void => {
  for (const value of values) {
    const bytes = codec.encode(value)
    assert.deepStrictEqual(codec.decode(bytes), value)
    // Damaged messages throw, and fail in no other way.
    for (let end = 0; end < bytes.length; end++) assert.throws(() => codec.decode(bytes.subarray(0, end)), Error)
    assert.throws(() => codec.decode(Uint8Array.of(...bytes, 0)), /follow/)
  }
}

describe("the encoding of the coordination store", () => {
  it("preserves every kind of value, and refuses truncated ones", () => {
    travel(codecs.command, commands)
    travel(codecs.result, results)
    travel(codecs.query, queries)
    travel(codecs.answer, answers)
  })

  it.effect("writes and reads long values in slices, in the same form", () =>
    Effect.gen(function*() {
      const repeated = <T>(values: ReadonlyArray<T>) => Array.from({ length: 10_000 }, () => values).flat()
      const [ran] = results
      assert(ran?._tag === "Done" && ran.result._tag === "Ran")
      const long: ReadonlyArray<StoreAnswer> = [
        { ...ran, result: { ...ran.result, results: repeated(ran.result.results) } },
        { _tag: "Leases", revision: 1, leases: repeated([{ lease: 2, ttlMs: 2, remainingMs: 0, keys: [key] }]) }
      ]
      for (const value of long) {
        let turns = 0
        const others = yield* Effect.forkChild(
          Effect.forever(Effect.andThen(Effect.sync(() => turns++), Effect.yieldNow))
        )
        const reply = yield* run(codecs.answer.reply(value, new Pace()))
        assert.isAbove(turns, 1)
        const encoded = codecs.answer.encode(value)
        assert.strictEqual(reply[0], 0)
        assert.isTrue(Buffer.from(reply.subarray(1)).equals(encoded))
        turns = 0
        deepStrictEqual(yield* codecs.answer.decodeLong?.(encoded) ?? Effect.undefined, value)
        assert.isAbove(turns, 1)
        others.interruptUnsafe()
        const damaged = codecs.answer.decodeLong?.(encoded.subarray(0, -1)) ?? Effect.void
        assert.isTrue(Exit.hasDies(yield* Effect.exit(damaged)))
      }
      assert.isUndefined(codecs.answer.decodeLong?.(codecs.answer.encode({ _tag: "NotLeading" })))
    }), { tags: "slow" })

  it("stays as it is, because logs contain commands", () => {
    const put: StoreCommand = {
      _tag: "Write",
      operation: { _tag: "Put", key: Uint8Array.of(97), value: key, lease: 300 }
    }
    assert.strictEqual(Buffer.from(codecs.command.encode(put)).toString("hex"), "0200010161030200ffac02")
    assert.strictEqual(
      Buffer.from(codecs.command.encode({ _tag: "Compact", revision: 128 })).toString("hex"),
      "02038001"
    )
    assert.isTrue(isNew(codecs.query.encode({ _tag: "Describe" })))
    assert.isFalse(isNew(new Uint8Array()))
  })

  it("names the field that has an invalid value", () => {
    const encode = (operation: object) => codecs.command.encode({ _tag: "Write", operation: operation as Operation })
    assert.throws(() => encode({ _tag: "Put", key: "text" }), /operation: key: expected a Uint8Array, and got string/)
    assert.throws(() => encode({ _tag: "Get", keys, limit: -1 }), /limit: a number must be a whole one from 0/)
    assert.throws(() => encode({ _tag: "Get", keys, sortBy: "size" }), /sortBy: expected key or value/)
    assert.throws(() => encode({ _tag: "Put", key, lease: 0 }), /lease: a number must be a whole one from 1/)
    assert.throws(() => encode({ _tag: "Move" }), /there is no case Move/)
  })

  it("refuses commands that are nested deeply or have many parts, before they exhaust the server", () => {
    const nested = (depth: number) => {
      // A transaction without conditions whose first list has one more transaction.
      const head = Array.from({ length: depth }, () => [3, 0, 1]).flat()
      return Uint8Array.from([2, 0, ...head, 3, 0, 0, 0, ...Array.from({ length: depth }, () => 0)])
    }
    assert.strictEqual(codecs.command.decode(nested(100))._tag, "Write")
    assert.throws(() => codecs.command.decode(nested(50_000)), /nested more than/)
    const many = new Uint8Array(2_000_000)
    many.set([2, 1, 0xff, 0xff, 0x7f])
    many.fill(1, 5)
    assert.throws(() => codecs.query.decode(many), /more than 100000 items/)
  })
})
