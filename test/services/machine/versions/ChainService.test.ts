/** Deploys chains of versions under faults, and compares all servers with a fold over the log. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Path from "node:path"
import * as HandlerEntries from "../../../../src/services/machine/encoding/HandlerEntries.ts"
import * as SchemaNotes from "../../../../src/services/machine/encoding/SchemaNotes.ts"
import * as TimeEntries from "../../../../src/services/machine/encoding/TimeEntries.ts"
import * as VersionEntries from "../../../../src/services/machine/encoding/VersionEntries.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { areSame } from "../../../../src/support/Bytes.ts"
import { Draws } from "../../../../src/testing/Draws.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"
import { chainOf, commandOf, commandSchemaOf, convertAdd, convertTotal, rule } from "../typed/versions.ts"

const { whileTimePasses } = TestCluster

/** Conversions add less than this, so a command's number shows which request it is. */
const idStep = 1000

const fold = (log: ReadonlyMap<number, Uint8Array>) => {
  let version = 1
  let total = 1
  let nowMs = 0
  let timers: Array<{ readonly atMs: number; readonly add: number }> = []
  const events: Array<number> = []
  const results = new Map<number, number>()
  const execute = (add: number): void => {
    total = rule(version, total, add)
    events.push(total)
  }
  for (const [, bytes] of [...log].toSorted(([a], [b]) => a - b)) {
    if (HandlerEntries.isMarked(bytes)) continue
    const timeMs = TimeEntries.decode(bytes)
    const entry = VersionEntries.decode(bytes)
    if (timeMs !== undefined) {
      nowMs = Math.max(nowMs, timeMs)
      while (timers[0] !== undefined && timers[0].atMs <= nowMs) execute(Number(timers.shift()?.add))
    } else if (entry !== undefined) {
      if (entry.version <= version) continue
      if (entry.beginning !== undefined) assert.isEmpty(events, "a machine with commands began again")
      version = entry.version
      total = entry.beginning === undefined ? convertTotal(total) : version
      timers = timers.map(({ add, atMs }) => ({ atMs, add: convertAdd(add) }))
    } else if (SchemaNotes.declared(bytes) === undefined && !areSame(bytes, TimeEntries.voided)) {
      const { [`add${version}`]: add = NaN, againMs = 0 } = StateMachine.codec(commandSchemaOf(version)).decode(bytes)
      const id = Math.floor(add / idStep)
      assert.strictEqual(add % idStep, 100 * version, "a command missed a conversion")
      assert.isFalse(results.has(id), "a command was applied twice")
      execute(add)
      results.set(id, total)
      if (againMs > 0) timers = [...timers, { atMs: nowMs + againMs, add }].toSorted((a, b) => a.atMs - b.atMs)
    }
  }
  return { version, total, timers, events, results }
}

/** Returns a cluster, and the entries that its machines have got. */
const begin = Effect.fnUntraced(function*(seed: number, name: string | undefined, oldest: number, newest: number) {
  const log = new Map<number, Uint8Array>()
  const program = (from: number, to: number) => {
    const layer = StateMachine.around(chainOf(from, to).layer, {
      apply: (next, commands) => {
        for (const { command, index } of commands) log.set(index, new Uint8Array(command))
        return next
      }
    })
    return name === undefined ? { stateMachine: layer } : { machines: { [name]: { layer } } }
  }
  const settings = seed % 2 === 0 ? {} : { snapshotEntries: 7, snapshotGrowthPercent: 0, logTailEntriesMax: 2 }
  return { log, program, cluster: yield* TestCluster.make({ size: 3, seed, settings, ...program(oldest, newest) }) }
})

const disturb = Effect.fnUntraced(function*(cluster: TestCluster.TestCluster, draws: Draws) {
  const id = draws.pick([...cluster.ids, (yield* cluster.leader) ?? "n1"])
  const kind = draws.pick(["wait", "wait", "snapshot", "snapshot", "crash", "crash all", "isolate"])
  const down = kind === "crash all" ? cluster.ids : kind === "crash" ? [id] : []
  if (kind === "snapshot") yield* Effect.forkChild(Effect.ignore(cluster.node(id).takeSnapshot))
  if (kind === "isolate") yield* cluster.isolate(id)
  for (const one of down) yield* cluster.crash(one)
  yield* TestClock.adjust(draws.below(draws.pick([10, 200, 1200])))
  for (const one of down) yield* whileTimePasses(cluster.restart(one))
  yield* cluster.heal
})

const run = Effect.fnUntraced(function*(seed: number, name: string | undefined) {
  const draws = new Draws(seed)
  let oldest: number = draws.pick([1, 1, 2])
  let newest = oldest + draws.pick([0, 0, 1])
  const { cluster, log, program } = yield* begin(seed, name, oldest, newest)
  const requests: Array<Fiber.Fiber<number, { readonly _tag: string; readonly outcome?: string }>> = []
  const step = Effect.gen(function*() {
    for (let count = draws.below(4); count > 0; count--) {
      const version = draws.between(oldest, newest)
      const command = commandOf(version, requests.length * idStep + 100 * version, draws.pick([0, 300, 4000]))
      const request = chainOf(oldest, version).on(cluster.client, name).propose(command)
      requests.push(yield* Effect.forkChild(Effect.delay(request, draws.below(300))))
    }
    yield* disturb(cluster, draws)
  })
  for (let release = 0; release < 3; release++) {
    for (let steps = draws.below(8); steps > 0; steps--) yield* step
    if (draws.happens(0.5)) {
      const needed = (yield* cluster.statuses).map(({ machineVersions }) => machineVersions?.[0]?.needed ?? 1)
      oldest = Math.max(oldest, Math.min(...needed))
    }
    newest += draws.pick([1, 1, 2])
    for (const id of cluster.ids) {
      yield* whileTimePasses(cluster.restartWith(id, program(oldest, newest)))
      yield* step
    }
  }
  const outcomes = yield* whileTimePasses(Effect.forEach(requests, (one) => Effect.result(Fiber.join(one))))
  yield* TestClock.adjust("10 seconds")
  const expected = fold(log)
  assert.deepInclude(expected, { version: newest, timers: [] })
  assert.isNotEmpty(expected.results)
  for (const [id, outcome] of outcomes.entries()) {
    if (outcome._tag === "Success") assert.strictEqual(outcome.success, expected.results.get(id))
    else if (outcome.failure.outcome === "not-applied") assert.isFalse(expected.results.has(id), `${outcome.failure}`)
  }
  for (const id of cluster.ids) {
    const { events, readStale } = chainOf(oldest, newest).on(cluster.node(id), name)
    assert.strictEqual((yield* whileTimePasses(readStale())).answer, expected.total)
    const all = Stream.flatMap(events({ after: 0 }), (one) => Stream.fromArray(one.events))
    assert.deepStrictEqual(
      yield* whileTimePasses(Stream.runCollect(Stream.take(all, expected.events.length))),
      expected.events
    )
  }
})

describe.each([undefined, "numbers"])("a machine with the name %s", (name) => {
  for (let seed = 1; seed <= 20; seed++) {
    it.effect(`applies each entry by the version of its time, with seed ${seed}`, () => quietly(run(seed, name)), {
      tags: seed === 1 ? ["slow"] : ["long/seeds"]
    })
  }
})

it.live("the directory versions-2 opens only with the version of its snapshot", () =>
  Effect.gen(function*() {
    const directory = yield* temporaryDirectory
    restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/versions-2")))
    assert.include((yield* Effect.flip(start(directory, chainOf(3, 3).layer))).message, "version 2")
    const machine = chainOf(2, 3)
    const server = yield* Effect.acquireRelease(start(directory, machine.layer), ({ stop }) => stop)
    assert.strictEqual(yield* machine.on(yield* clientOf(() => server)).read(), (1003 * 3 + 2 + 1000) * 4 + 3)
  }).pipe(Effect.scoped, quietly))
