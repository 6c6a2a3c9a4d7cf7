/** The settings of the archive, and whole servers that upload to one. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { readdirSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Archive } from "../../../src/features/archive/Archive.ts"
import * as ArchiveMemory from "../../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveReader from "../../../src/features/archive/reading/ArchiveReader.ts"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as ServerArchive from "../../../src/server/background/ServerArchive.ts"
import * as Options from "../../../src/server/Options.ts"
import * as Server from "../../../src/server/Server.ts"
import { complete } from "../../../src/server/settings/ServerSettings.ts"
import type { ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import { directory, runHere } from "../../cli/titan.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const serve = ["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:7100", "--data-dir", "d", "--print-config"]

const parse = Effect.fnUntraced(function*(options: Options.Given) {
  const { description: { archive, values }, name } = yield* Options.describe(options)
  return yield* ServerArchive.parse(complete(values), archive, name)
})

describe("the settings of the archive", () => {
  it.live.each([
    ["--archive d", "--archive d: expected a directory outside of --data-dir d"],
    ["--archive d/archive", "expected a directory outside of --data-dir d"],
    ["--archive ftp://archive", "s3://"],
    ["--archive-keep 7d", "--archive-keep needs --archive"],
    ["--archive a --archive-keep 59min", "--archive-keep 59min: expected a duration of at least 1h"],
    ["--archive a --archive-keep 30", "--archive-keep 30: expected a duration of at least 1h"]
  ])(
    "refuse %s",
    ([flags = "", message = ""]) =>
      Effect.map(runHere([...serve, ...flags.split(" ")]), ({ code, stderr }) => {
        assert.strictEqual(code, 2)
        assert.include(stderr, message)
      })
  )

  it.live("are printed, but not a secret in the location", () =>
    Effect.gen(function*() {
      const { code, stdout } = yield* runHere([...serve, "--archive", "d-archive"])
      assert.strictEqual(code, 0)
      assert.match(stdout, /^archive = "d-archive" +# --archive\narchive-keep = "30d"/m)
      const refused = yield* runHere([...serve, "--archive", "s3://id:top/secret@bucket"])
      assert.strictEqual(refused.code, 2)
      assert.notInclude(refused.stdout + refused.stderr, "top/secret")
    }))

  it.effect("take a Layer, and a duration as text or in milliseconds", () =>
    Effect.gen(function*() {
      assert.isUndefined(yield* parse({ archiveKeep: "30d" }))
      assert.strictEqual((yield* parse({ archive: "a" }))?.keepMs, 30 * 86_400_000)
      assert.strictEqual(
        (yield* parse({ archive: Layer.sync(Archive, ArchiveMemory.make), archiveKeep: 3_600_000 }))?.keepMs,
        3_600_000
      )
      const error = yield* Effect.flip(parse({ archive: true as never }))
      assert.include(error.message, "archive: expected text, such as \"s3://bucket/prefix\"")
    }))
})

const alone = Effect.gen(function*() {
  const root = yield* directory
  const url = `http://127.0.0.1:${yield* freePorts(1)}`
  const get = (path: string) => Effect.promise(async () => (await fetch(url + path)).text())
  const statusWhen = (isDone: (status: ServerStatus) => boolean) =>
    Effect.map(get("/v1/status"), (text): ServerStatus => JSON.parse(text)).pipe(
      Effect.filterOrFail(isDone),
      Effect.retry(Schedule.spaced(10))
    )
  return { root, url, get, statusWhen, options: { id: "n1", peers: { n1: url }, directory: join(root, "n1") } }
})

const put = Effect.flatMap(KeyValueClient, (store) => store.put("greeting", "hello"))

/** Verifies the snapshot that a restore would use, and returns the last revision. */
const restorable = (archive: Archive["Service"]) =>
  ArchiveReader.read(archive, {}, ({ content, log }) => Effect.as(Stream.runDrain(content), log.last.index))

describe("a server with an archive", () => {
  it.live("archives the write of a program that stops at once, in each of its runs", () =>
    Effect.gen(function*() {
      const { options } = yield* alone
      const memory = ArchiveMemory.make()
      for (let run = 0; run < 2; run++) {
        const server = Server.layer({ ...options, archive: Layer.succeed(Archive, memory) })
        const { revision } = yield* Effect.provide(put, server)
        assert.isAtLeast(yield* restorable(memory), revision)
      }
    }).pipe(quietly), { tags: "slow" })

  it.live("stops although its archive hangs", () =>
    Effect.gen(function*() {
      const { options } = yield* alone
      const archive = Layer.succeed(Archive, { ...ArchiveMemory.make(), put: () => Effect.never })
      assert.isAbove((yield* Effect.provide(put, Server.layer({ ...options, archive }))).revision, 0)
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None")), { tags: "long/faults" })

  it.live("replaces a damaged snapshot on request, without a write", () =>
    Effect.gen(function*() {
      const { options, statusWhen, url } = yield* alone
      const memory = ArchiveMemory.make()
      const upload = runHere(["snapshot", "upload", "--endpoint", url, "--json"])
      const refused = yield* Effect.provide(Effect.andThen(put, upload), Server.layer(options))
      assert.strictEqual(refused.code, 4)
      assert.include(refused.stdout + refused.stderr, "this server has no archive")
      yield* Effect.gen(function*() {
        yield* statusWhen(({ archive }) => archive?.snapshot !== undefined)
        const { index } = JSON.parse((yield* upload).stdout)
        for (const [name, bytes] of memory.objects) if (name.endsWith(".snapshot")) bytes.fill(7, bytes.length - 4)
        assert.include((yield* Effect.flip(restorable(memory))).message, "titan snapshot upload")
        assert.strictEqual((yield* upload).code, 0)
        assert.strictEqual(yield* restorable(memory), index)
      }).pipe(Effect.provide(Server.layer({ ...options, archive: Layer.succeed(Archive, memory) })))
    }).pipe(quietly), { tags: "slow" })

  it.live("starts and writes while the archive fails, reports that, and catches up", () =>
    Effect.gen(function*() {
      const { get, options, root, statusWhen, url } = yield* alone
      const archive = join(root, "archive")
      yield* Effect.provide(put, Server.layer(options))
      writeFileSync(archive, "")
      yield* Effect.gen(function*() {
        const { revision } = yield* put
        yield* statusWhen((status) => (status.archive?.failures ?? 0) > 0)
        assert.include((yield* runHere(["status", "--endpoint", url])).stdout, "the uploads of n1 to the archive fail")
        assert.match(yield* get("/metrics"), /^titan_archive_failed_attempts [1-9]/m)

        rmSync(archive)
        yield* statusWhen((status) => (status.archive?.index ?? 0) >= revision && status.archive?.failures === 0)
        assert.include((yield* runHere(["status", "--endpoint", url])).stdout, `the archive ${archive} has a lag of`)
        assert.include(yield* get("/metrics"), "\ntitan_archive_lag_seconds 0\n")
        assert.lengthOf(readdirSync(archive), 1)
      }).pipe(Effect.provide(Server.layer({ ...options, archive })))
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None")), { tags: "long/faults" })

  it.live("uploads to the Layer of its program, and closes it", () =>
    Effect.gen(function*() {
      const { options, statusWhen } = yield* alone
      const memory = ArchiveMemory.make()
      let isClosed = false
      const archive = Layer.effect(
        Archive,
        Effect.acquireRelease(Effect.succeed(memory), () => Effect.sync(() => void (isClosed = true)))
      )
      const status = yield* Effect.provide(
        Effect.flatMap(put, ({ revision }) => statusWhen((one) => (one.archive?.index ?? 0) >= revision)),
        Server.layer({ ...options, archive })
      )
      assert.deepStrictEqual([status.archive?.location, isClosed], ["memory", true])
      assert.isNotEmpty(memory.objects)

      const incomplete = Layer.succeed(Archive, { ...memory, put: undefined as never })
      const error = yield* Effect.flip(Effect.provide(put, Server.layer({ ...options, archive: incomplete })))
      assert.strictEqual(error.message, "archive: the service lacks required members; add put")
    }).pipe(quietly), { tags: "long/faults" })
})
