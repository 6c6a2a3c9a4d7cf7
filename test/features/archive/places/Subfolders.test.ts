import { assert, describe, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { Dir, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ObjectNames from "../../../../src/features/archive/formats/ObjectNames.ts"
import * as ArchiveDirectory from "../../../../src/features/archive/places/ArchiveDirectory.ts"
import * as ArchiveLocation from "../../../../src/features/archive/places/ArchiveLocation.ts"
import * as Subfolders from "../../../../src/features/archive/places/Subfolders.ts"
import { namesIn, put, textOf } from "../../../contracts/archive.ts"
import { temporaryDirectory } from "../../../processes/withCluster.ts"
import { mockS3 } from "../mockS3.ts"

const plain = { first: 1, earliestMs: 0, latestMs: 0, merges: 0, lastCrc: 0 }

const logAt = (last: number): string =>
  ObjectNames.ofLog("h", { ...plain, last, proof: { chain: 1, before: 2, after: 3 } })

const directory = Effect.map(temporaryDirectory, (root) => ({
  root,
  archive: ArchiveDirectory.make(root),
  copy: (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
}))

const bucket = Effect.gen(function*() {
  const { env, objects } = yield* mockS3
  const archive = yield* Effect.provide(Effect.service(Archive), ArchiveLocation.layer("s3://bucket/p", env))
  return { archive, copy: (path: string, text: string): void => void objects.set(`p/${path}`, Buffer.from(text)) }
})

describe("the subfolders of an archive", () => {
  it.effect.each([100, 1000])(
    "let a sweep and a list read the same few of %i files",
    (count) =>
      Effect.gen(function*() {
        const { archive, copy } = yield* directory
        for (let i = 0; i < count; i++) copy(Subfolders.pathOf(logAt(1000 * i)), "")
        const read = vi.spyOn(Dir.prototype, "read")
        onTestFinished(() => read.mockRestore())
        yield* put(archive, logAt(1000 * count), "")
        assert.lengthOf(yield* namesIn(archive, "h/log", logAt(1000 * (count - 3))), 3)
        // These are 11 files, `by-index` twice, and the ends of four passes.
        assert.lengthOf(read.mock.calls, 17)
      })
  )

  it.effect("get only names that 0.3.0 can't read, and vanish with their last file", () =>
    Effect.gen(function*() {
      const { archive, root } = yield* directory
      const old = ObjectNames.ofLog("h", { ...plain, last: 5 })
      const name = logAt(4_131_446_161_416)
      for (const one of [old, name]) yield* put(archive, one, "")
      const paths = [join(root, old), join(root, name.replace("log/", "log/by-index/00413/144/616/"))]
      assert.deepStrictEqual([archive.locate?.(old), archive.locate?.(name)], paths.filter(existsSync))
      yield* archive.remove(name)
      assert.isEmpty(readdirSync(join(root, "h/log/by-index")))
    }))

  it.effect("hide no log that is merged into a new subfolder during a list", () =>
    Effect.gen(function*() {
      const { archive } = yield* directory
      for (const last of [1, 10_000]) yield* put(archive, logAt(last), "")
      const merge = Effect.andThen(put(archive, logAt(20_000), ""), archive.remove(logAt(10_000)))
      const logs = yield* Stream.runCollect(Stream.tap(ObjectNames.logs(archive, "h"), () => merge))
      assert.deepStrictEqual(logs.map(({ last }) => last), [1, 20_000])
    }))

  it.live.each(["directory", "bucket"])("mix with flat copies in a %s", (kind) =>
    Effect.gen(function*() {
      const { archive, copy } = kind === "bucket" ? yield* bucket : yield* directory
      const names = [1, 2, 9999, 10_000, 10_001, 1e7 - 1, 1e7, 1e10, 1e12].map(logAt)
      for (const [i, name] of names.entries()) {
        if (i % 3 !== 0) copy(name, name)
        if (i % 3 !== 1) copy(Subfolders.pathOf(name), name)
      }
      copy("h/log/by-index/.DS_Store", "")
      for (const after of ["", "h/log/00001", "i", ...names]) {
        assert.deepStrictEqual(yield* namesIn(archive, "h/log", after), names.filter((name) => name > after))
      }
      for (const name of names) {
        assert.strictEqual(yield* textOf(archive, name), name)
        yield* archive.remove(name)
        assert.strictEqual((yield* Effect.flip(textOf(archive, name))).reason, "Missing")
      }
      assert.isEmpty(yield* namesIn(archive, "h/log"))
    }))
})
