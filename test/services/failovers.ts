/** Kills the leaders of clusters with grace, in simulated time, and measures what follows. */
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Settings from "../../src/domain/Settings.ts"
import { inject, type Stage, stage } from "../testing/stage.ts"
import { leaderOf, others } from "./cluster.ts"

export interface Conditions {
  readonly size: number
  /** The time that each message takes from the death of the leader on. */
  readonly delayMs: number
  /** The longest pause of each server. */
  readonly pauseMsMax: number
  readonly syncMs?: number
}

export interface Failover {
  /** The terms that passed until another server led. */
  readonly elections: number
  readonly ms: number
}

const limitMs = 10_000
const stepMs = 20

const keepBusy = ({ cluster, injector }: Stage, pauseMsMax: number, forMs: number, seed: number) =>
  Effect.forEach(cluster.running(), (node, i) => {
    const fault = { _tag: "Busy", node, pauseMsMax } as const
    return Effect.forkChild(injector.inject({ number: 10 * seed + i + 1, fromMs: 0, toMs: forMs, fault }))
  })

/** Returns a cluster whose servers have the full grace. */
const withGrace = Effect.fnUntraced(function*(seed: number, size: number) {
  const on = yield* stage({ seed, size, settings: { electionGraceMsMax: Settings.defaults.electionGraceMsMax } })
  for (const id of on.cluster.ids) yield* on.cluster.pause(id)
  yield* TestClock.adjust(400)
  for (const id of on.cluster.ids) yield* on.cluster.resume(id)
  yield* TestClock.adjust(100)
  return on
})

export const failover = Effect.fnUntraced(function*(seed: number, conditions: Conditions) {
  const { delayMs, pauseMsMax, size, syncMs = 0 } = conditions
  const on = yield* withGrace(seed, size)
  const { cluster } = on
  const old = yield* leaderOf(cluster)
  const { term } = yield* cluster.node(old).status
  yield* inject(on, { _tag: "Crash", node: old, keepUnits: 0 }, 2 * limitMs)
  yield* TestClock.adjust(5)
  const survivors = others(cluster, old)
  for (const node of survivors) {
    cluster.network.reconnect(old, node)
    if (syncMs > 0) yield* inject(on, { _tag: "SlowDisk", node, syncMs }, 2 * limitMs)
  }
  if (pauseMsMax > 0) yield* keepBusy(on, pauseMsMax, limitMs, seed)
  yield* TestClock.adjust(0)
  for (const from of survivors) for (const to of survivors) cluster.network.slow(from, to, delayMs)
  for (let ms = 0; ms < limitMs; ms += stepMs) {
    const leader = (yield* cluster.statuses).find(({ role }) => role === "Leader")
    if (leader !== undefined) return { elections: leader.term - term, ms } satisfies Failover
    yield* TestClock.adjust(stepMs)
  }
  return { elections: Infinity, ms: Infinity } satisfies Failover
}, Effect.scoped)
