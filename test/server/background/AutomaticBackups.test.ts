/** Automatic backups: their timer on a test clock, and whole servers that save and restore them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as BackupFile from "../../../src/layers/storage/backups/BackupFile.ts"
import * as AutomaticBackups from "../../../src/server/background/AutomaticBackups.ts"
import * as Server from "../../../src/server/Server.ts"
import { ReadUnconfirmed } from "../../../src/services/RaftNode.ts"
import { directory, runHere } from "../../cli/titan.ts"
import { bytesOf, some } from "../../layers/backups.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { warnings } from "../../layers/warnings.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const hourMs = 3_600_000

/** Waits for the real disk, without moving the clock. */
const until = Effect.fnUntraced(function*(isDone: () => boolean) {
  while (!isDone()) yield* Effect.promise(() => new Promise((resolve) => setTimeout(resolve, 1)))
})

/** Returns a node with a fixed state, and a directory for its backups. */
const prepare = Effect.gen(function*() {
  const root = yield* directory
  const bytes = yield* bytesOf(some)
  const { snapshot } = yield* Effect.scoped(Effect.gen(function*() {
    writeFileSync(join(root, "state"), bytes)
    return yield* BackupFile.open(join(root, "state"))
  }))
  const cluster = { hasMajority: true, reads: 0 }
  const node: Parameters<typeof AutomaticBackups.run>[0] = {
    read: () =>
      Effect.suspend(() => {
        cluster.reads++
        return cluster.hasMajority ? Effect.succeed(new Uint8Array()) : Effect.fail(new ReadUnconfirmed())
      }),
    takeSnapshot: Effect.succeed(snapshot),
    openSnapshot: Effect.succeed({
      snapshot,
      content: Stream.empty,
      read: (at: number, length: number) => Effect.succeed(bytes.subarray(at, at + length))
    })
  }
  const backups = join(root, "backups")
  const identity = { nodeId: "n1", diskId: "ab".repeat(16) }
  const start = AutomaticBackups.run(node, {
    directory: backups,
    dataDirectory: root,
    everyMs: hourMs,
    keep: 2,
    identity
  })
  /** Returns the hours, minutes and seconds in the names of the files. */
  const times = () => readdirSync(backups).toSorted().map((name) => /T(\d+)Z.*snapshot$/.exec(name)?.[1]).join(" ")
  return { backups, cluster, start, times }
})

describe("the timer of backups", () => {
  it.effect("saves one at the start and one for each interval, and keeps the latest", () =>
    Effect.gen(function*() {
      const { start, times } = yield* prepare
      const state = yield* start
      yield* until(() => state().sizeBytes !== undefined)
      assert.strictEqual(times(), "000000")
      for (const expected of ["000000 010000", "010000 020000"]) {
        yield* TestClock.adjust(hourMs)
        yield* until(() => times() === expected && state().ageMs === 0)
      }
      yield* TestClock.adjust(hourMs - 1)
      assert.deepInclude(state(), { ageMs: hourMs - 1, failures: 0, everyMs: hourMs })
    }).pipe(quietly))

  it.effect("continues the interval after a restart", () =>
    Effect.gen(function*() {
      const { start, times } = yield* prepare
      const started = Effect.tap(start, (state) => until(() => state().sizeBytes !== undefined))
      yield* Effect.scoped(started)
      yield* TestClock.adjust("40 minutes")
      const state = yield* started
      assert.strictEqual(state().ageMs, 40 * 60_000)
      yield* TestClock.adjust("20 minutes")
      yield* until(() => state().ageMs === 0)
      assert.strictEqual(times(), "000000 010000")
    }).pipe(quietly))

  it.effect("does not wait for a backup from the future", () =>
    Effect.gen(function*() {
      const { start, times } = yield* prepare
      yield* TestClock.setTime(20 * hourMs)
      yield* Effect.scoped(Effect.tap(start, (state) => until(() => state().sizeBytes !== undefined)))
      yield* TestClock.setTime(hourMs)
      yield* start
      yield* until(() => times() === "010000 200000")
    }).pipe(quietly))

  it.effect("saves nothing without a majority, and goes on when it is back", () =>
    Effect.gen(function*() {
      const { cluster, start, times } = yield* prepare
      cluster.hasMajority = false
      const state = yield* start
      yield* until(() => cluster.reads > 0)
      yield* TestClock.adjust("30 seconds")
      assert.deepInclude(state(), { ageMs: 30_000, failures: 0 })
      assert.isUndefined(state().sizeBytes)
      cluster.hasMajority = true
      yield* TestClock.adjust("1 second")
      yield* until(() => state().sizeBytes !== undefined)
      assert.strictEqual(times(), "000031")
    }).pipe(quietly))

  it.effect("reports a directory that it can't use, and tries again after growing pauses", () =>
    Effect.gen(function*() {
      const { backups, start, times } = yield* prepare
      const { lines, logged } = warnings()
      writeFileSync(backups, "")
      const state = yield* logged(start)
      yield* until(() => lines.length === 1)
      assert.include(
        lines[0],
        `an automatic backup has failed; the server goes on, and tries again: ${backups} is a file`
      )
      yield* TestClock.adjust("10 seconds")
      yield* until(() => lines.length === 2)
      assert.strictEqual(state().failures, 2)
      assert.isNotEmpty(state().problem)
      rmSync(backups)
      yield* TestClock.adjust("20 seconds")
      yield* until(() => state().failures === 0)
      assert.strictEqual(times(), "000030")
    }))
})

describe("a server with a directory for backups", () => {
  it.live("saves backups that can be restored, and keeps them after the restore", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const root = yield* directory
      const url = `http://127.0.0.1:${port}`
      const backupDir = join(root, "backups")
      const options = { id: "n1", peers: { n1: url }, backupDir, backupKeep: 1 }
      const data = join(root, "n1")
      const writing = Effect.flatMap(KeyValueClient, (store) => store.put("greeting", "hello"))
      yield* Effect.provide(writing, Server.layer({ id: "n1", peers: options.peers, directory: data }))
      mkdirSync(backupDir)
      const saved = () => readdirSync(backupDir).filter((name) => name.endsWith(".snapshot"))
      const scraping = Effect.andThen(
        until(() => saved().length === 1),
        Effect.promise(async () => (await fetch(`${url}/metrics`)).text())
      )
      const metrics = yield* Effect.provide(scraping, Server.layer({ ...options, directory: data, backupEvery: "6h" }))
      assert.include(metrics, "\ntitan_backup_interval_seconds 21600\n")
      assert.include(metrics, "\ntitan_backup_failed_attempts 0\n")

      const [name = ""] = saved()
      const restored = join(root, "restored")
      const args = ["--id", "n1", "--data-dir", restored, "--peer", `n1=${url}`]
      const done = yield* runHere(["snapshot", "restore", join(backupDir, name), ...args])
      assert.strictEqual(done.code, 0, done.stderr)
      const reading = Effect.andThen(
        until(() => saved().some((other) => other !== name)),
        Effect.flatMap(KeyValueClient, (store) => store.get("greeting"))
      )
      const found = yield* Effect.provide(reading, Server.layer({ ...options, directory: restored }))
      assert.strictEqual(new TextDecoder().decode(Option.getOrThrow(found).value), "hello")
      assert.include(saved(), name)
    }).pipe(quietly), { tags: "slow" })

  it.live("refuses settings that would lose backups or save none", () =>
    Effect.gen(function*() {
      const serve = ["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:7100", "--data-dir", "d", "--print-config"]
      for (
        const [flags, message] of [
          ["--backup-dir d", "--backup-dir d: expected a directory outside of --data-dir d"],
          ["--backup-dir d/..b", "expected a directory outside of --data-dir d"],
          ["--backup-every 5min", "--backup-every needs --backup-dir"],
          ["--backup-dir b --backup-every 60", "--backup-every 60: expected a duration of at least 1s"],
          ["--backup-dir b --backup-keep 0", "--backup-keep 0: expected a whole number above 0"]
        ] as const
      ) {
        const { code, stderr } = yield* runHere([...serve, ...flags.split(" ")])
        assert.deepStrictEqual([code, stderr.includes(message)], [2, true], stderr)
      }
      assert.strictEqual((yield* runHere([...serve, "--backup-dir", "d-backups", "--backup-every", "1d"])).code, 0)
    }))
})
