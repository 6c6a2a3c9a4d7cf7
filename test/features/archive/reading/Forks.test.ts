import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { command, type Entry } from "../../../../src/domain/Entry.ts"
import type { Archive } from "../../../../src/features/archive/Archive.ts"
import * as LogObject from "../../../../src/features/archive/formats/LogObject.ts"
import * as ObjectNames from "../../../../src/features/archive/formats/ObjectNames.ts"
import * as Proof from "../../../../src/features/archive/formats/Proof.ts"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveReader from "../../../../src/features/archive/reading/ArchiveReader.ts"
import * as Forks from "../../../../src/features/archive/reading/Forks.ts"
import * as Housekeeping from "../../../../src/features/archive/uploading/Housekeeping.ts"
import { Draws } from "../../../../src/testing/Draws.ts"
import { snapshotAt } from "../archivedObjects.ts"

/** Writes a cluster whose entries are the letters of `text`, with a chain from index `root`. */
const writer = (archive: Archive["Service"], text: string, root = 1) => {
  const entries = Array.from(
    text,
    (letter, i): Entry => ({ index: i + 1, term: 1, payload: command(Buffer.from(letter)) })
  )
  const hashAt = (index: number) => Proof.sum([entries], root - 1, index)
  const chain = hashAt(root)
  return {
    base: (index: number) => {
      const proof = { chain, before: hashAt(index), after: hashAt(index) }
      const bytes = snapshotAt(index, Buffer.from(text.slice(0, index)))
      return archive.put(ObjectNames.ofBase("", { index, timeMs: index, proof }), bytes.length, Stream.succeed(bytes))
    },
    log: (first: number, last: number) =>
      LogObject.put(archive, "", {
        start: { chain, hash: hashAt(first - 1) },
        batches: [entries.slice(first - 1, last)],
        marks: [{ index: last, timeMs: last }]
      })
  }
}

const restore = Effect.fnUntraced(function*(archive: Archive["Service"], moment: ArchiveReader.Moment = {}) {
  const { content, log } = yield* ArchiveReader.open(archive, moment)
  const commands = (yield* Stream.runCollect(log.entries)).flat().flatMap(({ payload }) =>
    "bytes" in payload ? [payload.bytes] : []
  )
  return Buffer.concat([...yield* Stream.runCollect(content), ...commands]).toString()
})

/** Restores each location that the refusal names. */
const restoreSides = Effect.fnUntraced(function*(archive: Archive["Service"]) {
  const { message } = yield* Effect.flip(restore(archive))
  const ids = (message.match(/memory@\w+/g) ?? []).map((location) => Forks.parse(location).side ?? "")
  return (yield* Effect.forEach(ids, (id) => Effect.flatMap(Forks.side(archive, id), (side) => restore(side))))
    .toSorted()
})

describe("a history that a cluster shares with its copy", () => {
  it.effect("restores each side, wherever logs are cut, overlap or have bases", () =>
    Effect.gen(function*() {
      for (let seed = 1; seed <= 200; seed++) {
        const draws = new Draws(seed)
        const archive = ArchiveMemory.make()
        // The sides differ only in the order of two entries.
        const texts = ["ab", "ba", "zz"].map((pair) => `common${pair}${"x".repeat(draws.below(8))}`)
        for (const text of texts) {
          const { base, log } = writer(archive, text)
          yield* Effect.all([base(1), log(2, 3), base(1 + draws.below(text.length))])
          for (let last = 3; last < text.length;) {
            const first = last + 1 - draws.below(2)
            last = Math.min(text.length, last + 1 + draws.below(5))
            yield* log(first, last)
          }
        }
        assert.deepStrictEqual(yield* restoreSides(archive), texts, `seed ${seed}`)
        assert.strictEqual(yield* restore(archive, { index: 2 }), "co")
      }
    }))

  it.effect.each(["commonb", "commonbbbb"])(
    "restores %s after the other side has merged the common logs",
    (text) =>
      Effect.gen(function*() {
        const archive = ArchiveMemory.make()
        const { base, log } = writer(archive, "commonaa")
        yield* Effect.all([base(1), log(2, 8), writer(archive, text).log(7, text.length)])
        assert.deepStrictEqual(yield* restoreSides(archive), ["commonaa", text])
      })
  )

  it.effect.each([1, 7])(
    "never continues the base of one side with a log of the other: chain from %i",
    (root) =>
      Effect.gen(function*() {
        const archive = ArchiveMemory.make()
        const { base, log } = writer(archive, "commonaa")
        yield* Effect.all([base(1), log(2, 8), writer(archive, "commonb", root).base(7)])
        assert.deepStrictEqual(yield* restoreSides(archive), ["commonaa", "commonb"])
      })
  )

  it.effect("has the logs of one side merged, but never those of two", () =>
    Effect.gen(function*() {
      const archive = ArchiveMemory.make()
      const { log } = writer(archive, "commonaa")
      const merge = (...run: ReadonlyArray<ObjectNames.LogPart>) => Housekeeping.merge(archive, "", run, run, () => {})
      const first = yield* log(2, 7)
      assert.deepStrictEqual((yield* merge(first, yield* log(6, 8))).proof, (yield* log(2, 8)).proof)
      const other = yield* writer(archive, "commonba").log(8, 8)
      assert.include((yield* Effect.flip(merge(first, other))).message, "contradict each other")
    }))

  it.effect("stops a replay that meets the other side only after its plan", () =>
    Effect.gen(function*() {
      const archive = ArchiveMemory.make()
      const { base, log } = writer(archive, "commonaa")
      const [, , last] = yield* Effect.all([base(1), log(2, 7), log(8, 8)])
      const { log: { entries } } = yield* ArchiveReader.open(archive, {})
      yield* Effect.andThen(archive.remove(last.name), writer(archive, "commonba").log(8, 8))
      assert.include((yield* Effect.flip(Stream.runDrain(entries))).message, "Use --at-revision 7")
    }))

  it.effect("has no fork where two chains have the same entries", () =>
    Effect.gen(function*() {
      const archive = ArchiveMemory.make()
      const first = writer(archive, "together")
      const second = writer(archive, "together", 4)
      yield* Effect.all([first.base(1), first.log(2, 6), second.base(4), second.log(5, 8)])
      assert.strictEqual(yield* restore(archive), "together")
      assert.include((yield* Effect.flip(Forks.side(archive, "0".repeat(12)))).message, "has no side")
    }))
})
