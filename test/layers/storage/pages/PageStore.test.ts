/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import { basename, join } from "node:path"
import * as BackupFile from "../../../../src/layers/storage/backups/BackupFile.ts"
import { open } from "../../../../src/layers/storage/snapshots/SnapshotReading.ts"
import { examine } from "../../../../src/layers/storage/snapshots/SnapshotRecovery.ts"
import { allowReuse } from "../../../../src/services/adapters/NodeStorage.ts"
import type { SnapshotReader, Storage } from "../../../../src/services/Storage.ts"
import { entriesOf, session, writeOf } from "../../../contracts/storage.ts"
import { powerLosses } from "../../powerLoss.ts"
import {
  type Change,
  failing,
  imageOf,
  memoryDirectory,
  quietly,
  restore,
  watchChanges
} from "../../storageDirectory.ts"
import {
  bytesIn,
  damage,
  defined,
  differenceFor,
  drawing,
  install,
  latestOf,
  layerOf,
  Model,
  opened,
  readAll,
  slotsIn
} from "./model.ts"

const writtenPages = (changes: Array<Change>) =>
  changes.splice(0).reduce(
    (sum, one) => sum + (one._tag === "Write" && one.name === "pages" ? one.bytes.length : 0),
    0
  ) / 4096

const snapshotIn = (directory: string) =>
  join(directory, Fs.readdirSync(directory).findLast((name) => name.endsWith(".snapshot")) ?? "")

describe("snapshots with a database", () => {
  it.live("read and write only the pages that have changed", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const changes = yield* watchChanges
      const model = new Model(640)
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          yield* model.save(storage)
          // The beginning of each piece is a further page, which all pieces share.
          assert.deepEqual([model.reads, writtenPages(changes)], [640, 641])
          for (const page of [64, 65, 66]) model.set(page, `new ${page}`)
          const bytes = yield* model.save(storage)
          assert.deepEqual([model.reads, writtenPages(changes)], [643, 3])
          assert.isTrue((yield* latestOf(storage)).equals(bytes))
        }))
      model.set(1, "after a restart")
      yield* session(layerOf(directory), (storage) => model.save(storage))
      assert.deepEqual([model.reads, writtenPages(changes)], [1283, 1])
    }))

  it.live.each([1, 2])(
    "have the bytes of whole snapshots, for old readers too (seed %i)",
    (seed) =>
      Effect.gen(function*() {
        const directory = yield* memoryDirectory
        const draw = drawing(seed)
        const model = new Model(1 + draw(200))
        let latest: Buffer | undefined
        for (const verifying of ["Blocks", "Whole", "BlocksAfterWhole", "Blocks"] as const) {
          yield* session(layerOf(directory, verifying), (storage, { snapshot }) =>
            Effect.gen(function*() {
              assert.strictEqual(snapshot.sizeBytes, latest?.length ?? 0)
              const open: Array<{ reader: SnapshotReader; bytes: Buffer; scope: Scope.Closeable }> = []
              for (let round = 0; round < 8; round++) {
                if (draw(4) === 0) model.resize(1 + draw(200))
                // Few texts, so that pages equal each other, and return to earlier contents.
                for (let left = draw(3) * draw(40); left > 0; left--) {
                  model.set(1 + draw(model.pages.length), `${draw(30)}`)
                }
                if (draw(4) === 0) {
                  yield* defined(storage.pages).shrink
                }
                if (draw(5) === 0) {
                  const { content, of } = yield* model.capture
                  const broken = Stream.concat(Stream.take(content, 4 + draw(8)), Stream.die("broken"))
                  assert.isTrue(Exit.isFailure(yield* Effect.exit(storage.saveSnapshot(of, allowReuse(broken)))))
                  continue
                }
                const bytes = latest = yield* model.save(storage)
                const scope = yield* Scope.fork(yield* Effect.scope)
                open.push({ reader: yield* Scope.provide(opened(storage), scope), bytes, scope })
                for (const { bytes, reader } of open) {
                  const offset = draw(2) * draw(bytes.length) + draw(20)
                  const length = draw(9000)
                  assert.isTrue(bytes.subarray(offset, offset + length).equals(yield* reader.read(offset, length)))
                  assert.isTrue((yield* readAll(reader)).equals(bytes))
                  const content = yield* bytesIn(reader.content)
                  assert.isTrue(content.equals(bytes.subarray(20 + bytes.readUInt32BE(16), -10)))
                }
                for (const { scope } of open.splice(0, draw(3))) yield* Scope.close(scope, Exit.void)
              }
            }))
        }
      }).pipe(quietly)
  )

  it.live("give room back once the pages have moved into the gaps", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const model = new Model(128)
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          yield* model.save(storage)
          for (let page = 1; page <= 128; page++) model.set(page, `new ${page}`)
          const moved = yield* model.save(storage)
          assert.deepEqual([slotsIn(directory), defined(storage.pages).spareBytes()], [257, 128 * 4096])
          yield* defined(storage.pages).shrink
          assert.strictEqual(slotsIn(directory), 129)
          assert.isTrue((yield* latestOf(storage)).equals(moved))
          const { reads } = model
          const bytes = yield* model.save(storage)
          assert.strictEqual(model.reads, reads)
          assert.isTrue((yield* latestOf(storage)).equals(bytes))
        }))
    }))

  it.live("stay whole below feature level 5, which earlier versions read", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const model = Object.assign(new Model(3), { level: 4 })
      const bytes = yield* session(layerOf(directory), (storage) => model.save(storage))
      assert.isTrue(Fs.readFileSync(snapshotIn(directory)).equals(bytes))
      assert.isFalse(Fs.existsSync(join(directory, "pages")))
    }))

  it.live("give all their bytes to a decorator of the storage", () =>
    Effect.gen(function*() {
      const model = new Model(70)
      yield* session(layerOf(yield* memoryDirectory), (storage) =>
        Effect.gen(function*() {
          yield* model.save(storage)
          const { bytes, content, of } = yield* model.capture
          const seen: Array<Buffer> = []
          yield* storage.saveSnapshot(
            of,
            Stream.tap(content, (piece) => Effect.sync(() => seen.push(Buffer.from(piece))))
          )
          assert.isTrue(Buffer.concat(seen).equals(bytes.subarray(20 + bytes.readUInt32BE(16), -10)))
        }))
    }))

  it.live("change nothing if the disk is full", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const model = new Model(10)
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          const before = yield* model.save(storage)
          const slots = slotsIn(directory)
          model.resize(200)
          let writes = 0
          const full = Effect.andThen(failing("write", "ENOSPC", () => ++writes < 5), model.save(storage))
          assert.strictEqual((yield* Effect.flip(Effect.scoped(full))).reason, "DiskFull")
          assert.strictEqual(slotsIn(directory), slots)
          assert.isTrue((yield* latestOf(storage)).equals(before))
          const after = yield* model.save(storage)
          assert.isTrue((yield* latestOf(storage)).equals(after))
        }))
    }))

  it.live("are backups while the file of pages is beside them", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const bytes = yield* session(layerOf(directory), (storage) => new Model(70).save(storage))
      const { content, contentBytes } = yield* BackupFile.open(snapshotIn(directory))
      assert.isTrue((yield* bytesIn(content)).equals(bytes.subarray(-10 - contentBytes, -10)))
      damage(directory, "page 7;")
      assert.match(
        (yield* Effect.flip(BackupFile.open(snapshotIn(directory)))).message,
        /pages is damaged at byte 28672/
      )
      Fs.rmSync(join(directory, "pages"))
      assert.include((yield* Effect.flip(BackupFile.open(snapshotIn(directory)))).message, "needs the file pages")
    }))

  it.live("are not called damaged if their server replaces them while another process reads", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const model = new Model(2)
      yield* session(layerOf(directory), (storage) =>
        Effect.gen(function*() {
          yield* model.save(storage)
          const { content } = yield* BackupFile.open(snapshotIn(directory))
          for (const text of ["a", "b"]) {
            model.set(1, text)
            yield* model.save(storage)
          }
          assert.include((yield* Effect.flip(bytesIn(content))).message, "a running server has replaced")
        }))
    }))

  it.live("survive a power loss at any point", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const run: Array<Change> = []
      /** The bytes of each snapshot, and the number of changes after which it is durable. */
      const saved: Array<{ bytes: Buffer; changes: number }> = []
      const script = Effect.fnUntraced(function*(leader: Storage["Service"], storage: Storage["Service"]) {
        const ofLeader = yield* Object.assign(new Model(5), { index: 4 }).save(leader)
        const model = new Model(4)
        const image = imageOf(directory)
        const changes = yield* watchChanges
        const note = (bytes: Buffer) => saved.push({ bytes, changes: run.push(...changes.splice(0)) })
        for (const round of [1, 2, 3]) {
          for (const page of [1, round + 1]) model.set(page, `${page} in round ${round}`)
          note(yield* model.save(storage))
        }
        model.resize(2)
        note(yield* model.save(storage))
        yield* defined(storage.pages).shrink
        yield* install(storage, yield* differenceFor(leader, storage))
        note(ofLeader)
        return image
      })
      const image = yield* session(
        layerOf(yield* memoryDirectory),
        (leader) => session(layerOf(directory), (storage) => script(leader, storage))
      )
      assert.isTrue(run.some(({ _tag }) => _tag === "Truncate"))
      const seen = new Set<string>()
      for (const crash of powerLosses(run, basename(directory), image)) {
        const durable = saved.findLastIndex(({ changes }) => changes <= crash.changes) + 1
        const read = [...crash.image].filter(([name]) => name === "pages" || name.endsWith(".snapshot"))
        const print = [durable, ...read.map(([name, bytes]) => name + hash("md5", bytes))].join()
        if (seen.has(print)) continue
        seen.add(print)
        restore(directory, crash.image)
        const { latest, problems, ...found } = yield* examine(directory, { clusterId: "c1", nodeId: "n1", diskId: "" })
        const index = latest?.last.index ?? 0
        assert.deepEqual(problems, [], crash.what)
        assert.oneOf(index, [durable, durable + 1], crash.what)
        if (latest === undefined) continue
        const opening = open(snapshotIn(directory), { snapshot: latest, layout: found.layout, store: found.store })
        assert.isTrue(
          (yield* Effect.scoped(Effect.flatMap(opening, readAll))).equals(defined(saved[index - 1]).bytes),
          crash.what
        )
      }
    }).pipe(quietly))
})

describe("a damaged page", () => {
  const damages = {
    "a flipped bit": (directory: string) => damage(directory, "page 7;"),
    "a shortened file": (directory: string) => Fs.truncateSync(join(directory, "pages"), 10_000),
    "a deleted file": (directory: string) => Fs.rmSync(join(directory, "pages"))
  }

  it.live.each(Object.keys(damages) as Array<keyof typeof damages>)(
    "is written again after %s",
    (kind) =>
      Effect.gen(function*() {
        const directory = yield* memoryDirectory
        const model = new Model(130)
        yield* session(
          layerOf(directory, kind === "a flipped bit" ? "Whole" : "Blocks"),
          (storage) =>
            Effect.gen(function*() {
              yield* model.save(storage)
              damages[kind](directory)
              assert.match((yield* Effect.flip(latestOf(storage))).path, /\.snapshot$/)
              yield* defined(storage.pages).check
              yield* defined(storage.pages).damageFound
              assert.match(defined(storage.pages).damage() ?? "", /pages is damaged at byte/)
              const bytes = yield* model.save(storage)
              assert.isUndefined(defined(storage.pages).damage())
              assert.isTrue((yield* latestOf(storage)).equals(bytes))
            })
        )
      })
  )

  it.live("is not shared after a restart, although nobody has read it", () =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      const model = new Model(10)
      yield* session(
        layerOf(directory),
        (storage) => Effect.andThen(storage.persist(writeOf(entriesOf(1, 1, 1))), model.save(storage))
      )
      damage(directory, "page 7;")
      // A restored server has no such file.
      Fs.rmSync(snapshotIn(directory).replace(/snapshot$/, "checksums"))
      yield* session(layerOf(directory), (storage, { snapshot }) =>
        Effect.gen(function*() {
          assert.strictEqual(snapshot.last.index, 1)
          const bytes = yield* model.save(storage)
          assert.isTrue((yield* latestOf(storage)).equals(bytes))
        }))
    }))
})
