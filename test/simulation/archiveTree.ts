/** Clusters that share one archive, and that descend from each other by restores and copies. */
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scheduler from "effect/Scheduler"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { type Archive, ArchiveError } from "../../src/features/archive/Archive.ts"
import type * as ArchiveReader from "../../src/features/archive/reading/ArchiveReader.ts"
import * as Forks from "../../src/features/archive/reading/Forks.ts"
import * as UsedRevisions from "../../src/features/archive/reading/UsedRevisions.ts"
import * as Archiver from "../../src/features/archive/uploading/Archiver.ts"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import type { Origin } from "../../src/layers/storage/backups/Origin.ts"
import * as Restore from "../../src/layers/storage/backups/Restore.ts"
import { MemoryDisk } from "../../src/layers/storage/MemoryDisk.ts"
import * as StorageMemory from "../../src/layers/storage/StorageMemory.ts"
import * as Connection from "../../src/services/client/Connection.ts"
import { BatchClock } from "../../src/services/node/own-entries/BatchTimes.ts"
import * as RaftClient from "../../src/services/RaftClient.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { firstLevel } from "../../src/support/Features.ts"
import { Servers } from "../../src/testing/programs/Servers.ts"
import { dayMs, type Memory } from "./archivedCluster.ts"

export const startMs = Date.UTC(2027, 0, 1)

/** A program's own machine, which runs without the store and so without a timeline. */
const Keys = StateMachine.make({
  command: Schema.String,
  result: Schema.Struct({ revision: Schema.Int }),
  query: Schema.Void,
  answer: Schema.Array(Schema.Struct({ key: Schema.String })),
  state: Schema.Array(Schema.String),
  initial: [],
  apply: (keys, key, { index }) => ({ state: [...keys, key], result: { revision: index } }),
  respond: (keys) => keys.map((key) => ({ key }))
})

/** True if all clusters run `Keys`. */
export const IsOwn = Context.Reference("test/archiveTree/IsOwn", { defaultValue: () => false })

/** The data directories of a cluster. */
export interface Directories {
  readonly disks: ReadonlyArray<StorageMemory.Disk>
  readonly origin?: Origin | undefined
}

const idsOf = (size: number): ReadonlyArray<string> => Array.from({ length: size }, (_, i) => `n${i + 1}`)

export const empty = (size: number, clusterId = "root"): Directories => ({
  disks: idsOf(size).map((nodeId) => StorageMemory.makeDisk({ clusterId, nodeId }))
})

export const copy = ({ disks, origin }: Directories): Directories => ({
  origin,
  disks: disks.map((disk) => {
    const data = Object.entries(disk).filter(([, value]) => typeof value !== "function" && !Effect.isEffect(value))
    const own = { entries: [...disk.durable().entries], pending: [], holder: undefined }
    return Object.assign(new MemoryDisk(disk.identity, 0), Object.fromEntries(data), own)
  })
})

/** Writes what `titan snapshot restore` writes. */
export const restore = Effect.fnUntraced(function*(archive: Memory, opened: ArchiveReader.Opened, size: number) {
  const restoredAtMs = yield* Clock.currentTimeMillis
  const revision = opened.log.last.index
  const source = { clusterId: opened.head.clusterId, last: opened.log.last }
  const forHistories = UsedRevisions.toSkip(yield* UsedRevisions.list(archive), revision, restoredAtMs)
  const options = {
    urls: new Map(idsOf(size).map((id) => [id, `http://${id}`])),
    skippedIndices: Math.max(Restore.toSkip(source, restoredAtMs) ?? 0, forHistories),
    restoredAtMs,
    levelMin: (yield* IsOwn) ? 0 : firstLevel.timelines
  }
  const beginning = Restore.planBeginning(opened, options)
  const clusterId = Restore.deriveClusterId(opened, beginning, options)
  const { disks } = empty(size, clusterId)
  for (const disk of disks) {
    yield* Effect.provide(Restore.begin(opened, beginning), StorageMemory.layer({ disk }), { local: true })
  }
  return { disks, origin: { version: 1, clusterId, history: opened.folder, revision } } satisfies Directories
})

/** Opens a location as the command line does. `prefix` completes the names of its objects. */
export const locate = Effect.fnUntraced(function*(archive: Memory, given: string) {
  const { location, side } = Forks.parse(given)
  if (location === archive.location) return { view: archive as Archive["Service"], prefix: "" }
  const prefix = `${location.slice(archive.location.length + 1)}/`
  const folder: Archive["Service"] = {
    location,
    folders: Effect.succeed(["base", "log"]),
    get: (name) => archive.get(prefix + name),
    list: (name, after) =>
      Stream.map(
        archive.list(prefix + name, after && prefix + after),
        (one) => ({ ...one, name: one.name.slice(prefix.length) })
      ),
    put: () => assert.fail(`${location} is a history, and so only for reading`),
    remove: () => assert.fail(`${location} is a history, and so only for reading`)
  }
  return { view: side === undefined ? folder : yield* Forks.side(folder, side), prefix }
})

class GivenServers extends Servers {
  nowMs = startMs

  protected override get nextMs(): number {
    return this.nowMs
  }

  startOn({ disks }: Directories): Effect.Effect<void> {
    return this.begin(new Map(disks.map((disk) => [disk.identity.nodeId, disk])))
  }
}

/** Returns the archive as a cluster sees it that may be cut off. */
export const reachable = (archive: Archive["Service"], isCutOff: () => boolean): Archive["Service"] => {
  const route = Effect.suspend(() =>
    isCutOff() ? Effect.fail(new ArchiveError({ reason: "Failed", message: "no route" })) : Effect.void
  )
  return {
    location: archive.location,
    folders: Effect.andThen(route, archive.folders),
    put: (...object) => Effect.andThen(route, () => archive.put(...object)),
    get: (name) => Stream.unwrap(Effect.as(route, archive.get(name))),
    list: (...place) => Stream.unwrap(Effect.as(route, archive.list(...place))),
    remove: (name) => Effect.andThen(route, archive.remove(name))
  }
}

export interface Running {
  readonly put: (key: string) => Effect.Effect<{ readonly revision: number }, unknown>
  readonly items: Effect.Effect<ReadonlyArray<{ readonly key: string }>, unknown>
  /** Returns the highest index that a server reports as restorable. */
  readonly archivedIndex: () => number
  /** Ends the servers without a last upload. */
  readonly kill: Effect.Effect<void>
}

export const start = Effect.fnUntraced(function*(directories: Directories, seed: number, archive?: Archive["Service"]) {
  const outside = Effect.runForkWith(yield* Effect.context<never>())
  const after = (delayMs: number, fire: () => void) => {
    const fiber = outside(Effect.andThen(Effect.sleep(delayMs), Effect.sync(fire)))
    return () => fiber.interruptUnsafe()
  }
  const clock = yield* Clock.Clock
  const servers = new GivenServers({
    size: directories.disks.length,
    seed,
    electionTimeoutMs: 1000,
    stateMachine: (yield* IsOwn) ? Keys.layer : KeyValueStore.layer,
    clock,
    scheduler: yield* Scheduler.Scheduler,
    simulator: { after }
  })
  servers.nowMs = clock.currentTimeMillisUnsafe()
  yield* Effect.provideService(servers.startOn(directories), BatchClock, () => clock.currentTimeMillisUnsafe())
  const scope = yield* Scope.fork(yield* Effect.scope)
  yield* Scope.addFinalizer(scope, servers.stop)
  let isKilled = false
  const options = { keepMs: dayMs, origin: directories.origin }
  const archivers = archive === undefined ? [] : yield* Effect.forEach(
    servers.ids,
    (id) => Scope.provide(Archiver.run(servers.node(id), reachable(archive, () => isKilled), options), scope)
  )
  const archivedIndex = (): number => Math.max(...archivers.map(({ status }) => status().index ?? 0))
  yield* Scope.addFinalizer(scope, Effect.sync(() => isKilled = true))
  const connect = (url: string) =>
    Effect.sync(() => Connection.ofNode(servers.node(url.replace("http://", "")), () => undefined))
  const client = yield* Scope.provide(RaftClient.make({ endpoints: servers.ids }, connect), scope)
  const store = KeyValueClient.make(client)
  const access: Pick<Running, "items" | "put"> = (yield* IsOwn)
    ? { put: Keys.on(client).propose, items: Keys.on(client).read() }
    : { put: (key) => store.put(key, ""), items: Effect.map(store.range({ prefix: "k" }), ({ items }) => items) }
  return { ...access, archivedIndex, kill: Scope.close(scope, Exit.void) } satisfies Running
})
