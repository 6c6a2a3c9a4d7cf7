/**
 * Grows a tree of clusters by restores, copies and empty restarts, all with one archive.
 *
 * @module-tag long/seeds
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { advisedArchive } from "../../src/cli/data/OtherHistories.ts"
import { type Archive, ArchiveError } from "../../src/features/archive/Archive.ts"
import * as ObjectNames from "../../src/features/archive/formats/ObjectNames.ts"
import * as ArchiveMemory from "../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveReader from "../../src/features/archive/reading/ArchiveReader.ts"
import * as UsedRevisions from "../../src/features/archive/reading/UsedRevisions.ts"
import { Draws } from "../../src/testing/Draws.ts"
import { whileTimePasses } from "../../src/testing/TestCluster.ts"
import type { Memory } from "./archivedCluster.ts"
import * as Tree from "./archiveTree.ts"

/** Each write adds a key that no other cluster writes. */
interface Write {
  readonly key: string
  readonly revision: number
  /** The time of the answer. No other write is under way then. */
  readonly timeMs: number
}

interface Cluster {
  readonly directories: Tree.Directories
  /** Includes those that it has inherited. */
  readonly writes: Array<Write>
  /** The `--archive` that its restore has printed. */
  readonly advised?: string
  running?: Tree.Running | undefined
  isCutOff?: boolean
}

interface World {
  readonly archive: Memory
  readonly draws: Draws
  readonly clusters: Array<Cluster>
  readonly writes: Array<Write>
  readonly uploaders: Map<string, Cluster>
}

const keysOf = (all: ReadonlyArray<{ readonly key: string }>): string => all.map(({ key }) => key).join()

const write = Effect.fnUntraced(function*({ archive, draws, uploaders, writes }: World, cluster: Cluster) {
  const { view } = yield* Tree.locate(archive, cluster.advised ?? archive.location)
  const put: Archive["Service"]["put"] = (name, ...rest) =>
    Effect.map(view.put(name, ...rest), () => void uploaders.set(name, cluster))
  const seen = Tree.reachable({ ...view, put }, () => cluster.isCutOff === true)
  cluster.running ??= yield* Tree.start(cluster.directories, draws.below(2 ** 30), seen)
  const key = `k${1000 + writes.length}`
  const { revision } = yield* cluster.running.put(key)
  const written = { key, revision, timeMs: yield* Clock.currentTimeMillis }
  cluster.writes.push(written)
  writes.push(written)
  yield* Effect.sleep(draws.pick([5, 300, 1200]))
  return revision
})

const kill = (cluster: Cluster): Effect.Effect<void> =>
  Effect.map(cluster.running?.kill ?? Effect.void, () => void (cluster.running = undefined))

const isArchived = ({ running, writes }: Cluster): boolean =>
  running !== undefined && running.archivedIndex() >= (writes.at(-1)?.revision ?? 0)

interface Choice {
  readonly location: string
  readonly opened: ArchiveReader.Opened
  /** The cluster that has uploaded the end of the chosen location. */
  readonly cluster: Cluster
}

/** Follows every location that a refusal names, and returns those that have the moment. */
const choices = Effect.fnUntraced(function*(
  world: World,
  moment: ArchiveReader.Moment,
  location: string
): Effect.fn.Return<ReadonlyArray<Choice>, ArchiveError> {
  const { prefix, view } = yield* Tree.locate(world.archive, location)
  const opened = yield* Effect.catch(ArchiveReader.open(view, moment), Effect.succeed)
  if (opened instanceof ArchiveError) {
    assert.strictEqual(opened.reason, "NotRestorable", opened.message)
    const named = opened.message.match(/(?<=^ {2})memory\/[\w.@-]+/gm) ?? []
    if (named.length === 0) assert.match(opened.message, /You can restore these periods:\n|--at-revision/)
    assert.notInclude(named, location)
    for (const first of named.flatMap((one) => ObjectNames.forkedFrom(one.slice("memory/".length)) ?? [])) {
      assert.include(opened.message, `, forked from ${first}, on n1`)
    }
    return (yield* Effect.forEach(named, (one) => choices(world, moment, one))).flat()
  }
  if (prefix === "") assert.lengthOf(yield* view.folders, 1, "the restore has chosen a history")
  const bases = yield* Stream.runCollect(ObjectNames.bases(view, opened.history))
  const logs = yield* Stream.runCollect(ObjectNames.logs(view, opened.history, bases.at(-1)?.index))
  const name = prefix + (logs.at(-1) ?? bases.at(-1))?.name
  return [{ location: view.location, opened, cluster: world.uploaders.get(name) ?? assert.fail(name) }]
})

/** Restores a cluster, and compares its keys with the record of the chosen one. */
const restore = Effect.fnUntraced(
  function*({ archive, draws }: World, choice: Choice, moment: ArchiveReader.Moment, size: number) {
    const { cluster, location, opened } = choice
    const { index = opened.log.last.index, timeMs } = moment
    const writes = cluster.writes.filter((one) => timeMs === undefined ? one.revision <= index : one.timeMs <= timeMs)
    const directories = yield* Tree.restore(archive, opened, size)
    const { items } = yield* Tree.start(Tree.copy(directories), draws.below(2 ** 30))
    assert.strictEqual(keysOf(yield* items), keysOf(writes), `${opened.folder} at ${JSON.stringify(moment)}`)
    const advised = advisedArchive(location, opened, yield* UsedRevisions.list(archive))
    return { directories, writes, advised: advised ?? assert.fail(`a restore of ${location} names no archive`) }
  },
  Effect.scoped
)

const drawMoment = ({ draws, writes }: World): ArchiveReader.Moment => {
  const { revision, timeMs } = draws.pick(writes)
  return draws.pick([{ timeMs: timeMs + 1 }, { timeMs: timeMs + 1 }, { index: revision }, {}])
}

const addRestored = Effect.fnUntraced(function*(world: World) {
  const { archive, clusters, draws, writes } = world
  const moment = drawMoment(world)
  const found = yield* choices(world, moment, archive.location)
  if (found.length === 0) return
  const cluster = yield* restore(world, draws.pick(found), moment, draws.pick([1, 1, 1, 3]))
  clusters.push(cluster)
  const highest = Math.max(...writes.map(({ revision }) => revision))
  assert.isAbove(yield* write(world, cluster), highest, "a fencing token has gone back")
  // Later restores can pass only the clusters that have reached the archive.
  yield* Effect.sleep(2000)
  const { history, revision } = cluster.directories.origin
  const { message } = yield* Effect.flip(ArchiveReader.open(archive, moment))
  assert.include(message, `Z from revision ${revision} of ${history}, on n1=http://n1`)
})

/** The copy starts at once, or as an old copy when a later step writes to it. */
const addCopy = Effect.fnUntraced(function*(world: World, original: Cluster) {
  yield* kill(original)
  const copy = { directories: Tree.copy(original.directories), writes: [...original.writes] }
  world.clusters.push(copy)
  for (let left = world.draws.below(6); left > 0; left--) yield* write(world, world.draws.pick([original, copy]))
})

/** The first cluster's servers start again with empty disks, and so with its id. */
const addEmpty = Effect.fnUntraced(function*(world: World) {
  const cluster = { directories: Tree.empty(1), writes: [] }
  world.clusters.push(cluster)
  yield* write(world, cluster)
})

const grow = Effect.fnUntraced(function*(world: World) {
  const { clusters, draws } = world
  const cluster = draws.pick(clusters)
  yield* draws.pick([
    addRestored(world),
    addRestored(world),
    addCopy(world, cluster),
    addCopy(world, cluster),
    addEmpty(world),
    kill(cluster),
    Effect.sync(() => void (cluster.isCutOff = cluster.isCutOff !== true))
  ])
  for (let left = draws.below(4); left > 0; left--) yield* write(world, draws.pick(clusters))
})

const simulate = Effect.fnUntraced(function*(seed: number, steps: number) {
  const root = { directories: Tree.empty(1), writes: [] }
  const archive = ArchiveMemory.make()
  const world: World = { archive, draws: new Draws(seed), clusters: [root], writes: [], uploaders: new Map() }
  const restoreAll = (moment: ArchiveReader.Moment) =>
    Effect.flatMap(
      choices(world, moment, archive.location),
      (found) => Effect.forEach(found, (one) => whileTimePasses(restore(world, one, moment, 1)))
    )
  yield* TestClock.setTime(Tree.startMs)
  yield* whileTimePasses(write(world, root))
  yield* TestClock.adjust("2 seconds")
  for (let step = 0; step < steps; step++) yield* whileTimePasses(grow(world))

  yield* whileTimePasses(addEmpty(world))
  for (const cluster of world.clusters) cluster.isCutOff = false
  for (const cluster of world.clusters) yield* whileTimePasses(write(world, cluster))
  for (let seconds = 0; world.clusters.some(({ running }) => running !== undefined); seconds += 2) {
    assert.isBelow(seconds, 300, "a cluster doesn't reach the archive")
    yield* TestClock.adjust("2 seconds")
    for (const cluster of world.clusters.filter(isArchived)) yield* whileTimePasses(kill(cluster))
  }
  // Refusing everything must not pass.
  const ends = (yield* restoreAll({})).map(({ writes }) => keysOf(writes))
  for (const { writes } of world.clusters) assert.include(ends, keysOf(writes), "a cluster's end can't be restored")
  for (let step = 0; step < steps; step++) yield* restoreAll(drawMoment(world))
}, Effect.provideService(References.MinimumLogLevel, "None"))

describe("a restore has the state of the chosen cluster, or says what to choose", { timeout: 120_000 }, () => {
  for (let seed = 1; seed <= 12; seed++) {
    const isOwn = seed % 2 === 0
    it.effect(
      `seed ${seed}, with ${isOwn ? "an own machine" : "the store"}`,
      () => Effect.provideService(simulate(seed, seed <= 2 ? 6 : 12), Tree.IsOwn, isOwn),
      { tags: seed <= 2 ? "slow" : "long/seeds" }
    )
  }
})
