/** Tests which folders count as deleted by tools, and every way in which data is created. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execSync } from "node:child_process"
import * as Fs from "node:fs"
import { dirname, join, relative } from "node:path"
import { vi } from "vitest"
import * as DisposableFolders from "../../../src/layers/storage/DisposableFolders.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { serve } from "../../../src/promise.ts"
import { runHere } from "../../cli/titan.ts"
import { entriesOf, reopen, session, writeOf } from "../../contracts/storage.ts"
import { temporaryDirectory } from "../storageDirectory.ts"

/** Creates a package with these files. */
const project = Effect.fnUntraced(function*(...files: ReadonlyArray<string>) {
  const root = Fs.realpathSync(yield* temporaryDirectory)
  for (const file of ["package.json", ...files]) {
    Fs.mkdirSync(dirname(join(root, file)), { recursive: true })
    Fs.writeFileSync(join(root, file), "")
  }
  return root
})

const verdictOn = Effect.fnUntraced(function*(directory: string) {
  const checked = yield* Effect.result(DisposableFolders.check(directory))
  return checked._tag === "Failure" ? "refused" : "accepted"
})

const layerOf = (directory: string) =>
  StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 })

describe("a new data directory", () => {
  it.effect.each(
    [
      [".next/standalone/data/web1", "refused"],
      ["node_modules/.cache/titan", "refused"],
      ["apps/web/.output", "refused"],
      [".cache/titan", "refused"],
      ["custom/standalone/data", "refused"],
      ["dist/data", "refused"],
      ["build/data", "refused"],
      ["out", "refused"],
      ["home/.cache/titan", "refused"],
      ["srv/dist/data", "accepted"],
      [".next-data/web1", "accepted"],
      [".next/../data", "accepted"]
    ] as const
  )("in $0 is $1", ([path, verdict]) =>
    Effect.gen(function*() {
      const root = yield* project("custom/BUILD_ID", "custom/required-server-files.json")
      assert.strictEqual(yield* verdictOn(`${root}/${path}`), verdict)
    }))

  it.effect("is judged by the place to which symbolic links lead", () =>
    Effect.gen(function*() {
      const root = yield* project(".next/cache/file", "volume/file", "packages/file")
      Fs.symlinkSync(join(root, ".next/cache"), join(root, "into"))
      Fs.symlinkSync(join(root, "volume"), join(root, ".next/data"))
      Fs.symlinkSync(join(root, "packages"), join(root, "node_modules"))
      const verdicts = Effect.forEach(["into", ".next/data", "node_modules"], (one) => verdictOn(join(root, one, "n1")))
      assert.deepStrictEqual(yield* verdicts, ["refused", "accepted", "refused"])
    }))

  it.effect("may be in a temporary folder that is itself in such a folder", () =>
    Effect.gen(function*() {
      const temporary = join(yield* project(), "node_modules/.tmp")
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.stubEnv("TMPDIR", temporary)),
        () => Effect.sync(() => vi.unstubAllEnvs())
      )
      const verdicts = Effect.forEach(["test", "test/.next/data"], (one) => verdictOn(join(temporary, one)))
      assert.deepStrictEqual(yield* verdicts, ["accepted", "refused"])
    }))

  it.live("is refused by commands, programs and layers, which name a better one and create nothing", () =>
    Effect.gen(function*() {
      const root = yield* project()
      const directory = relative(process.cwd(), join(root, ".next/standalone/web1"))
      const advice = `Give an absolute path outside of that folder, such as ${root}/data/web1`
      const server = ["--id", "n1", "--peer", "n1=http://127.0.0.1:7101"]
      for (const command of [["serve", ...server], ["dev"], ["snapshot", "restore", "backup", ...server]]) {
        const { code, stderr } = yield* runHere([...command, "--data-dir", directory])
        assert.strictEqual(code, 2, stderr)
        assert.include(stderr, advice)
      }
      const options = { id: "n1", peers: { n1: "http://127.0.0.1" }, listen: false, databases: { shop: {} } } as const
      assert.include(yield* Effect.promise(() => serve({ ...options, directory }).then(String, String)), advice)
      assert.include((yield* Effect.flip(reopen(layerOf(directory)))).message, advice)
      assert.deepStrictEqual(Fs.readdirSync(root), ["package.json"])
    }))
})

describe("a directory for backups or an archive in a folder that tools delete", () => {
  it.live.each(["--backup-dir", "--archive"])(
    "is refused as %s, with the command that moves its content",
    (flag) =>
      Effect.gen(function*() {
        const root = yield* project("dist/used/file")
        const server = ["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:7101", "--data-dir", join(root, "data")]
        const check = (name: string) => runHere([...server, flag, join(root, "dist", name), "--print-config"])
        assert.include((yield* check("new")).stderr, `${flag}: ${root}/dist/new is in ${root}/dist`)
        assert.include((yield* check("used")).stderr, `mv ${root}/dist/used ${root}/data/used`)
      })
  )
})

describe("existing data in a folder that tools delete", () => {
  it.live("is refused with a command that moves it to an unused path, where it opens", () =>
    Effect.gen(function*() {
      const root = yield* project("dist/file", "data/file")
      const first = join(root, "first")
      const directory = join(root, "dist/data")
      yield* session(layerOf(first), (storage) => storage.persist(writeOf(entriesOf(1, 1, 2))))
      Fs.renameSync(first, directory)
      const { message } = yield* Effect.flip(reopen(layerOf(directory)))
      const move = `mkdir -p ${root} && mv ${directory} ${root}/data-2`
      assert.include(message, move)
      const server = ["--id", "n1", "--peer", "n1=http://127.0.0.1:7101"]
      assert.include((yield* runHere(["serve", ...server, "--data-dir", directory])).stderr, move)
      execSync(move)
      assert.lengthOf((yield* reopen(layerOf(join(root, "data-2")))).entries, 2)
    }))
})
