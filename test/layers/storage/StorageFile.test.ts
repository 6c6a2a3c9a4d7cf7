import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { crc32 } from "node:zlib"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import * as Record from "../../../src/layers/storage/wal/Record.ts"
import * as Segment from "../../../src/layers/storage/wal/Segment.ts"
import { receive, save, sent } from "../../contracts/sentSnapshots.ts"
import {
  entriesOf,
  entryAt,
  initial,
  plain,
  reopen,
  session,
  storageContract,
  writeOf
} from "../../contracts/storage.ts"
import {
  changed,
  delaying,
  failing,
  imageOf,
  isSameImage,
  restore,
  shorteningWrites,
  temporaryDirectory,
  watchChanges
} from "../storageDirectory.ts"

const layerOf = (directory: string, options?: Partial<StorageFile.Options>) =>
  StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120, ...options })

const harness = Effect.map(
  temporaryDirectory,
  (directory) => ({ layer: layerOf(Path.join(directory, "made", "here")) })
)

storageContract("StorageFile", harness, 12)

const firstFile = "000000000000001.wal"

describe("StorageFile", () => {
  it.live("keeps all data in many small segments, and leaves no other files", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      for (let round = 0; round < 3; round++) {
        yield* session(layerOf(directory), (storage) =>
          Effect.gen(function*() {
            for (let i = round * 30 + 1; i <= round * 30 + 30; i++) {
              yield* storage.persist(writeOf([entryAt(round + 1, i, i * 7)], { term: i, votedFor: "n2" }))
            }
          }))
      }
      const names = Fs.readdirSync(directory)
      assert.isAbove(names.length, 20)
      assert.isTrue(names.every((name) => /^\d{15}\.wal$/.test(name)), names.join())
      const recovered = yield* reopen(layerOf(directory))
      const expected = Array.from({ length: 90 }, (_, i) => entryAt(Math.floor(i / 30) + 1, i + 1, (i + 1) * 7))
      assert.deepStrictEqual(plain(recovered.entries), plain(expected))
      assert.deepStrictEqual(recovered.hardState, { term: 90, votedFor: "n2" })
    }))

  it.live("creates a larger segment for a write that is larger than a segment", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const large = entryAt(1, 2, 3_000_000)
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          for (const entry of [entryAt(1, 1), large, entryAt(1, 3)]) yield* storage.persist(writeOf([entry]))
        }))
      const recovered = yield* reopen(layerOf(directory))
      assert.deepStrictEqual(plain(recovered.entries), plain([entryAt(1, 1), large, entryAt(1, 3)]))
    }))

  it.live("stores large entries as they are, also if the system writes only a part at a time", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* shorteningWrites
      const entries = [entryAt(1, 1, 100_000), entryAt(1, 2), entryAt(1, 3, 20_000), entryAt(2, 4, 20_001)]
      const write = writeOf(entries, { term: 2, votedFor: "n2" })
      yield* session(layerOf(directory), (storage) => storage.persist(write))
      const recovered = yield* reopen(layerOf(directory))
      assert.deepStrictEqual(plain(recovered.entries), plain(entries))
      assert.deepStrictEqual(recovered.hardState, write.hardState)
    }))

  it.live("acknowledges after one write and one sync, and rewrites the last record when it is opened", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const changes = yield* watchChanges
      const told = () => changes.splice(0).map(({ _tag, name }) => `${_tag} ${name}`)
      const name = Path.basename(directory)
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          const parent = `Sync ${Path.basename(Path.dirname(directory))}`
          const first = [parent, "Create 0.tmp", "Write 0.tmp", "Sync 0.tmp", "Sync 0.tmp", "Write 0.tmp", "Sync 0.tmp"]
          const named = ["Rename 0.tmp", `Sync ${name}`, `Sync ${firstFile}`, `Sync ${name}`]
          assert.deepStrictEqual(told(), [...first, ...named, `Write ${firstFile}`, `Sync ${firstFile}`])
          yield* storage.persist(writeOf(entriesOf(1, 1, 3), { term: 1, votedFor: "n1" }))
          assert.deepStrictEqual(told(), [`Write ${firstFile}`, `Sync ${firstFile}`])
          yield* storage.persist(writeOf([]))
          assert.deepStrictEqual(told(), [])
          yield* storage.persist(writeOf([entryAt(1, 4, 1000)]))
          const next = ["Create 1.tmp", "Write 1.tmp", "Sync 1.tmp", "Sync 1.tmp", "Write 1.tmp", "Sync 1.tmp"]
          const closed = [`Write ${firstFile}`, `Sync ${firstFile}`]
          const written = ["Write 000000000000003.wal", "Sync 000000000000003.wal"]
          assert.deepStrictEqual(told(), [...next, "Rename 1.tmp", `Sync ${name}`, ...closed, ...written])
        }))
      told()
      const bytes = Fs.readFileSync(Path.join(directory, "000000000000003.wal"))
      yield* session(layerOf(directory), () =>
        Effect.sync(() => {
          const [rewritten, synced, whole, named, ...others] = changes.splice(0)
          if (rewritten?._tag !== "Write") return assert.fail("nothing was written")
          const { bytes: again, position } = rewritten
          assert.isTrue(again.equals(bytes.subarray(position, position + again.length)))
          assert.deepStrictEqual([synced?._tag, whole?._tag], ["Sync", "Sync"])
          assert.deepStrictEqual(named, { _tag: "Sync", name })
          assert.deepStrictEqual(others, [])
        }))
    }))

  it.live("begins each segment with the hard state and the configuration, so that older ones can be deleted", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf([], { term: 1, votedFor: "n3" }))
          for (let i = 1; i <= 9; i++) yield* storage.persist(writeOf([entryAt(1, i, 500)]))
        }))
      const paths = Fs.readdirSync(directory).slice(1).map((name) => Path.join(directory, name))
      assert.isAbove(paths.length, 2)
      for (const path of paths) {
        const header = yield* Segment.readHeader(path)
        const found = Record.decode(yield* Segment.readAll(path, header), Segment.headerBytes, header.mark)
        const { configuration, hardState } = found._tag === "Whole" ? found.parts : assert.fail(found.problem)
        assert.deepStrictEqual(
          { configuration, hardState },
          { configuration: initial, hardState: { term: 1, votedFor: "n3" } }
        )
      }
    }))

  it.live("deletes an unused segment that a crash left", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      Fs.writeFileSync(Path.join(directory, "0.tmp"), "a crash while the first segment was made")
      yield* session(layerOf(directory), (storage) => storage.persist(writeOf(entriesOf(1, 1, 1))))
      Fs.writeFileSync(Path.join(directory, "1.tmp"), "a crash while the next segment was made")
      assert.deepStrictEqual(plain((yield* reopen(layerOf(directory))).entries), plain(entriesOf(1, 1, 1)))
      assert.deepStrictEqual(Fs.readdirSync(directory), [firstFile])
    }))

  it.live("deletes an unused segment before a log that is behind its snapshot begins a new file", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const incoming = sent({ term: 3, index: 9 }, "the state at nine")
      const layer = layerOf(directory, { segmentBytes: 16 << 10 })
      yield* session(layer, (storage) =>
        Effect.gen(function*() {
          yield* storage.persist(writeOf(entriesOf(1, 1, 2, 4000), { term: 3, votedFor: "n2" }))
          yield* receive(storage, incoming)
          yield* failing("write", "EIO")
          yield* Effect.flip(storage.persist(writeOf([], undefined, { snapshot: incoming.snapshot, keepsLog: false })))
        }))
      Fs.writeFileSync(Path.join(directory, "1.tmp"), "a crash while the next segment was made")
      // The delay is long enough to create the new next segment before the old one is deleted,
      // unless the storage waits for the deletion.
      yield* delaying("unlink", 100)
      yield* session(
        layer,
        (storage) =>
          Effect.forEach([10, 11, 12, 13, 14], (index) => storage.persist(writeOf([entryAt(3, index, 4000)])))
      )
    }))

  it.live("starts although a deleted file has reappeared, and deletes it again", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const before = yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          for (let i = 1; i <= 8; i++) {
            yield* storage.persist(writeOf([entryAt(1, i, 500)], { term: i, votedFor: "n2" }))
          }
          const image = imageOf(directory)
          yield* save(storage, { term: 1, index: 6 }, "six")
          yield* storage.compact({ prev: { term: 1, index: 6 }, configuration: initial })
          return image
        }))
      const after = imageOf(directory)
      const [first = "", second = ""] = before.keys()
      for (const back of [[first], [second], [first, second]]) {
        restore(directory, new Map([...after, ...[...before].filter(([name]) => back.includes(name))]))
        const { entries, hardState, prev } = yield* reopen(layerOf(directory))
        assert.deepStrictEqual(plain(entries), plain([entryAt(1, 7, 500), entryAt(1, 8, 500)]))
        assert.deepStrictEqual(
          { hardState, prev },
          { hardState: { term: 8, votedFor: "n2" }, prev: { term: 1, index: 6 } }
        )
        assert.deepStrictEqual([...imageOf(directory).keys()], [...after.keys()])
      }
    }))

  it.live("accepts another cluster id while it has no vote and no entry, and keeps its disk id", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const idOf = (clusterId: string) =>
        session(layerOf(directory, { clusterId }), ({ identity }) => Effect.succeed(identity))
      const first = yield* session(
        layerOf(directory),
        (storage) =>
          Effect.as(
            storage.rememberDisks({ isAdmitted: true, disks: new Map([["n2", "0".repeat(32)]]) }),
            storage.identity
          )
      )
      assert.deepStrictEqual(yield* idOf("c2"), { ...first, clusterId: "c2" })
      assert.deepStrictEqual((yield* reopen(layerOf(directory, { clusterId: "c2" }))).entries, [])
      yield* session(
        layerOf(directory, { clusterId: "c2" }),
        (storage) => storage.persist({ hardState: { term: 1, votedFor: "n1" }, install: undefined, entries: [] })
      )
      assert.deepStrictEqual(yield* idOf("c3"), { ...first, clusterId: "c2" })
    }))

  it.live("keeps its cluster id after the first vote or entry, and logs a request for another one", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* session(
        layerOf(directory),
        (storage) => storage.persist({ hardState: { term: 1, votedFor: undefined }, install: undefined, entries: [] })
      )
      const lines: Array<string> = []
      const logger = Logger.map(Logger.formatJson, (line) => void lines.push(line))
      const identity = yield* session(
        layerOf(directory, { clusterId: "c2" }),
        (storage) => Effect.succeed(storage.identity)
      ).pipe(Effect.provide(Logger.layer([logger])))
      assert.deepInclude(identity, { clusterId: "c1", nodeId: "n1" })
      assert.strictEqual(lines.length, 1)
      assert.include(lines[0], "the stored cluster id stays in use")
      assert.include(lines[0], "\"cluster\":\"c1\"")
    }))

  it.live("fails if the directory can't be created: in /proc, below a file, and at the path of a file", () =>
    Effect.gen(function*() {
      const file = Path.join(yield* temporaryDirectory, "file")
      Fs.writeFileSync(file, "")
      for (
        const [directory, advice] of [
          ["/proc/nope/deeper", "hoose another"],
          [Path.join(file, "below"), "hoose another"],
          [file, `${file} is a file; give a directory`]
        ] as const
      ) {
        const error = yield* Effect.flip(Effect.scoped(Layer.build(layerOf(directory))))
        assert.strictEqual(error.reason, "Failed")
        assert.include(error.message, advice)
      }
    }))
})

describe("StorageFile refuses, and does not change,", () => {
  const refused = Effect.fnUntraced(function*(directory: string, options?: Partial<StorageFile.Options>) {
    const image = imageOf(directory)
    const error = yield* Effect.flip(reopen(layerOf(directory, options)))
    assert.isTrue(isSameImage(imageOf(directory), image), "the refused directory was changed")
    return error
  })

  it.live("the directory of another server", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* reopen(layerOf(directory))
      const error = yield* refused(directory, { nodeId: "n2" })
      assert.strictEqual(error.reason, "Foreign")
      assert.include(error.message, "belongs to server n1 of cluster c1, not to server n2")
    }))

  for (
    const [whose, cluster] of [["another cluster", "c2"], ["another directory of the same server", "c1"]] as const
  ) {
    it.live(`a directory with a segment of ${whose} among its own`, () =>
      Effect.gen(function*() {
        const one = yield* temporaryDirectory
        const other = yield* temporaryDirectory
        const fill = (directory: string, clusterId: string) =>
          session(layerOf(directory, { clusterId }), (storage) =>
            Effect.gen(function*() {
              for (let i = 1; i <= 4; i++) yield* storage.persist(writeOf([entryAt(1, i, 600)]))
            }))
        yield* fill(one, "c1")
        yield* fill(other, cluster)
        const name = Fs.readdirSync(one).at(-1) ?? ""
        Fs.copyFileSync(Path.join(other, name), Path.join(one, name))
        assert.strictEqual((yield* refused(one)).reason, "Foreign")
      }))
  }

  it.live("an unknown format version", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* reopen(layerOf(directory))
      const later = changed(imageOf(directory), firstFile, (bytes) => {
        bytes.writeUInt32BE(1, 8)
        bytes.writeUInt32BE(crc32(bytes.subarray(16, 4096), crc32(bytes.subarray(0, 12))), 12)
      })
      restore(directory, later)
      const error = yield* refused(directory)
      assert.strictEqual(error.reason, "Unsupported")
      assert.include(error.message, "format version 1")
    }))

  it.live("a damaged log", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* reopen(layerOf(directory))
      Fs.writeFileSync(Path.join(directory, "1.tmp"), "left by a crash")
      restore(directory, changed(imageOf(directory), firstFile, (bytes) => void bytes.fill(1, 4100, 4104)))
      assert.strictEqual((yield* refused(directory)).reason, "Corrupt")
    }))

  it.live("an empty node id and a cluster id that is too long", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      assert.strictEqual((yield* refused(directory, { nodeId: "" })).reason, "Failed")
      assert.strictEqual((yield* refused(directory, { clusterId: "c".repeat(2000) })).reason, "Failed")
    }))
})

describe("StorageFile, when the disk fails", () => {
  const cases = [["write", "EIO", "Failed"], ["write", "EROFS", "Failed"]] as const

  for (const [call, code, reason] of cases) {
    it.live(`fails with ${reason} after ${code} from ${call}, and retries nothing`, () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* session(layerOf(directory), (storage) =>
          Effect.gen(function*() {
            yield* storage.persist(writeOf(entriesOf(1, 1, 1)))
            const calls = yield* Effect.scoped(Effect.gen(function*() {
              const injected = yield* failing(call, code)
              const error = yield* Effect.flip(storage.persist(writeOf(entriesOf(1, 2, 2))))
              assert.strictEqual(error.reason, reason)
              assert.include(error.message, code)
              yield* Effect.flip(storage.persist(writeOf(entriesOf(1, 2, 2))))
              return injected.calls()
            }))
            assert.strictEqual(calls, 1)
            // The disk works again, but nothing is written, because its contents are unknown.
            const image = imageOf(directory)
            for (const write of [writeOf(entriesOf(1, 2, 2)), writeOf([])]) {
              assert.strictEqual((yield* Effect.flip(storage.persist(write))).reason, reason)
            }
            assert.isTrue(isSameImage(imageOf(directory), image))
          }))
        const { entries } = yield* reopen(layerOf(directory))
        assert.deepStrictEqual(plain(entries.slice(0, 1)), plain(entriesOf(1, 1, 1)))
      }))
  }
})
