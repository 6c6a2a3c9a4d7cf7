/** A database as an array of pages, whose snapshots take the way of a real one's. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { createHash } from "node:crypto"
import * as Fs from "node:fs"
import { join } from "node:path"
import { Sessions } from "../../../../src/domain/Session.ts"
import { PageVersions, slicePages } from "../../../../src/features/sql/pages/PageVersions.ts"
import { pagesOf } from "../../../../src/features/sql/server/replica/SnapshotContent.ts"
import { Verifying } from "../../../../src/layers/storage/SnapshotBlocks.ts"
import * as StorageFile from "../../../../src/layers/storage/StorageFile.ts"
import { encodeSnapshot } from "../../../../src/layers/wire/Codecs.ts"
import { allowReuse } from "../../../../src/services/adapters/NodeStorage.ts"
import * as NamedContent from "../../../../src/services/named-machines/NamedContent.ts"
import * as SessionContent from "../../../../src/services/snapshot-content/SessionContent.ts"
import * as SharedPages from "../../../../src/services/snapshot-content/SharedPages.ts"
import type { SnapshotReader, Storage } from "../../../../src/services/Storage.ts"
import { idOf } from "../../../contracts/sentSnapshots.ts"
import { initial, session } from "../../../contracts/storage.ts"
import { memoryDirectory, quietly } from "../../storageDirectory.ts"

export const layerOf = (directory: string, verifying: Verifying = "Blocks") =>
  StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 6144 }).pipe(
    Layer.provide(Layer.succeed(Verifying, verifying))
  )

/** Returns a function that draws whole numbers below its argument. */
export const drawing = (seed: number) => {
  let count = 0
  return (below: number) => createHash("md5").update(`${seed} ${count++}`).digest().readUInt32BE() % below
}

export const bytesIn = <E>(stream: Stream.Stream<Uint8Array, E>) =>
  Effect.map(Stream.runCollect(Stream.map(stream, (piece) => Buffer.from(piece))), (pieces) => Buffer.concat(pieces))

export const readAll = ({ read, snapshot }: SnapshotReader) =>
  Effect.map(read(0, snapshot.sizeBytes + 1), (bytes) => Buffer.from(bytes))

export const defined = <A>(value: A | undefined): A => value ?? assert.fail("a value is missing")

export const opened = (storage: Storage["Service"]) => Effect.map(storage.openSnapshot, defined)

export const latestOf = (storage: Storage["Service"]) => Effect.scoped(Effect.flatMap(opened(storage), readAll))

export const slotsIn = (directory: string) => Fs.statSync(join(directory, "pages")).size / 4096

/** Flips a bit of the page with this text in the file `pages`. */
export const damage = (directory: string, text: string) => {
  const bytes = Fs.readFileSync(join(directory, "pages"))
  const at = bytes.indexOf(text)
  bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at)
  Fs.writeFileSync(join(directory, "pages"), bytes)
}

export class Model {
  readonly pages: Array<Buffer> = []
  versions = new PageVersions()
  index = 0
  level = 5
  /** The number of pages that snapshots have read. */
  reads = 0

  constructor(size: number) {
    this.resize(size)
  }

  set(page: number, text: string) {
    this.pages[page - 1] = Buffer.alloc(4096, `${text};`)
    this.versions.onChanged(page)
  }

  resize(size: number) {
    while (this.pages.length > size) {
      this.versions.onChanged(this.pages.length)
      this.pages.pop()
    }
    while (this.pages.length < size) this.set(this.pages.length + 1, `page ${this.pages.length + 1}`)
  }

  /** Returns the arguments of the next `saveSnapshot`, and the bytes that readers must get. */
  readonly capture = Effect.gen({ self: this }, function*() {
    const pages = [...this.pages]
    const names = this.versions.capture(pages.length, undefined)
    const level = { level: this.level, index: 1 }
    const of = { last: idOf(1, ++this.index), configuration: initial, level }
    const read = (some: ReadonlyArray<Buffer>) =>
      Effect.sync(() => {
        this.reads += some.length
        return Buffer.concat(some)
      })
    const slices = Array.from({ length: Math.ceil(pages.length / slicePages) }, (_, position) => {
      const own = pages.slice(position * slicePages).slice(0, slicePages)
      const readSome = (positions: ReadonlyArray<number>) => read(positions.map((i) => defined(own[i])))
      return { isStaged: false, position, read: read(own), readSome }
    })
    const content = () =>
      SessionContent.write(
        new Sessions().capture(),
        NamedContent.write(
          [{ name: "sql.shop", level: 0, index: 1 }],
          [
            Stream.make(Buffer.from(`keys at ${of.last.index}`)),
            pagesOf(Stream.fromIterable(slices, { chunkSize: 1 }), names)
          ]
        ),
        level
      )
    const { reads } = this
    const bytes = yield* bytesIn(encodeSnapshot({ clusterId: "c1", nodeId: "n1" }, of, content()))
    this.reads = reads
    return { of, content: allowReuse(content()), bytes }
  })

  /** Saves a snapshot, and returns the bytes that readers must get. */
  save(storage: Storage["Service"]) {
    return Effect.flatMap(this.capture, ({ bytes, content, of }) => Effect.as(storage.saveSnapshot(of, content), bytes))
  }
}

/** Asks `follower` for the leader's pages, and returns what the leader would send. */
export const differenceFor = Effect.fnUntraced(function*(leader: Storage["Service"], follower: Storage["Service"]) {
  const { read, snapshot } = yield* opened(leader)
  const list = defined(SharedPages.listOf(read))()
  const claiming = defined(follower.pages).claim(String(snapshot.last.index), list.keys(0, list.count))
  const has = defined(yield* Effect.repeat(claiming, { until: (answer) => answer !== undefined }))
  const { sizeBytes, ...difference } = list.without(has)
  const bytes = Buffer.from(yield* difference.read(0, sizeBytes))
  const sentPages = has.filter((one) => one === 0).length
  assert.strictEqual(difference.pagesBytes, sentPages * 4096)
  return { snapshot: { ...snapshot, sizeBytes }, bytes, sentPages }
}, Effect.scoped)

/** Receives the bytes in pieces, and installs them. Returns the reason of a refusal. */
export const install = Effect.fnUntraced(function*(
  storage: Storage["Service"],
  { bytes, snapshot }: { bytes: Buffer; snapshot: SnapshotReader["snapshot"] },
  pieceBytes = 50_001
) {
  const writer = yield* storage.receiveSnapshot(snapshot)
  for (let at = 0; at < bytes.length; at += pieceBytes) yield* writer.write(bytes.subarray(at, at + pieceBytes))
  const problem = yield* writer.finish
  if (problem !== undefined) return problem
  yield* storage.persist({ hardState: undefined, install: { snapshot, keepsLog: false }, entries: [] })
  return undefined
}, Effect.scoped)

/** A leader with a snapshot of 192 pages, and the directory of a follower. */
export const withLeader = Effect.fnUntraced(function*<E>(
  use: (given: {
    leader: Parameters<typeof latestOf>[0]
    model: Model
    directory: string
  }) => Effect.Effect<void, E>
) {
  const directory = yield* memoryDirectory
  const model = new Model(192)
  yield* session(
    layerOf(yield* memoryDirectory),
    (leader) => Effect.andThen(model.save(leader), use({ leader, model, directory }))
  )
}, quietly)
