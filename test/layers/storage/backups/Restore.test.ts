/**
 * Tests backup files, and the directories that are restored from them.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import Fs from "node:fs"
import * as Path from "node:path"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import { termAt } from "../../../../src/domain/Numbering.ts"
import { summarize } from "../../../../src/layers/kv/store/Summary.ts"
import * as BackupFile from "../../../../src/layers/storage/backups/BackupFile.ts"
import * as Restore from "../../../../src/layers/storage/backups/Restore.ts"
import * as StorageFile from "../../../../src/layers/storage/StorageFile.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import * as Backups from "../../backups.ts"
import { quietly, temporaryDirectory } from "../../storageDirectory.ts"

const segmentBytes = 5120
const urls = new Map(["n1", "n2", "n3"].map((id, i) => [id, `http://127.0.0.1:${7101 + i}`]))

const saved = Effect.fnUntraced(function*(root: string, of: Backups.Saved = Backups.some) {
  const path = Path.join(root, `${of.clusterId}-${of.last.index}.snapshot`)
  Fs.writeFileSync(path, yield* Backups.bytesOf(of))
  return path
})

const restore = (path: string, directory: string, given: Partial<Restore.Options> = {}) =>
  Effect.scoped(
    Effect.flatMap(
      BackupFile.open(path),
      (backup) =>
        Restore.restore(backup, {
          directory,
          nodeId: "n1",
          urls,
          skippedIndices: 1000,
          restoredAtMs: 0,
          segmentBytes,
          ...given
        })
    )
  )

/** Returns the state that a server finds when it starts in `directory`. */
const started = (directory: string, nodeId = "n1") =>
  Effect.gen(function*() {
    const storage = yield* Storage
    const recovered = yield* storage.recover(Configuration.unknown)
    const reader = yield* storage.openSnapshot
    const summary = reader === undefined ? undefined : yield* summarize(reader.content)
    return { ...recovered, clusterId: storage.identity.clusterId, summary }
  }).pipe(
    Effect.scoped,
    Effect.provide(StorageFile.layer({ directory, clusterId: "none", nodeId, segmentBytes }), { local: true }),
    quietly
  )

describe("a backup", () => {
  it.live(
    "is refused with the offset if it is damaged, truncated or not a backup, and creates no directory",
    () =>
      Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const path = yield* saved(root)
        const whole = Fs.readFileSync(path)
        const directory = Path.join(root, "n1")
        const refusal = Effect.fnUntraced(function*(bytes: Buffer) {
          Fs.writeFileSync(path, bytes)
          const { message, reason } = yield* Effect.flip(restore(path, directory))
          assert.strictEqual(reason, "Corrupt")
          assert.isFalse(Fs.existsSync(directory))
          return message
        })
        for (let at = 0; at < whole.length; at += 3) {
          const bytes = Buffer.from(whole)
          bytes[at] = (bytes[at] ?? 0) ^ 4
          assert.match(yield* refusal(bytes), /is damaged at byte \d+/, `byte ${at}`)
        }
        for (const length of [0, 10, whole.length - 100, whole.length - 1]) {
          assert.include(yield* refusal(whole.subarray(0, length)), "is damaged at byte", `${length} bytes`)
        }
        assert.include(yield* refusal(Buffer.from("key,value\n".repeat(20))), "at byte 0, or not a backup")
      }),
    { tags: "slow" }
  )

  it.live("replaces an existing one only when it is complete", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const path = yield* saved(root)
      const before = Fs.readFileSync(path)
      const next = yield* Backups.bytesOf({ ...Backups.some, keys: ["d"] })
      const write = (bytes: Stream.Stream<Uint8Array, string>) => BackupFile.write(path, next.length, bytes)
      const half = next.subarray(0, next.length / 2)
      yield* Effect.flip(write(Stream.make(half)))
      yield* Effect.flip(write(Stream.concat(Stream.make(half), Stream.fail("the connection broke"))))
      assert.deepStrictEqual(Fs.readFileSync(path), before)
      assert.deepStrictEqual(Fs.readdirSync(root), [Path.basename(path)])
      Fs.writeFileSync(`${path}.partial`, "left by a crash", { mode: 0o644 })
      yield* write(Stream.make(half, next.subarray(half.length)))
      assert.deepStrictEqual(Fs.readFileSync(path), next)
      assert.strictEqual(Fs.statSync(path).mode & 0o777, 0o600)
      assert.deepStrictEqual(Fs.readdirSync(root), [Path.basename(path)])
    }))
})

describe("restored servers", () => {
  it.live(
    "belong to one cluster and agree on the beginning of its log only if they come from the same backup",
    () =>
      Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const path = yield* saved(root)
        for (const nodeId of urls.keys()) yield* restore(path, Path.join(root, nodeId), { nodeId })
        const [one, ...others] = yield* Effect.forEach(urls.keys(), (id) => started(Path.join(root, id), id))
        if (one === undefined) return assert.fail("no server")
        const expected = { prev: { term: 3, index: 5_000_000_000 }, entries: [], damage: undefined }
        assert.deepInclude(one, { ...expected, summary: { keys: 3, revision: 3, sessions: 1 } })
        assert.deepStrictEqual(one.configuration, Configuration.ofVoters([...urls.keys()], urls))
        assert.isAbove(one.hardState.term, termAt(Date.UTC(2026, 5, 1)), "a term of the lost cluster is reused")
        for (const other of others) {
          assert.deepInclude(other, { ...expected, clusterId: one.clusterId, configuration: one.configuration })
        }
        const later = yield* saved(root, { ...Backups.some, last: { term: 3, index: 41 } })
        yield* restore(later, Path.join(root, "later"))
        yield* restore(path, Path.join(root, "again"), { skippedIndices: 6e9 })
        const ids = yield* Effect.forEach(["later", "again"], (name) => started(Path.join(root, name)))
        assert.strictEqual(new Set([one, ...ids].map(({ clusterId }) => clusterId)).size, 3)
      }),
    { tags: "slow" }
  )

  it.live("have higher numbers than all clusters that were restored before", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const path = yield* saved(root)
      const restoredAtMs = Date.UTC(2026, 11, 21)
      const times = { n1: restoredAtMs, n2: restoredAtMs, n3: restoredAtMs + 60_000 }
      const found = yield* Effect.forEach(Object.entries(times), ([nodeId, restoredAtMs]) =>
        Effect.map(
          restore(path, Path.join(root, nodeId), { nodeId, restoredAtMs }),
          ({ identity, prev }) => ({ clusterId: identity.clusterId, index: prev.index })
        ))
      const [first, same, next] = found
      assert.deepStrictEqual(same, first)
      assert.notStrictEqual(next?.clusterId, first?.clusterId)
      // More than the first cluster can have written in this minute.
      assert.strictEqual((next?.index ?? 0) - (first?.index ?? 0), 60 * 131_072)
      const skipped = yield* restore(path, Path.join(root, "far"), { restoredAtMs, skippedIndices: 1e13 })
      assert.strictEqual(skipped.prev.index, 1e13 + 40)
    }))

  it.live(
    "do not start after an interrupted restore, which a second one completes without touching foreign files",
    () =>
      Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const path = yield* saved(root)
        const directory = Path.join(root, "n1")
        const staging = Path.join(directory, "restoring")
        yield* restore(path, directory)
        const [snapshot = "", segment = ""] = Fs.readdirSync(directory).toSorted().toReversed()
        // Undo the steps in the header of `Restore.ts`, from the last to the first.
        for (const steps of [[segment], [segment, snapshot]]) {
          Fs.mkdirSync(staging)
          for (const name of steps) Fs.renameSync(Path.join(directory, name), Path.join(staging, name))
          const found = Fs.readdirSync(directory)
          assert.include(
            (yield* Effect.flip(started(directory))).message,
            "was interrupted: run titan snapshot restore again"
          )
          assert.deepStrictEqual(Fs.readdirSync(directory), found)
          yield* restore(path, directory)
          assert.deepStrictEqual(Fs.readdirSync(directory).toSorted(), [segment, snapshot].toSorted())
          assert.deepInclude((yield* started(directory)).summary, { keys: 3 })
        }
        assert.include((yield* Effect.flip(restore(path, directory))).message, "is not empty")
        // The backup itself may be in the directory, for example because no other disk has room.
        Fs.mkdirSync(staging)
        for (const name of [segment, snapshot]) Fs.rmSync(Path.join(directory, name))
        for (const name of ["titan.snapshot", Path.basename(snapshot)]) {
          const inside = Path.join(directory, name)
          Fs.copyFileSync(path, inside)
          assert.include((yield* Effect.flip(restore(inside, directory))).message, `is not empty: it contains ${name}`)
          assert.deepStrictEqual(Fs.readFileSync(inside), Fs.readFileSync(path))
          Fs.rmSync(inside)
        }
        const home = Path.join(root, "home")
        Fs.mkdirSync(Path.join(home, ".cache"), { recursive: true })
        yield* restore(path, home)
        assert.deepInclude((yield* started(home)).summary, { keys: 3 })
        assert.include(Fs.readdirSync(home), ".cache")
        const other = Path.join(root, "other")
        Fs.mkdirSync(other)
        Fs.writeFileSync(Path.join(other, "notes"), "mine")
        assert.include(
          (yield* Effect.flip(restore(path, other))).message,
          "is not empty: it contains notes. Restore into a new directory, and make it the server's data directory. Nothing was changed"
        )
        assert.deepStrictEqual(Fs.readdirSync(other), ["notes"])
      }),
    { tags: "slow" }
  )
})
