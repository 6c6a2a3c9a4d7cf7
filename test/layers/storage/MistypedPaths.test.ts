import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { mkdirSync, readdirSync } from "node:fs"
import { join } from "node:path"
import * as ArchiveLocation from "../../../src/features/archive/places/ArchiveLocation.ts"
import { problem } from "../../../src/layers/storage/MistypedPaths.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { serve } from "../../../src/promise.ts"
import * as Server from "../../../src/server/Server.ts"
import { directory, runHere } from "../../cli/titan.ts"
import { single } from "../../server/singleServer.ts"
import { quietly } from "../storageDirectory.ts"

/** Makes an empty folder the working directory until the test ends, and returns it. */
const inEmptyFolder = Effect.tap(directory, (folder) => {
  const before = process.cwd()
  return Effect.acquireRelease(Effect.sync(() => process.chdir(folder)), () => Effect.sync(() => process.chdir(before)))
})

const server = ["--id", "n1", "--peer", "n1=http://127.0.0.1:7101"]

describe("a path", () => {
  it.each([
    ["\"s3://bucket/shop\"", "is in quotes"],
    ["'/data'", "is in quotes"],
    ["“/data”", "is in quotes"],
    ["/data\"", "is in quotes"],
    [" /data", "with a space"],
    ["/data\r", "with a space or a line break"],
    ["/data # the volume", "ends with a comment"],
    ["~/data", "begins with ~"],
    ["$HOME/data", "begins with a variable"],
    ["%APPDATA%\\titan", "begins with a variable"],
    ["undefined/data", "begins with a variable"],
    ["s3://bucket", "looks like a URL"],
    ["s3//bucket", "looks like a URL"],
    ["s3;//bucket", "looks like a URL"],
    ["=s3://bucket", "looks like a URL"],
    ["://bucket", "looks like a URL"],
    ["arn:aws:s3:::bucket", "looks like a URL"],
    ["bucket.s3.amazonaws.com/shop", "looks like a URL"],
    ["backup@nas:/titan", "looks like a URL"]
  ])("such as %j is a mistake, because it %s", (path, text) => {
    assert.include(problem(path), text)
  })

  it.each([
    "data",
    "data//n1",
    "s3/backups",
    "files",
    "./~data",
    "/home/o'brien/my data #2/n1",
    "C:\\titan",
    "C:/titan",
    "backup-2027-01-09T12:00:00Z",
    "-"
  ])("such as %j is accepted", (path) => {
    assert.isUndefined(problem(path))
  })
})

describe("a mistyped path", () => {
  it.live("is refused by every command and layer that would create it, with the name of its setting", () =>
    Effect.gen(function*() {
      const folder = yield* inEmptyFolder
      const commands: ReadonlyArray<readonly [string, ReadonlyArray<string>]> = [
        ["--data-dir", ["serve", ...server, "--data-dir"]],
        ["--backup-dir", ["serve", ...server, "--data-dir", "data", "--backup-dir"]],
        ["--archive", ["serve", ...server, "--data-dir", "data", "--archive"]],
        ["--data-dir", ["dev", "--data-dir"]],
        ["--data-dir", ["snapshot", "restore", "backup", ...server, "--data-dir"]],
        ["--dir", ["certs", "dev", "--dir"]],
        ["FILE", ["snapshot", "save", "--endpoint", "http://127.0.0.1:1"]]
      ]
      for (const [setting, args] of commands) {
        const { code, stderr } = yield* runHere([...args, "~/titan"])
        assert.strictEqual(code, 2, stderr)
        assert.include(stderr, `${setting}: the path begins with ~`)
      }
      const options = { ...yield* single, archive: "'s3://bucket'" }
      const refusal = yield* Effect.promise(() => serve(options).then(String, String))
      assert.include(refusal, "archive: the path is in quotes")
      const storage = StorageFile.layer({ directory: "~/titan", clusterId: "c", nodeId: "n1" })
      assert.include((yield* Effect.flip(Layer.build(storage))).message, "the path begins with ~")
      assert.deepStrictEqual(readdirSync(folder), [])
    }))

  it.live("is named in full if an earlier run has created it, but without a password", () =>
    Effect.gen(function*() {
      const folder = yield* inEmptyFolder
      const location = "'s3://id:secret@bucket'"
      assert.notInclude(ArchiveLocation.problem(location), "bucket")
      mkdirSync(location, { recursive: true })
      assert.include(ArchiveLocation.problem(location), `${folder}/'s3:/id:…@bucket' exists`)
    }))
})

describe("the default data directory", () => {
  it.live("is used if it exists, and is never created by titan serve or a program", () =>
    Effect.gen(function*() {
      const folder = yield* inEmptyFolder
      const { id, peers } = yield* single
      const program = Effect.provide(Effect.void, Server.layerConfig({ id, peers })).pipe(
        Effect.provideService(ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env: {} })),
        quietly
      )
      const missing = `: missing, and there is no ${join(folder, "titan-data")}`
      assert.include((yield* Effect.flip(program)).message, `TITAN_DATA_DIR${missing}`)
      assert.include((yield* runHere(["serve", ...server, "--log-level", "none"])).stderr, `--data-dir${missing}`)
      assert.deepStrictEqual(readdirSync(folder), [])
      mkdirSync("titan-data")
      yield* program
      assert.isNotEmpty(readdirSync("titan-data"))
    }))

  it.live("is noticed if it was moved into the new data directory, instead of to its place", () =>
    Effect.gen(function*() {
      const options = yield* single
      const start = (directory: string) => quietly(Effect.provide(Effect.void, Server.layer({ ...options, directory })))
      const moved = join(options.directory, "titan-data")
      yield* start(moved)
      assert.include((yield* Effect.flip(start(options.directory))).message, `has no data, but ${moved} has`)
      assert.deepStrictEqual(readdirSync(options.directory), ["titan-data"])
    }))
})
