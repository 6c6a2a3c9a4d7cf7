/**
 * Tests the formats of permanent files with the directories in `test/fixtures`. It fails if the
 * program can't read the files of an earlier version.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import Fs from "node:fs"
import * as Path from "node:path"
import { crc32 } from "node:zlib"
import * as Configuration from "../../../src/domain/Configuration.ts"
import { type Entry, noop } from "../../../src/domain/Entry.ts"
import { lostIndicesMax } from "../../../src/domain/Numbering.ts"
import { summarize, type Summary } from "../../../src/layers/kv/store/Summary.ts"
import * as BackupFile from "../../../src/layers/storage/backups/BackupFile.ts"
import * as LostQuorum from "../../../src/layers/storage/backups/LostQuorum.ts"
import * as Restore from "../../../src/layers/storage/backups/Restore.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { Storage } from "../../../src/services/Storage.ts"
import { plain, writeOf } from "../../contracts/storage.ts"
import * as Golden from "../../fixtures/directory.ts"
import * as StateFixture from "../../fixtures/machine.ts"
import * as Backups from "../backups.ts"
import { changed, imageOf, quietly, restore, temporaryDirectory } from "../storageDirectory.ts"

const fixtures = Path.join(import.meta.dirname, "../../fixtures")

const directories: ReadonlyArray<readonly [name: string, written: string]> = [
  ["server-1", "files of the log of version 2"],
  ["server-2", "files of the log of version 3"],
  ["server-4", "a log that has raised the feature level"]
]

const opened = <A, E>(directory: string, use: (storage: Storage["Service"]) => Effect.Effect<A, E>) =>
  Effect.flatMap(Storage, use).pipe(
    Effect.provide(StorageFile.layer({ ...Golden.identity, directory, segmentBytes: Golden.segmentBytes }), {
      local: true
    }),
    quietly
  )

const recovered = (directory: string) =>
  opened(directory, (storage) =>
    Effect.scoped(Effect.gen(function*() {
      const found = yield* storage.recover(Configuration.unknown)
      const reader = yield* storage.openSnapshot
      const summary = reader === undefined ? undefined : yield* summarize(reader.content)
      return { ...found, summary, disks: storage.knownDisks.disks }
    })))

/** Writes a version number that does not exist yet into a head, and corrects the CRC. */
const later = (bytes: Buffer, end: number): void => {
  bytes.writeUInt32BE(99, 8)
  bytes.writeUInt32BE(crc32(bytes.subarray(16, end), crc32(bytes.subarray(0, 12))), 12)
}

describe("a server's directory from an earlier version of Titan", () => {
  for (const [name, written] of directories) {
    it.live(`can be read and written to, with ${written}`, () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        restore(directory, imageOf(Path.join(fixtures, name)))
        const found = yield* recovered(directory)
        const { entries, level } = name === "server-4" ? Golden.raised : Golden.unraised
        assert.deepStrictEqual(found.entries, entries.slice(Golden.prev.index))
        assert.deepStrictEqual(found.snapshot.last, Golden.last)
        assert.deepStrictEqual(found.snapshot.level, level)
        assert.deepInclude(found, {
          hardState: Golden.hardState,
          prev: Golden.prev,
          configuration: Golden.configuration,
          disks: Golden.disks,
          damage: undefined,
          summary: { keys: 1, revision: 2, sessions: 1 }
        })
        const next = { term: 7, index: entries.length + 1, payload: { _tag: "Noop" as const } }
        yield* opened(
          directory,
          (storage) => Effect.andThen(storage.recover(Configuration.unknown), storage.persist(writeOf([next])))
        )
        assert.deepStrictEqual((yield* recovered(directory)).entries.at(-1), next)
      }))
  }
})

describe("a log that has raised the feature level", () => {
  const { level } = Golden.raised

  /** Returns the format versions of the log's files. */
  const versionsIn = (directory: string) =>
    [...imageOf(directory)].filter(([name]) => name.endsWith(".wal")).map(([, bytes]) => bytes.readUInt32BE(8))

  it.live("changes the format of its file just before the entry, and of all later files", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(fixtures, "server-2")))
      const writing = (entries: ReadonlyArray<Entry>) =>
        opened(
          directory,
          (storage) => Effect.andThen(storage.recover(Configuration.unknown), storage.persist(writeOf(entries)))
        )
      yield* writing([{ term: 7, index: 7, payload: { _tag: "Noop" } }])
      assert.deepStrictEqual(versionsIn(directory), [3, 3])
      yield* writing([{ term: 7, index: 8, payload: { _tag: "Level", level: 1 } }])
      assert.deepStrictEqual(versionsIn(directory), [3, 4])
      const large = { _tag: "Command", bytes: new Uint8Array(900) } as const
      yield* writing([{ term: 7, index: 9, payload: large }])
      yield* writing([{ term: 7, index: 10, payload: large }])
      assert.deepStrictEqual(versionsIn(directory).slice(0, 3), [3, 4, 4])
      assert.deepStrictEqual(
        (yield* recovered(directory)).entries.map(({ index }) => index),
        [3, 4, 5, 6, 7, 8, 9, 10]
      )
    }))

  it.live("keeps the level when it is recovered, and when it is restored from a backup", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const directory = Path.join(root, "n1")
      const other = Path.join(root, "other")
      Fs.mkdirSync(directory)
      restore(directory, imageOf(Path.join(fixtures, "server-4")))
      const urls = new Map([["n1", "http://127.0.0.1:7101"]])
      yield* Effect.scoped(
        Effect.flatMap(
          BackupFile.open(Path.join(fixtures, "server-4/000000000000004-4.snapshot")),
          (backup) =>
            Restore.restore(backup, {
              directory: other,
              nodeId: "n1",
              urls,
              skippedIndices: 1000,
              restoredAtMs: 0,
              segmentBytes: Golden.segmentBytes
            })
        )
      )
      yield* Effect.scoped(Effect.flatMap(LostQuorum.examine(directory), (found) =>
        found._tag === "Member"
          ? LostQuorum.recover(found, { segmentBytes: Golden.segmentBytes })
          : Effect.die(new Error(found._tag))))
      for (const one of [directory, other]) {
        const { entries, snapshot } = yield* recovered(one)
        assert.deepStrictEqual(snapshot.level, level, one)
        assert.strictEqual(versionsIn(one).at(-1), one === directory ? 5 : 4, one)
        assert.deepStrictEqual(entries.at(-1)?.payload, one === directory ? { _tag: "Level", level: 2 } : undefined)
      }
    }))
})

describe("a directory that titan recover wrote for a log without a snapshot", () => {
  it.live("has its old entries, and notes where the log continues", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(fixtures, "server-5")))
      const found = yield* recovered(directory)
      assert.isAbove(found.movesTo ?? 0, lostIndicesMax)
      assert.isUndefined(found.summary)
      const expected = Array.from(
        Golden.unraised.entries,
        (entry) => entry.payload._tag === "Configuration" ? { ...entry, payload: noop } : entry
      )
      assert.deepStrictEqual(plain(found.entries), plain(expected))
    }))

  it.live("by an earlier version, begins with the initial state, after all indices that the lost servers may have used", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(fixtures, "server-3")))
      const found = yield* recovered(directory)
      const { index } = found.snapshot.last
      assert.isAbove(index, lostIndicesMax)
      assert.deepStrictEqual(found.summary, { keys: 0, revision: 0, sessions: 0 })
      assert.deepStrictEqual(found.prev, found.snapshot.last)
      assert.deepStrictEqual(
        found.entries.map((entry) => [entry.index - index, entry.payload._tag]),
        [[1, "Noop"], [2, "Command"], [3, "OpenSession"], [4, "SessionCommand"], [5, "Noop"], [6, "Command"]]
      )
      const [, , opened, sequenced] = found.entries
      assert.isTrue(
        sequenced?.payload._tag === "SessionCommand" && sequenced.payload.sequenced.session === opened?.index
      )
    }))
})

describe("a file from a later version of Titan", () => {
  const files: ReadonlyArray<readonly [what: string, name: RegExp, headEnd: (bytes: Buffer) => number]> = [
    ["of the log", /\.wal$/, () => 4096 - 512],
    ["that is a snapshot", /\.snapshot$/, (bytes) => 20 + bytes.readUInt32BE(16)],
    ["about disks", /^disks$/, (bytes) => bytes.length]
  ]
  for (const [what, pattern, headEnd] of files) {
    it.live(`${what} is refused with its name, its version and advice, and nothing is changed`, () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const image = imageOf(Path.join(fixtures, "server-2"))
        const name = [...image.keys()].findLast((one) => pattern.test(one)) ?? assert.fail(`no file ${what}`)
        const newer = changed(image, name, (bytes) => later(bytes, headEnd(bytes)))
        restore(directory, newer)
        const { message, reason } = yield* Effect.flip(recovered(directory))
        assert.strictEqual(reason, "Unsupported")
        const version = newer.get(name)?.readUInt32BE(8)
        assert.include(message, `${Path.join(directory, name)} has format version ${version}`)
        assert.match(message, /Nothing was changed\. Start this server with (?:a|the) program/)
        assert.deepStrictEqual(imageOf(directory), newer)
      }))
  }

  it.live("is refused as a backup if its frame, its sessions or its keys have a later version", () =>
    Effect.gen(function*() {
      const path = Path.join(yield* temporaryDirectory, "titan.snapshot")
      const bytes = yield* Backups.bytesOf(Backups.some)
      const headEnd = 20 + bytes.readUInt32BE(16)
      const refused = (change: (copy: Buffer) => void) =>
        Effect.scoped(Effect.gen(function*() {
          const copy = Buffer.from(bytes)
          change(copy)
          copy.writeUInt32BE(crc32(copy.subarray(0, -4)), copy.length - 4)
          Fs.writeFileSync(path, copy)
          const found = yield* Effect.flatMap(BackupFile.open(path), ({ content }) => summarize(content)).pipe(
            Effect.catch(({ message }): Effect.Effect<Summary | { readonly problem: string }> =>
              Effect.succeed({ problem: message })
            )
          )
          return "problem" in found ? found.problem : assert.fail("it was read")
        }))
      assert.match(
        yield* refused((copy) => later(copy, headEnd)),
        /is a backup of format version 99; .* Use the version of Titan/
      )
      assert.include(
        yield* refused((copy) => void copy.writeUInt8(9, headEnd)),
        "sessions have format 9, and this version of Titan reads formats 1 to 5"
      )
      const keysAt = bytes.indexOf("tkv", headEnd)
      assert.include(
        yield* refused((copy) => void copy.writeUInt8(9, keysAt + 3)),
        "it has format 9, and this version of Titan reads formats 1 to 5"
      )
    }))
})

describe("the log of a state machine from an earlier version of Titan", () => {
  const Required = Schema.Struct({ add: Schema.Int, by: Schema.String })
  const total = StateFixture.added.reduce((sum, add) => sum + add, 100)

  /** Starts a server on a copy of a directory, and reads the total. */
  const totalIn = <C extends { readonly add: number }>(
    directory: string,
    machine: ReturnType<typeof StateFixture.counter<C>>
  ) => quietly(Effect.result(StateFixture.running(directory, machine, (client) => machine.on(client).read())))

  for (const [name, written] of [["machine-0", "without notes on its schemas"], ["machine-1", "with such notes"]]) {
    it.live(`${written} is applied by the same program, and refused by one that can't read it`, () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const image = imageOf(Path.join(fixtures, name ?? ""))
        restore(directory, image)
        const refused = yield* totalIn(directory, StateFixture.counter(Required))
        assert.match(String(refused), /the command of entry \d+ cannot be read: .*Nothing was changed/)
        assert.deepStrictEqual(imageOf(directory).get("machine"), image.get("machine"))
        assert.deepStrictEqual(
          yield* totalIn(directory, StateFixture.counter(StateFixture.original)),
          Result.succeed(total)
        )
        // From now on, the directory stores its initial state.
        const other = StateFixture.counter(StateFixture.original, 5000)
        assert.deepStrictEqual(yield* totalIn(directory, other), Result.succeed(total))
      }))
  }
})
