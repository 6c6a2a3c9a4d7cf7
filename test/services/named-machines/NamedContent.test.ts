/** Tests the common snapshot of several state machines, in pieces of any length. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { machinePrefix } from "../../../src/features/sql/model/Limits.ts"
import * as NamedContent from "../../../src/services/named-machines/NamedContent.ts"
import * as SnapshotSeek from "../../../src/services/snapshot-content/SnapshotSeek.ts"

const machines: ReadonlyArray<NamedContent.Head> = [
  { name: "orders", level: 0, index: 7 },
  { name: "ledger", level: 2, index: 9 }
]
const store = Buffer.alloc(300, "store")
const orders = Buffer.alloc(0)
const ledger = Buffer.alloc(5000, "ledger")

const joined = (content: Stream.Stream<Uint8Array>) =>
  Effect.map(Stream.runCollect(content), (pieces) => Buffer.concat([...pieces]))

/** Cuts bytes into pieces of `length`. */
const inPieces = (bytes: Uint8Array, length: number): Stream.Stream<Uint8Array> =>
  Stream.fromArray(
    Array.from({ length: Math.ceil(bytes.length / length) }, (_, i) => bytes.subarray(i * length, (i + 1) * length))
  )

const written = joined(NamedContent.write(machines, [store, orders, ledger].map((content) => inPieces(content, 1000))))

/** Returns the names and contents that `read` passes on. `take` limits the pieces that are read. */
const readAll = Effect.fnUntraced(function*(content: Stream.Stream<Uint8Array>, take = Infinity) {
  const found: Array<readonly [name: string, content: string]> = []
  const receive = (name: string) => (part: Stream.Stream<Uint8Array>) =>
    Effect.map(joined(Stream.take(part, take)), (bytes) => void found.push([name, bytes.toString()]))
  yield* NamedContent.read(content, {
    begin: (heads) => void found.push(["machines", JSON.stringify(heads)]),
    store: receive("store"),
    machine: ({ name }, part) => receive(name)(part)
  })
  return found
})

const all: Effect.Success<ReturnType<typeof readAll>> = [
  ["machines", JSON.stringify(machines)],
  ["store", store.toString()],
  ["orders", ""],
  ["ledger", ledger.toString()]
]

describe("the snapshot of several state machines", () => {
  for (const length of [1, 3, 64, 1004, 1e6]) {
    it.effect(`is read in pieces of ${length} bytes`, () =>
      Effect.gen(function*() {
        assert.deepStrictEqual(yield* readAll(inPieces(yield* written, length)), all)
      }))
  }

  it.effect("is read on after a machine that does not read its part to the end", () =>
    Effect.gen(function*() {
      const found = yield* readAll(Stream.make(yield* written), 1)
      assert.deepStrictEqual(found.map(([name]) => name), ["machines", "store", "orders", "ledger"])
    }))

  it.effect("is refused if its end is missing, wherever", () =>
    Effect.gen(function*() {
      const bytes = yield* written
      for (let length = 4; length < bytes.length; length += 97) {
        const exit = yield* Effect.exit(readAll(Stream.make(bytes.subarray(0, length))))
        assert.match(String(exit), /it ends too early/, `${length} bytes`)
      }
    }))

  it.effect("is refused in a later format", () =>
    Effect.gen(function*() {
      const later = Buffer.from(yield* written)
      later[3] = 3
      const exit = yield* Effect.exit(readAll(Stream.make(later)))
      assert.match(String(exit), /have format 3, and this version of Titan reads formats 1 and 2/)
    }))

  it.effect("has the format of the store if there are no machines", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* readAll(inPieces(store, 7)), [["machines", "[]"], ["store", store.toString()]])
      assert.deepStrictEqual(yield* readAll(Stream.empty), [["machines", "[]"], ["store", ""]])
    }))
})

describe("a snapshot in which a reader can jump", () => {
  const parts = ["store", "first", "second", "third"].map((text) => Buffer.alloc(60_000, text))

  /** Reads one machine to its end, and `take` pieces of the other parts. */
  const readOne = Effect.fnUntraced(function*(prefix: string, wanted: number, take: number) {
    const heads = [1, 2, 3].map((index) => ({ name: `${prefix}${index}`, level: 0, index }))
    const bytes = yield* joined(NamedContent.write(heads, parts.map((part) => inPieces(part, 1000))))
    let readBytes = 0
    const last = (count: number) =>
      Stream.tap(
        Stream.rechunk(inPieces(bytes.subarray(-count), 700), 1),
        ({ length }) => Effect.sync(() => void (readBytes += length))
      )
    const receive = (index: number, part: Stream.Stream<Uint8Array>) =>
      Effect.map(joined(index === wanted ? part : Stream.take(part, take)), (found) => {
        assert.isTrue(parts[index]?.subarray(0, index === wanted ? Infinity : 1000 * take).equals(found))
      })
    yield* NamedContent.read(SnapshotSeek.attach(last(bytes.length), last), {
      begin: () => {},
      store: (part) => receive(0, part),
      machine: ({ index }, part) => receive(index, part)
    })
    return { bytes, readBytes }
  })

  it.effect.each([0, 1, 2, 3])(
    "is read only as far as the receivers read, if one reads part %i",
    (wanted) =>
      Effect.gen(function*() {
        for (const take of [0, 1]) assert.isBelow((yield* readOne("sql.db", wanted, take)).readBytes, 70_000)
      })
  )

  it.effect("has no sizes without a database, and is then read in order", () =>
    Effect.gen(function*() {
      const { bytes, readBytes } = yield* readOne("machine", 3, 1)
      assert.strictEqual(bytes.readUInt32BE(bytes.length - 4), 0)
      assert.isAtLeast(readBytes, bytes.length)
    }))
})

describe("a snapshot with dropped machines", () => {
  it.effect("still shares the pages of its databases", () =>
    Effect.gen(function*() {
      const heads = [{ name: `${machinePrefix}shop`, level: 0, index: 7 }]
      const contents = [Stream.empty, Stream.succeed(Buffer.alloc(4096, "pages"))]
      const bytes = Buffer.from(yield* joined(NamedContent.write(heads, contents, [{ name: "promos", index: 9 }])))
      const plan = NamedContent.findPages({ bytesMin: 512, bytesMax: 65_536 })
      const pages: Array<number> = []
      for (let at = 0, next = plan.next(); next.done !== true;) {
        if (next.value.kind === "Pages") pages.push(next.value.bytes)
        next = plan.next(bytes.subarray(at, at += next.value.bytes))
      }
      assert.deepStrictEqual(pages, [4096])
    }))
})

describe("a large piece of a snapshot", () => {
  it.effect("is copied for a machine, and not for a database", () =>
    Effect.gen(function*() {
      const piece = Buffer.alloc(100_000, "pages")
      for (const [name, isCopied] of [["ledger", true], [`${machinePrefix}shop`, false]] as const) {
        const content = NamedContent.write([{ name, level: 0, index: 7 }], [Stream.empty, Stream.succeed(piece)])
        assert.strictEqual(!(yield* Stream.runCollect(content)).includes(piece), isCopied)
        assert.deepStrictEqual((yield* readAll(content)).at(-1), [name, piece.toString()])
      }
    }))
})
