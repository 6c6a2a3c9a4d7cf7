import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Buffer } from "node:buffer"
import * as Numbering from "../../../../src/domain/Numbering.ts"
import type { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveReader from "../../../../src/features/archive/reading/ArchiveReader.ts"
import * as Forks from "../../../../src/features/archive/reading/Forks.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import * as Archived from "../../../simulation/archivedCluster.ts"

const silently = Effect.provideService(References.MinimumLogLevel, "None")

/** Starts two clusters with the same seed at the same time, so that they are copies. */
const startTwins = Effect.fnUntraced(function*(size: number, settings: TestCluster.Options["settings"] = {}) {
  const archive = ArchiveMemory.make()
  const start = Effect.fnUntraced(function*(name: string) {
    const started = yield* Archived.start({ size, seed: 1, skipIdleTime: true, archive, settings, keepMs: 60_000 })
    const store = KeyValueClient.make(started.cluster.client)
    let count = 0
    const put = TestCluster.whileTimePasses(Effect.suspend(() => store.put(`<${name}${++count}>`, "")))
    return { ...started, put }
  })
  const twins = { archive, a: yield* start("a"), b: yield* start("b") }
  yield* TestClock.adjust("3 seconds")
  assert.lengthOf(yield* archive.folders, 1)
  return twins
})

const keysIn = Effect.fnUntraced(function*(archive: Archive["Service"]) {
  const { content, log } = yield* ArchiveReader.open(archive, {})
  const commands = (yield* Stream.runCollect(log.entries)).flat().flatMap(({ payload }) =>
    "bytes" in payload ? [payload.bytes] : []
  )
  const text = Buffer.concat([...yield* Stream.runCollect(content), ...commands]).toString("latin1")
  return [...new Set(text.match(/(?<=<)[ab]\d+(?=>)/g))].toSorted().join()
})

describe("a cluster and its copy with one archive", { tags: "slow", timeout: 120_000 }, () => {
  it.effect.each([1, 3])(
    "each go on in a history of their own, and keep the forked one: %i servers",
    (size) =>
      Effect.gen(function*() {
        const { a, archive, b } = yield* startTwins(size)
        const write = (waitMs: number) => Effect.all([a.put, b.put, TestClock.adjust(waitMs)])
        // Both list before either has uploaded.
        a.faults.delayMsMax = b.faults.delayMsMax = 500
        yield* write(10_000)
        a.faults.delayMsMax = b.faults.delayMsMax = 0
        yield* write(5000)
        const [first = ""] = yield* archive.folders
        const forked = Archived.folderOf(archive, first)
        const ids = (yield* Effect.flip(keysIn(forked))).message.match(/(?<=@)\w+/g) ?? []
        const sides = yield* Effect.forEach(ids, (id) => Effect.flatMap(Forks.side(forked, id), keysIn))
        assert.sameMembers(sides, ["a1", "b1"])
        for (const { cluster, kill, restart, status } of [a, b]) {
          const leader = yield* cluster.awaitLeader
          assert.isDefined(status(leader).forkAgeMs)
          yield* Effect.all([kill(leader), TestClock.adjust(3000), restart(leader)])
        }
        yield* write(200_000)
        const later = (yield* archive.folders).slice(1).map((history) => Archived.folderOf(archive, history))
        assert.sameMembers(yield* Effect.forEach(later, keysIn), ["a1,a2,a3", "b1,b2,b3"])
        assert.deepStrictEqual(Archived.folderOf(archive, first).objects, forked.objects)
        for (const id of a.cluster.ids) assert.deepInclude(a.status(id), { failures: 0, lagMs: 0 })
      }).pipe(silently),
    { tags: "long/seeds" }
  )

  it.effect.each([[1, 30], [3, 30], [3, 0]] as const)(
    "leave the history to the original if the copy starts later: %i servers, %i writes",
    ([size, writes]) =>
      Effect.gen(function*() {
        const { a, archive, b } = yield* startTwins(size, {
          snapshotEntries: 10,
          snapshotGrowthPercent: 0,
          logTailEntriesMax: 2
        })
        b.faults.cutOff = b.cluster.ids
        yield* Effect.all([a.put, Effect.replicateEffect(b.put, writes), TestClock.adjust(2000)])
        yield* Effect.forEach(b.cluster.ids, b.kill)
        b.faults.cutOff = []
        yield* Effect.forEach(b.cluster.ids, b.restart)
        yield* Effect.all([TestClock.adjust("4 minutes"), a.put, TestClock.adjust(2000)])
        const folders = (yield* archive.folders).map((history) => Archived.folderOf(archive, history))
        const copied = Array.from({ length: writes }, (_, i) => `b${i + 1}`).toSorted().join()
        assert.deepStrictEqual(yield* Effect.forEach(folders, keysIn), ["a1,a2", copied])
      }).pipe(silently)
  )
})

describe("a cluster that has begun a new history", { tags: "slow", timeout: 120_000 }, () => {
  it.effect("is followed there by a server that was away", () =>
    Effect.gen(function*() {
      const settings = { snapshotEntries: 10, snapshotGrowthPercent: 0, logTailEntriesMax: 2 }
      const started = yield* Archived.start({ size: 3, seed: 1, skipIdleTime: true, settings })
      const { archive, cluster, faults, kill, restart, status } = started
      const put = TestCluster.whileTimePasses(KeyValueClient.make(cluster.client).put("k", ""))
      yield* Effect.all([put, TestClock.adjust("61 seconds"), put, TestClock.adjust(2000)])
      faults.cutOff = cluster.ids
      yield* Effect.replicateEffect(put, 30)
      // The restart loses entries that the archive lacks.
      yield* Effect.all([cluster.pause("n3"), kill("n1"), kill("n2"), restart("n1"), restart("n2")])
      yield* Effect.replicateEffect(put, 30)
      faults.cutOff = ["n3"]
      yield* TestClock.adjust("5 minutes")
      assert.lengthOf(yield* archive.folders, 2)
      yield* Effect.all([cluster.resume("n3"), put, TestClock.adjust(5000), put])
      faults.cutOff = []
      yield* TestClock.adjust("3 minutes")
      const { index = -1, snapshot } = status(yield* cluster.awaitLeader)
      assert.deepInclude(status("n3"), { index, failures: 0, lagMs: 0 })
      assert.strictEqual(status("n3").snapshot?.index, snapshot?.index)
    }).pipe(silently), { tags: "long/seeds" })
})

describe("a cluster with an own machine that begins again", { tags: "slow", timeout: 120_000 }, () => {
  const Sum = StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })

  it.effect.each([false, true])(
    "leaves a predecessor that is mounted late; earlier uploads failed: %s",
    (hasFailed) =>
      Effect.gen(function*() {
        const live = Effect.fnUntraced(function*(isFull: boolean) {
          const numbering = Numbering.at(yield* Clock.currentTimeMillis)
          const options = { size: 1, numbering, seed: 1, skipIdleTime: true, stateMachine: Sum.layer }
          const { archive, cluster, faults } = yield* Archived.start(options)
          faults.isFull = isFull
          const write = Effect.andThen(
            TestCluster.whileTimePasses(Sum.on(cluster.client).propose(1)),
            TestClock.adjust("5 minutes")
          )
          yield* write
          return { archive, faults, write }
        })
        yield* TestClock.setTime(Date.UTC(2027, 0, 1))
        const lost = yield* Effect.scoped(live(false))
        const { archive, faults, write } = yield* live(hasFailed)
        faults.isFull = false
        archive.objects.clear()
        for (const [name, bytes] of lost.archive.objects) archive.objects.set(name, bytes)
        yield* write
        assert.lengthOf(yield* archive.folders, 2)
      }).pipe(silently)
  )

  it.effect.each([1, 3])("leaves the history of its predecessor: %i servers", (size) =>
    Effect.gen(function*() {
      const archive = ArchiveMemory.make()
      const live = Effect.gen(function*() {
        const numbering = Numbering.at(yield* Clock.currentTimeMillis)
        const { cluster, kill, restart, status } = yield* Archived.start({
          size,
          numbering,
          seed: 1,
          skipIdleTime: true,
          archive,
          stateMachine: Sum.layer
        })
        // The feature level stays at 0 while a member is missing.
        if (size > 1) yield* kill("n3")
        yield* TestCluster.whileTimePasses(Sum.on(cluster.client).propose(1))
        yield* TestClock.adjust("5 minutes")
        const leader = yield* cluster.awaitLeader
        const { forkAgeMs } = status(leader)
        yield* Effect.all([kill(leader), restart(leader), TestClock.adjust("5 minutes")])
        return forkAgeMs
      })
      yield* TestClock.setTime(Date.UTC(2027, 0, 1))
      assert.isUndefined(yield* Effect.scoped(live))
      const [history = ""] = yield* archive.folders
      const before = Archived.folderOf(archive, history).objects
      assert.isDefined(yield* live, "the new history raises no alert")
      assert.lengthOf(yield* archive.folders, 2)
      assert.deepStrictEqual(Archived.folderOf(archive, history).objects, before)
      assert.include((yield* Effect.flip(ArchiveReader.open(archive, {}))).message, "several clusters")
    }).pipe(silently))
})
