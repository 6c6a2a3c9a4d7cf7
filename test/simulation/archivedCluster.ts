/** A test cluster whose servers upload to an archive with faults, and restores from it. */
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { type Archive, ArchiveError } from "../../src/features/archive/Archive.ts"
import * as ObjectNames from "../../src/features/archive/formats/ObjectNames.ts"
import * as ArchiveMemory from "../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveReader from "../../src/features/archive/reading/ArchiveReader.ts"
import * as Periods from "../../src/features/archive/reading/Periods.ts"
import * as Archiver from "../../src/features/archive/uploading/Archiver.ts"
import { BatchClock } from "../../src/services/node/own-entries/BatchTimes.ts"
import * as Program from "../../src/testing/cluster/Program.ts"
import { Draws } from "../../src/testing/Draws.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { replaceable } from "../services/replaceable.ts"

export const dayMs = 86_400_000

export type Memory = ReturnType<typeof ArchiveMemory.make>

export interface Options extends TestCluster.Options {
  readonly archive?: Memory
  readonly keepMs?: number
}

/** A test changes these at any time. */
export interface Faults {
  /** The probability that a request fails. Half of these have had their effect. */
  failing: number
  isFull: boolean
  delayMsMax: number
  /** The servers that can't reach the archive. */
  cutOff: ReadonlyArray<string>
}

/** One run of a server. */
interface Run {
  readonly scope: Scope.Closeable
  isKilled: boolean
  archiver?: Archiver.Running
}

const failure = (message: string) => Effect.fail(new ArchiveError({ reason: "Failed", message }))

/** Returns the archive as one run of a server sees it. */
const withFaults = (
  archive: Memory,
  faults: Faults,
  draws: Draws,
  begin: (method: string) => boolean
): Archive["Service"] => {
  const request = <A, E>(method: string, effect: Effect.Effect<A, E>) =>
    Effect.gen(function*() {
      if (!begin(method)) return yield* failure("no route")
      const delay = Effect.suspend(() =>
        faults.delayMsMax === 0 ? Effect.void : Effect.sleep(draws.below(faults.delayMsMax))
      )
      yield* delay
      if (method === "put" && faults.isFull) return yield* failure("no room")
      const fails = draws.happens(faults.failing)
      if (fails && draws.happens(0.5)) return yield* failure("no answer")
      const result = yield* effect
      yield* delay
      return fails ? yield* failure("no answer") : result
    })
  return {
    ...archive,
    put: (...object) => request("put", archive.put(...object)),
    get: (name) => Stream.fromIterableEffect(request("get", Stream.runCollect(archive.get(name)))),
    list: (...place) => Stream.fromIterableEffect(request("list", Stream.runCollect(archive.list(...place)))),
    remove: (name) => request("remove", archive.remove(name))
  }
}

export const start = Effect.fnUntraced(
  function*({ archive = ArchiveMemory.make(), keepMs = dayMs, ...options }: Options) {
    const clock = yield* Clock.Clock
    const clocks = new Map<string, Clock.Clock>()
    const dated = Effect.provideService(BatchClock, (id) => (clocks.get(id) ?? clock).currentTimeMillisUnsafe())
    const cluster = yield* dated(TestCluster.make(options))
    const parent = yield* Effect.scope
    const draws = new Draws(options.seed).fork()
    const faults: Faults = { failing: 0, isFull: false, delayMsMax: 0, cutOff: [] }
    const requests: Array<string> = []
    const runs = new Map<string, Run>()
    const runOf = (id: string): Run => runs.get(id) ?? assert.fail(id)
    const begin = Effect.fnUntraced(function*(id: string) {
      const process = cluster.processes.get(id) ?? assert.fail(id)
      const run: Run = { scope: yield* Scope.fork(parent), isKilled: false }
      // A stop waits for the archive, and nobody moves the clock at the end of a test.
      yield* Scope.addFinalizer(parent, Effect.sync(() => run.isKilled = true))
      runs.set(id, run)
      clocks.set(id, process.unskippedClock)
      const seen = withFaults(archive, faults, draws, (method) => {
        requests.push(`${id} ${method}`)
        return !run.isKilled && !faults.cutOff.includes(id)
      })
      run.archiver = yield* Archiver.run(cluster.node(id), seen, { keepMs }).pipe(
        Scope.provide(run.scope),
        Effect.provideService(Clock.Clock, process.unskippedClock),
        Effect.provideService(Scheduler.Scheduler, process)
      )
    })
    const stop = (id: string) => Effect.andThen(Scope.close(runOf(id).scope, Exit.void), cluster.crash(id))
    yield* Effect.forEach(cluster.ids, begin)
    return {
      cluster,
      archive,
      faults,
      requests,
      status: (id: string) => runOf(id).archiver?.status() ?? assert.fail(id),
      uploadBase: (id: string) => runOf(id).archiver?.uploadBase ?? assert.fail(id),
      stop,
      kill: (id: string) =>
        Effect.suspend(() => {
          runOf(id).isKilled = true
          return Effect.andThen(cluster.resume(id), stop(id))
        }),
      restart: (id: string) => Effect.andThen(dated(cluster.restart(id)), begin(id)),
      restartWith: (id: string, program: Parameters<typeof cluster.restartWith>[1]) =>
        Effect.andThen(dated(cluster.restartWith(id, program)), begin(id))
    }
  }
)

/** Returns a copy of one history. */
export const folderOf = ({ objects }: Memory, history: string): Memory => {
  const folder = ArchiveMemory.make()
  for (const [name, bytes] of objects) {
    if (name.startsWith(`${history}/`)) folder.objects.set(name.slice(history.length + 1), bytes)
  }
  return folder
}

/** Returns the periods of all histories. */
export const periodsIn = Effect.fnUntraced(function*(archive: Memory) {
  const periods: Array<Periods.Period> = []
  for (const history of yield* archive.folders) {
    const bases = yield* Stream.runCollect(ObjectNames.bases(archive, history))
    periods.push(...Periods.of({ history, bases, logs: yield* Stream.runCollect(ObjectNames.logs(archive, history)) }))
  }
  return periods
})

/** Starts a cluster that is restored from the archive, and returns its client. */
export const restore = Effect.fnUntraced(function*(archive: Memory, index: number, options: TestCluster.Options) {
  const { content, log, snapshot } = yield* ArchiveReader.open(archive, { index })
  const { prepare, stateMachine } = yield* Program.make(options)
  const { client, servers } = yield* replaceable(stateMachine, options.size)
  yield* TestCluster.whileTimePasses(servers.create({ snapshot, log, content: yield* Stream.runCollect(content) }))
  return yield* prepare(client)
})
