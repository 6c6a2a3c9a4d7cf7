/**
 * Snapshots of the key-value store: their content and format, and that they do not block the
 * process.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { deepStrictEqual } from "node:assert"
import { Buffer } from "node:buffer"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as TextStore from "../textStore.ts"

type Kv = ReturnType<typeof TextStore.make>

const bytesOf = (content: Stream.Stream<Uint8Array>): Effect.Effect<Buffer> =>
  Effect.map(Stream.mkUint8Array(content), (bytes) => Buffer.from(bytes))

/** Takes a snapshot and returns its bytes. */
const contentOf = (store: Kv): Effect.Effect<Buffer> => Effect.flatMap(store.snapshot, bytesOf)

const piecesOf = (bytes: Uint8Array, size: number): Stream.Stream<Uint8Array> =>
  Stream.fromArray(
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) => bytes.slice(i * size, (i + 1) * size))
  )

const restoredFrom = Effect.fnUntraced(function*(bytes: Uint8Array, pieceBytes = 64 << 10) {
  const store = TextStore.make()
  yield* store.restore(piecesOf(bytes, pieceBytes))
  return store
})

/**
 * Returns everything that queries can reveal: every item with its revision and version, and the
 * last revision.
 */
const told = (store: Kv) => {
  const items: Array<Protocol.Item> = []
  for (let after: string | undefined;;) {
    const page = store.respond({ _tag: "List", prefix: "", limit: 1000, ...(after === undefined ? {} : { after }) })
    if (page._tag !== "Listed") throw new Error("a list was not answered by a list")
    items.push(...page.items)
    if (!page.more) return { items, revision: page.revision }
    after = page.items.at(-1)?.key
  }
}

const keyOf = (n: number): string => `key/${String(n).padStart(6, "0")}`

const put = (key: string, value: Uint8Array): Protocol.Command => ({ _tag: "Put", key, value })

const filled = (keys: number, valueBytes = 100): Kv => {
  const store = TextStore.make()
  for (let i = 0; i < keys; i++) {
    const n = i * 7919 % keys
    store.apply(put(keyOf(n), new Uint8Array(valueBytes).fill(n)), { index: i + 1, term: 1 })
  }
  return store
}

/**
 * Keys with characters of every UTF-8 length, in an order that UTF-8 would not give, and enough of
 * them for several nodes of the tree.
 */
const keys = ["a", "ключ", "日本", "😀", "\uFFFF", "k".repeat(4096), ...Array.from({ length: 90 }, (_, i) => keyOf(i))]

const Change = Schema.Struct({
  key: Schema.Literals(keys),
  kind: Schema.Literals(["put", "put", "put", "delete", "refused"]),
  valueBytes: Schema.Literals([0, 1, 100, 5000, 70_000, 200_000])
})

const commandOf = ({ key, kind, valueBytes }: typeof Change.Type, n: number): Protocol.Command =>
  kind === "delete"
    ? { _tag: "Delete", key }
    : { ...put(key, new Uint8Array(valueBytes).fill(n)), ...(kind === "refused" ? { ifRevision: 1_000_000 } : {}) }

const applyAll = (store: Kv, changes: ReadonlyArray<typeof Change.Type>, from: number): void => {
  // Uses indices beyond 32 bits, as a long log has them.
  changes.forEach((change, i) => store.apply(commandOf(change, from + i), { index: 2 ** 40 + from + i, term: 1 }))
}

describe("a snapshot", () => {
  it.effect.prop(
    "restores the state at the time it was taken, whatever was written before its stream ran",
    { before: Schema.Array(Change), after: Schema.Array(Change), size: Schema.Literals([1, 7, 4096, 1 << 30]) },
    ({ after, before, size }) =>
      Effect.gen(function*() {
        const store = filled(keys.length)
        applyAll(store, before, 1)
        const state = told(store)
        const content = yield* contentOf(store)
        const snapshot = yield* store.snapshot
        applyAll(store, after, 1000)
        const written = yield* bytesOf(snapshot)
        assert.isTrue(written.equals(content))
        const restored = yield* restoredFrom(written, written.length > 100_000 ? Math.max(size, 1000) : size)
        deepStrictEqual(told(restored), state)
        applyAll(restored, after, 1000)
        deepStrictEqual(told(restored), told(store))
      }),
    { arbitrary: { runs: 60, seed: 1 } }
  )

  it.effect("does not change while every one of its 5,000 keys is written or deleted between its pieces", () =>
    Effect.gen(function*() {
      const store = filled(5000)
      const state = told(store)
      const pieces: Array<Uint8Array> = []
      let index = 5000
      yield* Stream.runForEach(yield* store.snapshot, (piece) =>
        Effect.sync(() => {
          pieces.push(piece)
          for (let i = 0; i < 5000; i++) {
            const key = keyOf((i * 31 + pieces.length) % 6000)
            store.apply(i % 3 === 0 ? { _tag: "Delete", key } : put(key, Uint8Array.of(1)), { index: ++index, term: 1 })
          }
        }))
      assert.isAbove(pieces.length, 5)
      deepStrictEqual(told(yield* restoredFrom(Buffer.concat(pieces))), state)
      assert.notDeepEqual(told(store), state)
    }))

  it.effect("holds its own state even if it is taken while another one is being written", () =>
    Effect.gen(function*() {
      const store = filled(500)
      const first = yield* store.snapshot
      const firstState = told(store)
      store.apply(put(keyOf(3), Uint8Array.of(1)), { index: 501, term: 1 })
      const second = yield* store.snapshot
      const secondState = told(store)
      store.apply({ _tag: "Delete", key: keyOf(4) }, { index: 502, term: 1 })
      const [firstBytes, secondBytes] = yield* Effect.all([bytesOf(first), bytesOf(second)], { concurrency: 2 })
      deepStrictEqual(told(yield* restoredFrom(firstBytes)), firstState)
      deepStrictEqual(told(yield* restoredFrom(secondBytes)), secondState)
    }))

  it.effect("is complete with keys of the maximum length", () =>
    Effect.gen(function*() {
      const store = TextStore.make()
      for (let i = 0; i < 100; i++) {
        const key = String(i).padStart(Protocol.keyBytesMax - i % 7, "k")
        store.apply(put(key, new Uint8Array(i)), { index: i + 1, term: 1 })
      }
      deepStrictEqual(told(yield* restoredFrom(yield* contentOf(store))), told(store))
    }))

  it.effect("is identical, byte for byte, after a restore", () =>
    Effect.gen(function*() {
      const bytes = yield* contentOf(filled(3000))
      assert.isTrue((yield* contentOf(yield* restoredFrom(bytes))).equals(bytes))
    }))

  it.effect("comes in pieces of at most 64 KiB, each with its own memory", () =>
    Effect.gen(function*() {
      const store = filled(1000)
      store.apply(put("large", new Uint8Array(300_000).fill(5)), { index: 1001, term: 1 })
      const pieces = yield* Stream.runCollect(yield* store.snapshot)
      assert.isAbove(pieces.length, 6)
      assert.isBelow(pieces.length, 10)
      for (const piece of pieces) assert.isAtMost(piece.length, 64 << 10)
      assert.strictEqual(new Set(pieces.map((piece) => piece.buffer)).size, pieces.length)
    }))
})

describe("restoring", () => {
  it.effect("reads format 1, whose keys are in the order of UTF-16", () =>
    Effect.gen(function*() {
      // Titan 0.7.0 wrote these bytes at feature level 0.
      const header = ["746b76", "01", "010000000001", "000000000003"]
      const b = ["0001", "62", "0000000e", "07ff", "010000000001", "000000000002"]
      const emoji = ["0004", "f09f9880", "0000000c", "", "000000000004", "000000000001"]
      const last = ["0003", "efbfbf", "0000000c", "", "000000000005", "000000000001"]
      const bytes = Buffer.from([...header, ...b, ...emoji, ...last].join(""), "hex")
      const store = TextStore.make()
      store.apply(put("b", Uint8Array.of(9)), { index: 3, term: 1 })
      store.apply(put("😀", Uint8Array.of()), { index: 4, term: 1 })
      store.apply(put("\uffff", Uint8Array.of()), { index: 5, term: 1 })
      store.apply(put("b", Uint8Array.of(7, 255)), { index: 2 ** 40 + 1, term: 1 })
      deepStrictEqual(told(yield* restoredFrom(bytes, 1)), told(store))
      assert.deepStrictEqual(yield* contentOf(yield* restoredFrom(bytes)), yield* contentOf(store))
    }))

  it.effect("an empty store's snapshot gives an empty store", () =>
    Effect.gen(function*() {
      const store = yield* restoredFrom(yield* contentOf(TextStore.make()))
      deepStrictEqual(told(store), { items: [], revision: 0 })
    }))

  it.effect("replaces everything", () =>
    Effect.gen(function*() {
      const store = filled(200)
      const small = TextStore.make()
      small.apply(put("only", Uint8Array.of(1)), { index: 7, term: 1 })
      yield* store.restore(yield* small.snapshot)
      deepStrictEqual(told(store), told(small))
      yield* store.restore(yield* TextStore.make().snapshot)
      deepStrictEqual(told(store), { items: [], revision: 0 })
    }))

  it.effect("does not keep the pieces in memory", () =>
    Effect.gen(function*() {
      const bytes = yield* contentOf(filled(10))
      const store = yield* restoredFrom(bytes)
      const found = store.respond({ _tag: "Get", key: keyOf(3) })
      assert.strictEqual(found._tag === "Found" ? found.value.buffer.byteLength : undefined, 100)
    }))

  it.effect("fails with the error of a failing stream, and leaves the store unchanged", () =>
    Effect.gen(function*() {
      const store = filled(10)
      const state = told(store)
      const half = (yield* contentOf(filled(20))).subarray(0, 700)
      const content = Stream.concat(piecesOf(half, 100), Stream.fail("the disk is gone"))
      assert.strictEqual(yield* Effect.flip(store.restore(content)), "the disk is gone")
      deepStrictEqual(told(store), state)
    }))

  const problemOf = Effect.fnUntraced(function*(bytes: Uint8Array) {
    const store = filled(10)
    const state = told(store)
    const exit = yield* Effect.exit(store.restore(piecesOf(bytes, 64)))
    deepStrictEqual(told(store), state)
    return Exit.isFailure(exit) && Cause.hasDies(exit.cause) ? String(Cause.squash(exit.cause)) : "no defect"
  })

  it.effect("dies with an explanation if the content is truncated anywhere, and leaves the store unchanged", () =>
    Effect.gen(function*() {
      const bytes = yield* contentOf(filled(3, 5))
      for (let length = 0; length < bytes.length; length++) {
        assert.match(
          yield* problemOf(bytes.subarray(0, length)),
          length < 43 ? /ends after \d+ bytes, within its header/ : /ends after record \d of 3/
        )
      }
    }))

  it.effect("dies with an explanation if the content has an unknown format", () =>
    Effect.gen(function*() {
      const bytes = yield* contentOf(filled(3))
      const changed = (at: number, value: number) => Buffer.from(bytes.map((byte, i) => i === at ? value : byte))
      assert.match(yield* problemOf(changed(3, 9)), /has format 9, and this version of Titan reads formats 1 to 5/)
      assert.match(yield* problemOf(changed(0, 9)), /another state machine wrote it/)
      assert.match(yield* problemOf(Buffer.from("few")), /another state machine wrote it/)
      assert.match(yield* problemOf(Buffer.concat([bytes, Buffer.alloc(2)])), /2 bytes follow its last record/)
      // Changes a digit of the first key, so that the key sorts after the second one.
      assert.match(yield* problemOf(changed(43 + 2 + 9, 0x37)), /its record 2 is out of order/)
    }))
})

describe("the process", () => {
  /** Counts the turns of the event loop while `work` runs. Timers and sockets run between them. */
  const turnsDuring = Effect.fnUntraced(function*<A>(work: Effect.Effect<A>) {
    let turns = 0
    let running = true
    const turn = (): void => {
      turns++
      if (running) setImmediate(turn)
    }
    turn()
    const result = yield* work
    running = false
    return { result, turns }
  })

  it.live("runs other work between the pieces of a snapshot, even if the reader never waits", () =>
    Effect.gen(function*() {
      const { result, turns } = yield* turnsDuring(Stream.runCollect(yield* filled(50_000).snapshot))
      assert.isAbove(result.length, 90)
      assert.isAtLeast(turns, 90)
    }))

  it.live("runs other work while a store is restored, even if all bytes arrive together", () =>
    Effect.gen(function*() {
      const bytes = yield* contentOf(filled(50_000))
      const { turns } = yield* turnsDuring(restoredFrom(bytes, bytes.length))
      assert.isAtLeast(turns, 90)
    }))
})
