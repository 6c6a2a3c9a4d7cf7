/** Restores simulated clusters from their archive, after faults of both. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Database from "../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import type { RaftClient } from "../../src/services/RaftClient.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { Draws } from "../../src/testing/Draws.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import * as Archived from "./archivedCluster.ts"

const { whileTimePasses } = TestCluster

/** Keeps the index of each of its commands, so its last state tells all earlier ones. */
const Indices = StateMachine.make({
  command: Schema.Null,
  result: Schema.Null,
  query: Schema.Null,
  answer: Schema.Array(Schema.Int),
  state: Schema.Array(Schema.Int),
  initial: [],
  apply: (all, _, { index }) => ({ state: [...all, index], result: null }),
  respond: (all) => all
})

const program = { machines: { indices: Indices }, databases: { shop: { migrations: { 1: "create table t (n)" } } } }

/** The log is compacted far more often than it is uploaded. */
const settings = { snapshotEntries: 10, snapshotGrowthPercent: 0, logTailEntriesMax: 2 }

type Client = RaftClient["Service"]

/** Writes to all three machines for ever. Notes the revision of each row that is acknowledged. */
const write = Effect.fnUntraced(function*(client: Client, draws: Draws, rows: Map<number, number>) {
  const store = KeyValueClient.make(client)
  for (;;) {
    const n = draws.below(2 ** 31)
    yield* Effect.ignore(draws.pick<Effect.Effect<unknown, unknown>>([
      store.put(`k${n % 5}`, `${n}`),
      store.put(`k${n % 5}`, `${n}`),
      store.delete(`k${n % 5}`),
      Indices.on(client, "indices").propose(null),
      Effect.map(Database.make(client, "shop").run("insert into t values (?)", [n]), (to) => rows.set(n, to.revision))
    ]))
    yield* Effect.sleep(draws.below(400))
  }
})

type Started = Effect.Success<ReturnType<typeof Archived.start>>

/** Causes one fault for up to five seconds. */
const disturb = Effect.fnUntraced(function*(started: Started, draws: Draws, kills: boolean) {
  const { cluster, faults } = started
  const id = (draws.happens(0.7) ? yield* cluster.leader : undefined) ?? draws.pick(cluster.ids)
  const process = cluster.processes.get(id) ?? assert.fail(id)
  const byMs = draws.pick([-400, 400]) * Archived.dayMs
  const [begin, end] = draws.pick<readonly [Effect.Effect<unknown, unknown>, Effect.Effect<unknown, unknown>]>([
    [cluster.isolate(id), cluster.heal],
    [cluster.pause(id), cluster.resume(id)],
    [Effect.sync(() => process.setWallClock(byMs)), Effect.sync(() => process.setWallClock(-byMs))],
    ...kills ? [[started.kill(id), started.restart(id)] as const, [started.kill(id), started.restart(id)] as const] : []
  ])
  const cutOff = draws.pick([[], [], [id], cluster.ids])
  Object.assign(faults, {
    failing: draws.pick([0, 0.3]),
    isFull: draws.happens(0.1),
    delayMsMax: draws.pick([0, 900]),
    cutOff
  })
  yield* begin
  yield* Effect.sleep(draws.below(5000))
  yield* end
})

const stateOf = Effect.fnUntraced(function*(client: Client, revision?: number) {
  const { items } = yield* KeyValueClient.make(client).range(
    { prefix: "k" },
    revision === undefined ? {} : { revision }
  )
  const indices = yield* Indices.on(client, "indices").read(null)
  const rows = yield* Database.make(client, "shop").all("select n from t order by rowid")
  return { items, indices, rows: rows.map(({ n }) => Number(n)) }
})

const simulate = Effect.fnUntraced(function*(seed: number, rounds: number, restores: number) {
  const draws = new Draws(seed)
  const kills = seed % 2 === 1
  yield* TestClock.setTime(Date.UTC(2027, 0, 1))
  const started = yield* Archived.start({ ...program, size: 3, seed, settings })
  const { archive, cluster, faults } = started
  const store = KeyValueClient.make(cluster.client)
  const acknowledged = new Map<number, number>()
  yield* whileTimePasses(Effect.andThen(stateOf(cluster.client), Effect.sleep(2000)))
  const writers = yield* Effect.forEach(
    [1, 2],
    () => Effect.forkChild(write(cluster.client, draws.fork(), acknowledged))
  )
  for (let round = 0; round < rounds; round++) yield* whileTimePasses(disturb(started, draws, kills))
  Object.assign(faults, { failing: 0, isFull: false, delayMsMax: 0, cutOff: [] })
  yield* Fiber.interruptAll(writers)
  yield* TestClock.adjust("10 seconds")
  const { revision: end } = yield* whileTimePasses(store.put("end", ""))
  // Followers fill gaps within two minutes, and a failed base waits for as long.
  yield* TestClock.adjust("150 seconds")
  // If restarts have lost entries for good, the leader begins a new history after three minutes.
  if (cluster.ids.some((id) => started.status(id).failures > 0)) yield* TestClock.adjust("130 seconds")
  const periods = yield* Archived.periodsIn(archive)
  assert.isAtLeast(periods.at(-1)?.last ?? 0, end)
  // Only a server that is killed forgets entries.
  if (!kills) assert.lengthOf(periods, 1)
  // Followers learn of a late base within a minute.
  yield* TestClock.adjust("60 seconds")
  for (const id of cluster.ids) {
    const { lagMs, problem } = started.status(id)
    assert.deepStrictEqual([lagMs, problem], [0, undefined], id)
  }
  for (let i = 0; i < restores; i++) {
    const { first, last } = draws.pick(periods)
    const index = i === 0 ? end : draws.between(first, Math.min(last, end))
    const { indices, items, rows } = yield* whileTimePasses(stateOf(cluster.client, index))
    const base = periods.findLast((period) => period.first <= index)?.bases[0]
    const restored = Archived.restore(Archived.folderOf(archive, base?.name.split("/")[0] ?? ""), index, {
      ...program,
      seed,
      size: i === 0 ? 3 : 1
    })
    const found = yield* Effect.scoped(Effect.flatMap(restored, (client) => whileTimePasses(stateOf(client))))
    const at = `at revision ${index}`
    assert.deepStrictEqual([found.items, found.indices], [items, indices.filter((one) => one <= index)], at)
    assert.deepStrictEqual(found.rows, rows.slice(0, found.rows.length), at)
    for (const [n, revision] of acknowledged) assert.strictEqual(found.rows.includes(n), revision <= index, at)
  }
  assert.isAbove(acknowledged.size, 0)
}, Effect.provideService(References.MinimumLogLevel, "None"))

describe("a restore from the archive has the state that the cluster had at that revision", { timeout: 120_000 }, () => {
  it.effect("seed 1", () => simulate(1, 6, 4), { tags: "slow" })

  for (let seed = 2; seed <= 21; seed++) it.effect(`seed ${seed}`, () => simulate(seed, 20, 10), { tags: "long/seeds" })
})
