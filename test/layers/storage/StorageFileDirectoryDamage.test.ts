/**
 * Flips bits in every file of a small directory, and deletes, empties and truncates every file.
 * Recovery must either find every acknowledged entry, the term and the vote, or name the damaged
 * file and change nothing.
 *
 * `npm run damage` (DAMAGE=all) flips every bit of every byte. The default is one bit in every
 * fifth byte of a segment, and in every byte of other files.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Path from "node:path"
import * as DisksFile from "../../../src/layers/storage/DisksFile.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { noKnownDisks } from "../../../src/services/Storage.ts"
import { idOf, save } from "../../contracts/sentSnapshots.ts"
import { entriesOf, initial, plain, session, writeOf } from "../../contracts/storage.ts"
import {
  changed,
  type Image,
  imageOf,
  isSameImage,
  memoryDirectory,
  quietly,
  recoverOnly,
  restore
} from "../storageDirectory.ts"

const isAll = process.env["DAMAGE"] === "all"
const bits = isAll ? 8 : 1
const limitMs = isAll ? 7_200_000 : 600_000
const layerOf = (directory: string) =>
  StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 })

const hardState = { term: 4, votedFor: "n3" }
const known = { isAdmitted: true, disks: new Map([["n2", "0".repeat(32)], ["n3", "f".repeat(32)]]) }

/**
 * Creates a directory with three segments, a snapshot at 4 that the log needs, and `disks`. Returns
 * its image while the server runs, and after it was stopped.
 */
const directoryOf = Effect.gen(function*() {
  const directory = yield* memoryDirectory
  const running = yield* session(layerOf(directory), (storage) =>
    Effect.gen(function*() {
      for (let i = 1; i <= 8; i++) yield* storage.persist(writeOf(entriesOf(1, i, i, 200), { term: 1, votedFor: "n2" }))
      yield* save(storage, idOf(1, 4), "the state at four")
      yield* storage.compact({ prev: idOf(1, 3), configuration: initial })
      yield* storage.rememberDisks(known)
      yield* storage.persist(writeOf([], hardState))
      yield* storage.persist(writeOf(entriesOf(4, 9, 9, 300)))
      return { image: imageOf(directory), identity: storage.identity }
    }))
  return { directory, ...running, stopped: imageOf(directory) }
})

type Outcome = "whole" | "state lost" | "refused" | "cut"

interface Given {
  readonly directory: string
  readonly identity: Parameters<typeof DisksFile.read>[1]
}

/** Recovers `image`, in which only the file `name` is damaged, and checks the result. */
const judge = Effect.fnUntraced(function*({ directory, identity }: Given, image: Image, name: string, what: string) {
  restore(directory, image)
  const started = yield* Effect.exit(Effect.gen(function*() {
    const disks = yield* DisksFile.read(directory, identity)
    return { disks, ...yield* recoverOnly(directory) }
  }))
  if (Exit.isFailure(started)) {
    const error = started.cause.reasons[0]
    if (error?._tag !== "Fail") return assert.fail(`${what}: ${String(started.cause)}`)
    const { message, path, reason } = error.error
    assert.include(["Corrupt", "Foreign", "Unsupported"], reason, what)
    // For a missing file, the error names the file before or after it.
    assert.isTrue(path.startsWith(directory) && message.includes(path), `${what}: ${message}`)
    assert.match(message, /Nothing was changed\. ./, what)
    assert.isTrue(isSameImage(imageOf(directory), image), `${what}: a refused directory was changed`)
    return "refused"
  }
  const { damage, disks, entries, hardState: found, prev } = started.value
  const isCut = entries.at(-1)?.index === 8
  assert.deepStrictEqual(prev, idOf(1, 3), what)
  assert.deepStrictEqual(found, hardState, what)
  assert.deepStrictEqual(
    plain(entries),
    plain([...entriesOf(1, 4, 8, 200), ...isCut ? [] : entriesOf(4, 9, 9, 300)]),
    what
  )
  assert.deepStrictEqual(disks, image.has("disks") ? known : noKnownDisks, what)
  if (isCut) return "cut"
  if (damage === undefined) return "whole"
  assert.match(damage, /where the log begins, is lost here: /, what)
  if (image.has(name)) assert.include(damage, Path.join(directory, name), what)
  return "state lost"
})

const flips = function*(image: Image, name: string): Generator<readonly [string, Image]> {
  const length = image.get(name)?.length ?? 0
  const step = name.endsWith(".wal") && !isAll ? 5 : 1
  for (let at = 0; at < length; at += step) {
    for (let bit = 0; bit < bits; bit++) {
      const mask = 1 << (bits === 1 ? at % 8 : bit)
      yield [
        `${name}, byte ${at} ^ ${mask}`,
        changed(image, name, (bytes) => void bytes.writeUInt8(bytes.readUInt8(at) ^ mask, at))
      ]
    }
  }
}

const cuts = function*(image: Image, name: string): Generator<readonly [string, Image]> {
  const length = image.get(name)?.length ?? 0
  yield [`${name} removed`, new Map([...image].filter(([other]) => other !== name))]
  // A segment of any wrong size is refused, so a sample of lengths within its header and its
  // records is enough.
  const step = name.endsWith(".wal") ? 37 : 1
  for (let size = 0; size < length; size += step) {
    yield [`${name} cut to ${size}`, changed(image, name, (bytes) => bytes.subarray(0, size))]
  }
}

/** Counts the outcomes of each damage, by file. */
const tally = Effect.fnUntraced(function*(given: Given, image: Image, damages: typeof flips) {
  const found = new Map<string, Map<Outcome, number>>()
  for (const name of image.keys()) {
    const counts = new Map<Outcome, number>()
    for (const [what, damaged] of damages(image, name)) {
      const outcome: Outcome = yield* judge(given, damaged, name, what)
      counts.set(outcome, (counts.get(outcome) ?? 0) + 1)
    }
    found.set(name, counts)
  }
  const outcomes = (suffix: string) =>
    [...found].filter(([name]) => name.endsWith(suffix)).map(([, counts]) => [...counts.keys()].toSorted().join())
  return { outcomes, found }
})

const report = (what: string, { found }: { readonly found: ReadonlyMap<string, ReadonlyMap<string, number>> }) =>
  Effect.sync(() => {
    const lines = [...found].map(([name, counts]) =>
      `${name}: ${[...counts].map(([kind, n]) => `${n} ${kind}`).join(", ")}`
    )
    process.stdout.write(`${what}\n  ${lines.join("\n  ")}\n`)
  })

describe("a directory with one wrong bit", () => {
  for (const kind of ["image", "stopped"] as const) {
    const server = kind === "image" ? "a server that was killed" : "a server that was stopped"
    it.live(`never loses acknowledged data of ${server} silently`, () =>
      Effect.gen(function*() {
        const made = yield* directoryOf
        const tallied = yield* tally(made, made[kind], flips)
        yield* report(`one bit of ${server}`, tallied)
        const { outcomes } = tallied
        assert.deepStrictEqual(outcomes("snapshot"), ["state lost"])
        assert.deepStrictEqual(outcomes("disks"), ["refused"])
        // In the unused part of a segment, a wrong bit does not matter, except where the next
        // record may begin.
        assert.deepStrictEqual(outcomes(".wal"), ["refused", "refused", "refused,whole"])
      }).pipe(quietly), { tags: kind === "image" ? "slow" : "long/faults", timeout: limitMs })
  }
})

describe("a directory with one file deleted, emptied or truncated", () => {
  it.live("has every acknowledged entry and vote, or names the missing file", () =>
    Effect.gen(function*() {
      const made = yield* directoryOf
      const tallied = yield* tally(made, made.image, cuts)
      yield* report("one file removed or cut", tallied)
      const { outcomes } = tallied
      assert.deepStrictEqual(outcomes("snapshot"), ["state lost"])
      // Without `disks`, the server learns the disks of the others again.
      assert.deepStrictEqual(outcomes("disks"), ["refused,whole"])
      assert.deepStrictEqual(outcomes(".wal"), ["refused", "refused", "refused"])
    }).pipe(quietly), limitMs)
})
