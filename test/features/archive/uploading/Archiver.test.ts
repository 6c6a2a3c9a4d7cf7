/** What the servers of a test cluster upload, and when. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as TestClock from "effect/testing/TestClock"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveReader from "../../../../src/features/archive/reading/ArchiveReader.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import * as Archived from "../../../simulation/archivedCluster.ts"

const { whileTimePasses } = TestCluster

const silently = Effect.provideService(References.MinimumLogLevel, "None")

const counting = { command: Schema.Int, state: Schema.Int, initial: 0, apply: (a: number, b: number) => a + b }
const counter = StateMachine.reducer(counting)

const hourMs = 3_600_000

const settings = { snapshotEntries: 10, snapshotGrowthPercent: 0, logTailEntriesMax: 2 }

const start = Effect.fnUntraced(function*(options: Partial<Archived.Options> = {}) {
  const started = yield* Archived.start({ size: 3, seed: 1, settings, skipIdleTime: true, ...options })
  const store = KeyValueClient.make(started.cluster.client)
  /** Returns the revision of the last write. */
  const putAll = Effect.fnUntraced(function*(count: number, value: string) {
    for (let i = 1; i < count; i++) yield* store.put("k", value)
    return (yield* store.put("k", value)).revision
  })
  const put = (count = 1, value = "") => whileTimePasses(putAll(count, value))
  yield* put()
  yield* TestClock.adjust("2 seconds")
  const ends = Effect.map(Archived.periodsIn(started.archive), (periods) => periods.map(({ last }) => last))
  const names = (kind: string) => [...started.archive.objects.keys()].filter((name) => name.endsWith(kind))
  /** Deletes logs whose entries the server no longer has. */
  const loseLogs = Effect.gen(function*() {
    yield* Effect.andThen(put(30), TestClock.adjust("61 seconds"))
    for (const name of names(".log")) started.archive.objects.delete(name)
  })
  return { ...started, put, loseLogs, ends, names, leader: yield* started.cluster.awaitLeader }
})

describe("the archive", { tags: "slow", timeout: 120_000 }, () => {
  it.effect("gets a base after a switch of versions, so that a restore runs no conversion again", () =>
    Effect.gen(function*() {
      const next = StateMachine.reducer({ ...counting, version: 2 })
      const times = (factor: number) => ({
        machines: { counter: StateMachine.upgrade(counter, next, { state: (total) => factor * total }) }
      })
      const { archive, cluster, ends, restartWith, stop } = yield* start({ machines: { counter } })
      const deploy = (id: string) => Effect.all([stop(id), restartWith(id, times(100)), TestClock.adjust("5 seconds")])
      yield* whileTimePasses(counter.on(cluster.client, "counter").propose(5))
      // The last server is a follower, so no leader starts after the switch.
      const waiting = new Set(cluster.ids)
      while (waiting.size > 0) {
        const leader = yield* whileTimePasses(cluster.awaitLeader)
        const [id = ""] = waiting.has(leader) ? [leader] : waiting
        waiting.delete(id)
        yield* deploy(id)
      }
      yield* whileTimePasses(next.on(cluster.client, "counter").propose(1))
      yield* TestClock.adjust("5 seconds")
      const client = yield* Archived.restore(archive, Math.max(...yield* ends), { size: 1, seed: 2, ...times(1000) })
      assert.strictEqual(yield* whileTimePasses(next.on(client, "counter").read()), 501)
    }).pipe(silently))

  it.effect("has a write within a second, and gets no upload from an idle cluster", () =>
    Effect.gen(function*() {
      const { ends, leader, put, requests, status } = yield* start()
      const revision = yield* put(3)
      yield* TestClock.adjust(900)
      assert.deepStrictEqual(yield* ends, [revision])
      assert.deepStrictEqual(Struct.omit(status(leader), ["listAgeMs", "snapshot"]), {
        location: "memory",
        keepMs: Archived.dayMs,
        index: revision,
        lagMs: 0,
        failures: 0
      })
      yield* TestClock.adjust("5 minutes")
      requests.length = 0
      yield* TestClock.adjust("1 hour")
      assert.deepStrictEqual(requests, [`${leader} list`, `${leader} list`])
    }))

  it.effect("gets the requests and bytes that the manual states for a month", () =>
    Effect.gen(function*() {
      const memory = ArchiveMemory.make()
      let bytes = 0
      const archive: typeof memory = {
        ...memory,
        put: (name, sizeBytes, content) =>
          Effect.andThen(Effect.sync(() => bytes += sizeBytes), memory.put(name, sizeBytes, content))
      }
      const { put, requests } = yield* start({ archive, settings: {} })
      requests.length = bytes = 0
      for (let i = 0; i < 7200; i++) yield* Effect.andThen(put(1, "x".repeat(100)), TestClock.adjust(500))
      const inMonth = (method: string) => 720 * requests.filter((one) => one.endsWith(method)).length
      const stored = [...memory.objects.values()].reduce((sum, { length }) => sum + length, 0)
      const millions = ["put", "get", "remove", "list"].map((method) => (inMonth(method) / 1e6).toFixed(1))
      const gigabytes = [bytes, stored].map((inHour) => (720 * inHour / 1e9).toFixed(1))
      assert.deepStrictEqual([millions, gigabytes], [["3.4", "3.4", "3.4", "0.3"], ["3.1", "1.1"]])
    }), { tags: "long/seeds", timeout: 600_000 })

  it.effect("gets compacted entries from the next leader, and shows its lag while it is away", () =>
    Effect.gen(function*() {
      const { cluster, ends, faults, kill, leader, names, put, status } = yield* start()
      faults.cutOff = cluster.ids
      yield* put(40)
      yield* TestClock.adjust("5 seconds")
      assert.closeTo(status(leader).lagMs, 5000, 500)
      assert.match(status(leader).problem ?? "", /^could not upload the log to the archive: no route$/)
      yield* kill(leader)
      faults.cutOff = []
      const revision = yield* put()
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual([yield* ends, names(".snapshot").length], [[revision], 1])
    }).pipe(silently))

  it.effect("gets entries from a follower if the leader can't reach it", () =>
    Effect.gen(function*() {
      const { ends, faults, leader, put } = yield* start()
      faults.cutOff = [leader]
      const revision = yield* put(40)
      yield* TestClock.adjust("130 seconds")
      assert.deepStrictEqual(yield* ends, [revision])
    }).pipe(silently))

  it.effect("has a reported gap and a new base if the entries don't fit into memory", () =>
    Effect.gen(function*() {
      const limited = { ...settings, snapshotBytes: 1 << 20, logBytesMax: 32 << 20 }
      const { cluster, ends, faults, kill, put, restart, status } = yield* start({ size: 1, settings: limited })
      const [before = 0] = yield* ends
      faults.isFull = true
      let revision = 0
      for (let i = 0; i < 4; i++) {
        revision = yield* put(10, "x".repeat(500_000))
        yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      }
      faults.isFull = false
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(yield* ends, [before, revision])
      assert.deepInclude(status("n1"), { index: revision, lagMs: 0, failures: 0 })
      assert.strictEqual(status("n1").gap?.afterIndex, before)
      yield* Effect.andThen(kill("n1"), restart("n1"))
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual(status("n1").gap?.afterIndex, before)
    }).pipe(silently))

  it.effect("goes on in a history whose names have no hashes", () =>
    Effect.gen(function*() {
      const { archive, ends, names, put, restart, stop } = yield* start({ size: 1, settings: {} })
      yield* Effect.andThen(put(3), stop("n1"))
      const hashed = [...archive.objects]
      archive.objects.clear()
      for (const [name, bytes] of hashed) archive.objects.set(name.replace(/(-[0-9a-f]{12})+\./, "."), bytes)
      const revision = yield* Effect.tap(Effect.andThen(restart("n1"), put()), () => TestClock.adjust("2 seconds"))
      assert.deepStrictEqual([yield* ends, names(".snapshot").length], [[revision], 1])
      assert.strictEqual((yield* ArchiveReader.open(archive, {})).log.last.index, revision)
    }))

  it.effect("gets the last writes of a server that stops", () =>
    Effect.gen(function*() {
      const { ends, faults, put, stop } = yield* start({ size: 1 })
      faults.cutOff = ["n1"]
      const revision = yield* Effect.tap(put(5), () => TestClock.adjust("2 seconds"))
      faults.cutOff = []
      assert.notDeepEqual(yield* ends, [revision])
      yield* stop("n1")
      assert.deepStrictEqual(yield* ends, [revision])
    }).pipe(silently))

  it.effect("begins again and reports the loss if somebody empties it", () =>
    Effect.gen(function*() {
      const { archive, ends, put, status } = yield* start({ size: 1 })
      archive.objects.clear()
      yield* TestClock.adjust("1 minute")
      const revision = yield* Effect.tap(put(), () => TestClock.adjust("2 seconds"))
      assert.deepStrictEqual(yield* ends, [revision])
      assert.isDefined(status("n1").gap)
    }).pipe(silently))

  it.effect("reports that it was emptied even if it had an older gap", () =>
    Effect.gen(function*() {
      const { archive, faults, loseLogs, put, status } = yield* start({ size: 1 })
      yield* Effect.all([loseLogs, put(), TestClock.adjust("10 minutes")])
      assert.isAbove(status("n1").gap?.ageMs ?? 0, 60_000)
      archive.objects.clear()
      faults.isFull = true
      yield* Effect.andThen(put(), TestClock.adjust("2 seconds"))
      assert.isBelow(status("n1").gap?.ageMs ?? Infinity, 60_000)
    }).pipe(silently))

  it.effect(
    "expires objects and keeps its lag while it is too full for the base after a gap",
    () =>
      Effect.gen(function*() {
        const { faults, loseLogs, names, put, status } = yield* start({ size: 1, keepMs: 4 * hourMs })
        for (let i = 0; i < 3; i++) yield* Effect.andThen(put(), TestClock.adjust(hourMs + 1000))
        yield* loseLogs
        faults.isFull = true
        yield* put()
        yield* TestClock.adjust(6 * hourMs)
        assert.lengthOf(names(".snapshot"), 1)
        // The lost entries were 61 seconds old.
        assert.closeTo(status("n1").lagMs, 6 * hourMs + 61_000, 10_000)
      }).pipe(silently),
    { tags: "long/seeds" }
  )

  it.effect.each([[{}, 1], [{ counter }, 2]] as const)(
    "gets a base after a restart only with own machines: case %#",
    ([machines, bases]) =>
      Effect.gen(function*() {
        const { names, put, restart, stop } = yield* start({ size: 1, machines })
        yield* Effect.andThen(put(), stop("n1"))
        yield* Effect.andThen(restart("n1"), TestClock.adjust("5 seconds"))
        yield* Effect.andThen(put(), TestClock.adjust("5 seconds"))
        assert.lengthOf(names(".snapshot"), bases)
      })
  )

  it.effect("restores a time among entries that were uploaded after a restart", () =>
    Effect.gen(function*() {
      const { archive, faults, kill, put, restart } = yield* start({ size: 1, settings: {} })
      faults.cutOff = ["n1"]
      const revision = yield* Effect.tap(put(5), () => TestClock.adjust("10 minutes"))
      const timeMs = yield* Clock.currentTimeMillis
      yield* Effect.andThen(TestClock.adjust(1), put(5))
      yield* Effect.andThen(kill("n1"), TestClock.adjust("1 second"))
      faults.cutOff = []
      yield* Effect.andThen(restart("n1"), TestClock.adjust("5 seconds"))
      assert.strictEqual((yield* ArchiveReader.open(archive, { timeMs })).log.last.index, revision)
    }).pipe(silently))

  it.effect.each(["isolated", "paused", "killed"] as const)(
    "restores a time among entries that a follower got late: %s",
    (fault) =>
      Effect.gen(function*() {
        const started = yield* start({ settings: {}, skipIdleTime: false })
        const { archive, cluster, faults, leader, put } = started
        const id = cluster.ids.find((one) => one !== leader) ?? assert.fail()
        const { begin, end } = {
          isolated: { begin: cluster.isolate, end: () => cluster.heal },
          paused: { begin: cluster.pause, end: cluster.resume },
          killed: { begin: started.kill, end: started.restart }
        }[fault]
        const write = Effect.gen(function*() {
          const revision = yield* Effect.tap(put(), () => TestClock.adjust("2 seconds"))
          return { revision, timeMs: (yield* Clock.currentTimeMillis) - 1 }
        })
        faults.cutOff = cluster.ids.filter((one) => one !== id)
        yield* begin(id)
        const missed = yield* Effect.andThen(write, write)
        yield* Effect.andThen(end(id), TestClock.adjust("3 seconds"))
        const seen = yield* Effect.tap(write, () => write)
        yield* whileTimePasses(cluster.node(leader).transferLeadership(id))
        yield* TestClock.adjust("2 seconds")
        const at = (timeMs: number) => Effect.map(ArchiveReader.open(archive, { timeMs }), ({ log }) => log.last.index)
        assert.strictEqual(yield* at(missed.timeMs), missed.revision)
        assert.strictEqual(yield* at(seen.timeMs), seen.revision)
      }).pipe(silently)
  )

  it.effect("has its small logs merged, and a damaged one replaced", () =>
    Effect.gen(function*() {
      const { archive, ends, names, put } = yield* start({ size: 1, settings: {} })
      let revision = 0
      for (let i = 0; i < 70; i++) {
        revision = yield* put()
        yield* TestClock.adjust("1 second")
        if (i === 5) archive.objects.get(names(".log")[2] ?? "")?.fill(0, 20, 40)
      }
      assert.isBelow(names(".log").length, 15)
      assert.deepStrictEqual(yield* ends, [revision])
      const client = yield* Archived.restore(archive, revision, { size: 1, seed: 1 })
      assert.deepInclude(
        yield* whileTimePasses(KeyValueClient.make(client).range("k")).pipe(Effect.map(({ items }) => items[0])),
        { revision }
      )
    }).pipe(silently), { tags: "long/seeds" })

  it.effect("keeps the time that it should, also if the clock jumps by a year", () =>
    Effect.gen(function*() {
      const { archive, cluster, put } = yield* start({ size: 1, keepMs: 4 * hourMs })
      const revisions: Array<number> = []
      for (let hour = 0; hour < 10; hour++) {
        revisions.push(yield* put())
        yield* TestClock.adjust(hourMs + 1000)
      }
      const first = Effect.map(Archived.periodsIn(archive), ([period]) => period?.first ?? 0)
      assert.isAtMost(yield* first, revisions[6] ?? 0)
      assert.isAtLeast(yield* first, revisions[4] ?? 0)
      cluster.processes.get("n1")?.setWallClock(365 * Archived.dayMs)
      yield* put()
      yield* TestClock.adjust(hourMs)
      assert.isAtMost(yield* first, revisions[9] ?? 0)
    }).pipe(silently), { tags: "long/seeds" })

  it.effect("keeps the history of another cluster with the same id", () =>
    Effect.gen(function*() {
      const { archive, put, stop } = yield* start({ size: 1 })
      yield* put(5)
      yield* stop("n1")
      const before = [...archive.objects]
      const other = yield* start({ size: 1, seed: 2, archive, keepMs: 60_000 })
      for (let hour = 0; hour < 4; hour++) yield* Effect.andThen(other.put(), TestClock.adjust("61 minutes"))
      assert.includeDeepMembers([...archive.objects], before)
      assert.lengthOf(yield* archive.folders, 2)
    }).pipe(silently), { tags: "long/seeds" })

  it.effect.each([0, 10])(
    "has a new history for a copy of a server that has written %i other entries",
    (count) =>
      Effect.gen(function*() {
        // The same seed gives the same timeline, as a copy of the directory does.
        const copy = yield* start({ size: 1, settings: {} })
        const { archive, ends, put, stop } = yield* start({ size: 1, settings: {} })
        yield* put(5, "original")
        yield* stop("n1")
        copy.faults.cutOff = ["n1"]
        if (count > 0) yield* copy.put(count, "copy")
        yield* copy.kill("n1")
        copy.archive.objects.clear()
        for (const [name, bytes] of archive.objects) copy.archive.objects.set(name, bytes)
        copy.faults.cutOff = []
        yield* copy.restart("n1")
        yield* Effect.andThen(copy.put(), TestClock.adjust("5 seconds"))
        yield* Effect.andThen(copy.kill("n1"), copy.restart("n1"))
        const revision = yield* Effect.tap(copy.put(10), () => TestClock.adjust("5 seconds"))
        assert.includeDeepMembers([...copy.archive.objects], [...archive.objects])
        const [history = "", fork = "", ...others] = yield* copy.archive.folders
        assert.deepStrictEqual([fork.slice(0, -12), others], [`${history}-fork-`, []])
        assert.deepStrictEqual(yield* copy.ends, [...yield* ends, revision])

        // The operator deletes the old history.
        const { objects } = copy.archive
        for (const name of objects.keys()) if (name.startsWith(`${history}/`)) objects.delete(name)
        yield* Effect.andThen(copy.kill("n1"), copy.restart("n1"))
        yield* Effect.andThen(copy.put(), TestClock.adjust("5 seconds"))
        assert.deepStrictEqual(yield* copy.archive.folders, [fork])
      }).pipe(silently)
  )
})

describe.each([
  ["the store", {}],
  ["an own machine", { stateMachine: counter.layer }]
])("the archive of %s", { tags: "slow", timeout: 120_000 }, (_, program) => {
  const startOne = Effect.fnUntraced(function*(options: Partial<Archived.Options> = {}) {
    const started = yield* Archived.start({ size: 1, seed: 1, settings, skipIdleTime: true, ...program, ...options })
    const { client } = started.cluster
    const request: Effect.Effect<unknown, unknown> = "stateMachine" in program
      ? counter.on(client).propose(1)
      : KeyValueClient.make(client).put("k", "")
    const write = Effect.andThen(whileTimePasses(request), TestClock.adjust("2 seconds"))
    yield* write
    return { ...started, write }
  })

  it.effect.each([false, true])(
    "reports a gap after a restart only if it is empty: %s",
    (isEmpty) =>
      Effect.gen(function*() {
        // Only the timestamps in the log show the earlier archive, so the log must keep some.
        const { archive, restart, status, stop } = yield* startOne({ settings: { ...settings, logTailEntriesMax: 10 } })
        yield* stop("n1")
        if (isEmpty) archive.objects.clear()
        yield* Effect.andThen(restart("n1"), TestClock.adjust("5 seconds"))
        assert.strictEqual(status("n1").gap !== undefined, isEmpty)
      }).pipe(silently)
  )

  it.effect("gets a base after a restart only if the rules may have changed", () =>
    Effect.gen(function*() {
      const { archive, restart, stop, write } = yield* startOne()
      yield* Effect.all([write, stop("n1"), restart("n1"), TestClock.adjust("5 seconds")])
      const bases = [...archive.objects.keys()].filter((name) => name.endsWith(".snapshot"))
      assert.lengthOf(bases, "stateMachine" in program ? 2 : 1)
    }))

  it.effect("gets no history inside of another, and a restore overlooks none there", () =>
    Effect.gen(function*() {
      const { archive } = yield* startOne()
      const [history = ""] = yield* archive.folders
      const outer = Archived.folderOf(archive, history)
      const { status } = yield* startOne({ seed: 2, archive: outer })
      assert.include(status("n1").problem, "the folder above it")
      for (const [name, bytes] of archive.objects) outer.objects.set(name, bytes)
      assert.include((yield* Effect.flip(ArchiveReader.open(outer, {}))).message, `memory/${history}`)
    }).pipe(silently))
})
