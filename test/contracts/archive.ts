/** The behavior that every layer of `Archive` has. */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { randomBytes } from "node:crypto"
import type { Archive, ArchiveError } from "../../src/features/archive/Archive.ts"

type Service = Archive["Service"]

export const put = (
  archive: Service,
  name: string,
  content: string | Uint8Array
): Effect.Effect<void, ArchiveError> => {
  const bytes = typeof content === "string" ? Buffer.from(content) : content
  return archive.put(name, bytes.length, Stream.succeed(bytes))
}

export const bytesOf = (archive: Service, name: string): Effect.Effect<Buffer, ArchiveError> =>
  Effect.map(Stream.runCollect(archive.get(name)), (pieces) => Buffer.concat(pieces))

export const textOf = (archive: Service, name: string): Effect.Effect<string, ArchiveError> =>
  Effect.map(bytesOf(archive, name), String)

export const namesIn = (archive: Service, folder: string, after?: string): Effect.Effect<Array<string>, ArchiveError> =>
  Stream.runCollect(Stream.map(archive.list(folder, after), ({ name }) => name))

/** Has two parts in S3, and no round size. */
export const large: Buffer = Buffer.alloc((8 << 20) + 12_345, randomBytes(100_003))

const small = Buffer.from("some bytes")

type Test = (archive: Service) => Effect.Effect<void, unknown>

const reading: Readonly<Record<string, Test>> = {
  "is empty at first": Effect.fnUntraced(function*(archive) {
    assert.deepStrictEqual([yield* archive.folders, yield* namesIn(archive, "a/log")], [[], []])
    const { message, reason } = yield* Effect.flip(textOf(archive, "a/log/1"))
    assert.deepStrictEqual([reason, message], ["Missing", `${archive.location}/a/log/1 does not exist`])
    yield* archive.remove("a/log/1")
  }),
  "returns, replaces and removes an object": Effect.fnUntraced(function*(archive) {
    for (const text of ["first", "", "<Error><Code>InternalError</Code></Error>"]) {
      yield* put(archive, "a/1", text)
      assert.strictEqual(yield* textOf(archive, "a/1"), text)
      assert.deepStrictEqual(yield* Stream.runCollect(archive.list("a")), [{ name: "a/1", sizeBytes: text.length }])
    }
    yield* archive.remove("a/1")
    assert.strictEqual((yield* Effect.flip(textOf(archive, "a/1"))).reason, "Missing")
    assert.deepStrictEqual(yield* namesIn(archive, "a"), [])
  }),
  "returns a large object that arrived in uneven pieces": Effect.fnUntraced(function*(archive) {
    const ends = [0, 1, 1, 70_000, (8 << 20) + 1, large.length]
    const pieces = ends.slice(1).map((end, i) => large.subarray(ends[i], end))
    yield* archive.put("a/large", large.length, Stream.fromIterable(pieces))
    assert.isTrue(large.equals(yield* bytesOf(archive, "a/large")))
  }),
  "lists one folder in order, from any text on": Effect.fnUntraced(function*(archive) {
    const names = ["a/log/1-1", "a/log/1.1", "a/log/10", "a/log/2", "a/log/B", "a/log/_", "a/log/a"]
    const others = ["a/log/deeper/1", "a/logs/1", "a/1", "a.b/log/1", "B/1", "top"]
    yield* Effect.forEach([...others, ...names.toReversed()], (name) => put(archive, name, name))
    for (const after of [undefined, "a", "a/log/", "a/log/1", "a/log/10", "a/log/C", "a/log/a", "b"]) {
      assert.deepStrictEqual(
        yield* namesIn(archive, "a/log", after),
        names.filter((name) => name > (after ?? "")),
        after
      )
    }
    assert.deepStrictEqual(yield* archive.folders, ["B", "a", "a.b"])
  })
}

const writing: Readonly<Record<string, Test>> = {
  "stores nothing if the bytes fail after the last one": Effect.fnUntraced(function*(archive) {
    yield* put(archive, "a/old", "old")
    for (const [name, bytes] of [["a/old", small], ["a/new", large]] as const) {
      const failing = Stream.concat(Stream.succeed(bytes), Stream.fail("changed"))
      assert.strictEqual(yield* Effect.flip(archive.put(name, bytes.length, failing)), "changed")
    }
    assert.deepStrictEqual([yield* namesIn(archive, "a"), yield* textOf(archive, "a/old")], [["a/old"], "old"])
  }),
  "stores nothing if the size is wrong": Effect.fnUntraced(function*(archive) {
    for (const [sizeBytes, word] of [[0, "more"], [9, "more"], [11, "fewer"]] as const) {
      const { message } = yield* Effect.flip(archive.put("a/1", sizeBytes, Stream.succeed(small)))
      assert.include(message, `${word} than the announced ${sizeBytes} bytes`)
    }
    assert.deepStrictEqual(yield* namesIn(archive, "a"), [])
  }),
  "shows nothing of an object that is being written, or was interrupted": Effect.fnUntraced(function*(archive) {
    const waits = yield* Deferred.make<void>()
    const pause = Stream.fromEffect(Effect.andThen(Deferred.succeed(waits, undefined), Effect.never))
    const putting = yield* Effect.forkChild(
      archive.put("a/1", large.length + 1, Stream.concat(Stream.succeed(large), pause))
    )
    yield* Deferred.await(waits)
    assert.deepStrictEqual(yield* namesIn(archive, "a"), [])
    yield* Fiber.interrupt(putting)
    assert.strictEqual((yield* Effect.flip(textOf(archive, "a/1"))).reason, "Missing")
  }),
  "keeps one whole object if several writers use one name": Effect.fnUntraced(function*(archive) {
    const texts = ["a", "b", "c"].map((letter, i) => letter.repeat(1000 + i))
    yield* Effect.forEach(texts, (text) => put(archive, "a/1", text), { concurrency: "unbounded" })
    assert.include(texts, yield* textOf(archive, "a/1"))
  }),
  "refuses a name that could lead elsewhere": Effect.fnUntraced(function*(archive) {
    for (const name of ["", "../a", "a/./b", "/a", "a//b", "a b"]) {
      assert.include((yield* Effect.flip(put(archive, name, "x"))).message, "is not a name in an archive")
    }
    assert.deepStrictEqual(yield* archive.folders, [])
  })
}

/** Declares the tests. `make` returns an empty archive. */
export const archiveContract = (make: Effect.Effect<Service, unknown, Scope.Scope>): void => {
  for (const [title, test] of Object.entries({ ...reading, ...writing })) {
    it.live(title, () => Effect.flatMap(make, test))
  }
}
