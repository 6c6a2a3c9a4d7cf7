/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import { existsSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Archive, ArchiveError } from "../../../src/features/archive/Archive.ts"
import * as ArchiveMemory from "../../../src/features/archive/places/ArchiveMemory.ts"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../../src/server/Server.ts"
import { directory, runHere } from "../../cli/titan.ts"
import { type Line, withLog } from "../../layers/peerNode.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const put = (server: Context.Context<KeyValueClient>) => Context.get(server, KeyValueClient).put("a", "1")

/** Runs a cluster of `size` servers until it has archived a write, and stops it. */
const archived = Effect.fnUntraced(function*(size: number) {
  const root = yield* directory
  const port = yield* freePorts(size)
  const ids = Array.from({ length: size }, (_, i) => `n${i + 1}`)
  const peers = Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${port + i}`]))
  const memory = ArchiveMemory.make()
  const outage = { isOn: false }
  const down = new ArchiveError({ reason: "Failed", message: "no route" })
  const folders = Effect.suspend(() => outage.isOn ? Effect.fail(down) : memory.folders)
  const common = { peers, archive: Layer.succeed(Archive, { ...memory, folders }), client: { deadlineMs: 30_000 } }
  const start = (id: string, disk: string, cluster = "titan") =>
    Layer.build(Server.layer({ ...common, id, cluster, directory: join(root, disk, id) }))
  yield* Effect.scoped(Effect.gen(function*() {
    for (const server of yield* Effect.forEach(ids, (id) => start(id, "first"))) yield* put(server)
    yield* Effect.repeat(Effect.delay(memory.folders, 20), { until: (folders) => folders.length > 0 })
  }))
  return { ids, outage, peers, start }
})

const untilWaiting = (lines: Queue.Dequeue<Line>): Effect.Effect<Line> =>
  Effect.repeat(Queue.take(lines), { until: ({ text }) => text.includes("waits for its archive") })

describe("empty servers whose archive has the history of their cluster", () => {
  it.live.each([1, 3])("refuse at every start to begin a cluster of %i", (size) =>
    Effect.gen(function*() {
      const { ids, start } = yield* archived(size)
      const stopped = Effect.scoped(Effect.gen(function*() {
        const servers = yield* Effect.forEach(ids, (id) => start(id, "empty"))
        return yield* Effect.forEach(servers, (server) => Effect.flip(Context.get(server, Server.Server).running))
      }))
      for (const { message } of [...yield* stopped, ...yield* stopped]) {
        assert.match(message, /has the history memory\/\w+.* titan snapshot restore.* into a new directory/)
      }
    }).pipe(quietly))

  it.live.each([1, 2])(
    "wait for an unreachable archive before they begin a cluster of %i",
    (size) =>
      withLog(Effect.fnUntraced(function*(lines) {
        const { ids, outage, start } = yield* archived(size)
        outage.isOn = true
        const stopped = (id: string) =>
          Effect.flatMap(start(id, "empty"), (server) => Effect.flip(Context.get(server, Server.Server).running))
        const refusals = yield* Effect.forkChild(Effect.forEach(ids, stopped, { concurrency: size }))
        for (const _ of ids) assert.strictEqual((yield* untilWaiting(lines)).annotations["problem"], "no route")
        outage.isOn = false
        for (const { message } of yield* Fiber.join(refusals)) assert.include(message, "has the history memory/")
      }))
  )

  it.live("begin a cluster that has another name", () =>
    Effect.gen(function*() {
      const { start } = yield* archived(1)
      assert.isAbove((yield* put(yield* start("n1", "empty", "second"))).revision, 0)
    }).pipe(quietly))

  it.live(
    "can be added to that cluster while it runs, even if the archive is unreachable",
    () =>
      Effect.gen(function*() {
        const { outage, peers: { n1 = "", n3 = "" }, start } = yield* archived(3)
        outage.isOn = true
        yield* Effect.forEach(["n1", "n2"], (id) => start(id, "first"))
        const member = (...args: ReadonlyArray<string>) =>
          runHere(["member", ...args, "--endpoint", n1, "--timeout-ms", "30000"])
        assert.strictEqual((yield* member("remove", "n3")).code, 0)
        yield* start("n3", "empty")
        assert.include((yield* member("add", "n3", n3)).stdout, "n3 is a voter")
      }).pipe(Effect.provideService(References.MinimumLogLevel, "None")),
    { tags: "long/faults" }
  )
})

describe("an empty server with a directory for backups", () => {
  it.live("refuses to begin the cluster that has saved a backup there, but begins another", () =>
    Effect.gen(function*() {
      const root = yield* directory
      const peers = { n1: `http://127.0.0.1:${yield* freePorts(1)}` }
      const backups = join(root, "backups")
      const start = (disk: string, cluster = "titan", backupDir = backups) =>
        Layer.build(Server.layer({ id: "n1", peers, cluster, backupDir, directory: join(root, disk) }))
      const refusal = (disk: string, backupDir?: string) =>
        Effect.scoped(Effect.gen(function*() {
          const server = yield* start(disk, "titan", backupDir)
          const running = Effect.flip(Context.get(server, Server.Server).running)
          const written = Effect.as(Effect.catch(put(server), () => Effect.never), { message: "it has begun" })
          return (yield* Effect.raceFirst(running, written)).message
        }))
      const hasSaved = (): boolean => existsSync(backups) && readdirSync(backups).some((one) => one.endsWith("shot"))
      yield* Effect.scoped(Effect.gen(function*() {
        yield* put(yield* start("first"))
        yield* Effect.repeat(Effect.delay(Effect.sync(hasSaved), 20), { until: (isSaved) => isSaved })
      }))
      const damaged = join(backups, "titan-n1-20590101T000000Z-00000000-1.snapshot")
      writeFileSync(damaged, "damaged")

      for (let i = 0; i < 2; i++) {
        assert.match(yield* refusal("empty"), /titan-n1-.* is a backup of .* snapshot restore/)
      }
      assert.match(yield* refusal("empty", damaged), /could not list .* once without backupDir/)
      yield* Effect.scoped(Effect.flatMap(start("first"), put))
      yield* Effect.scoped(Effect.flatMap(start("other", "second"), put))
    }).pipe(quietly))
})
