/**
 * Leases on a cluster whose leaders crash, pause and lose their network, with clocks that run at
 * different rates. `LeaseKeeper.ts` explains why no lease ends before its client's own deadline.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { codecs, decoded } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { type Committed, StateMachine } from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { randomBelow } from "../../../domain/Given.ts"

const ttlMs = 1500
const driftPercent = 10

/** The store, which calls `onRevoked` whenever a server applies the end of a lease. */
const observed = (onRevoked: (lease: number) => void): Layer.Layer<StateMachine> =>
  Layer.fresh(Layer.effect(
    StateMachine,
    Effect.map(StateMachine, (store) => ({
      ...store,
      apply: (commands: ReadonlyArray<Committed>) => {
        for (const { command } of commands) {
          const decodedCommand = decoded(codecs.command, command)
          if (decodedCommand?._tag === "RevokeLease") onRevoked(decodedCommand.lease)
        }
        return store.apply(commands)
      }
    }))
  )).pipe(Layer.provide(KeyValueStore.layer))

const run = (seed: number) =>
  Effect.gen(function*() {
    const below = randomBelow(seed)
    let nowMs = 0
    /** The time on the test's clock until which each client relies on its lease. */
    const deadlines = new Map<number, number>()
    const ended = new Set<number>()
    const early: Array<string> = []
    const stateMachine = observed((lease) => {
      // A server that restarts applies old commands again.
      if (ended.has(lease)) return
      ended.add(lease)
      const leftMs = (deadlines.get(lease) ?? 0) - nowMs
      if (leftMs > 0) early.push(`seed ${seed}: lease ${lease} ended ${leftMs} ms early`)
    })
    const cluster = yield* TestCluster.make({ size: 3, stateMachine, seed })
    // The slowest and the fastest clock differ by less than the limit.
    for (const process of cluster.processes.values()) process.setClockRate(0.95 + below(100) / 1000)
    yield* TestClock.adjust("2 seconds")
    const store = KeyValueClient.make(cluster.client)
    let renewals = 0
    const client = Effect.gen(function*() {
      // The client's clock is slow, so its deadline comes late.
      const clientRate = 0.95
      const rely = (lease: number, attemptMs: number) =>
        deadlines.set(lease, attemptMs + ttlMs * (1 - driftPercent / 100) / clientRate)
      const grantedMs = nowMs
      const { id } = yield* store.leases.grant({ ttl: ttlMs })
      rely(id, grantedMs)
      for (let left = 3 + below(12); left > 0; left--) {
        yield* Effect.sleep(below(700))
        const attemptMs = nowMs
        yield* store.leases.keepAlive(id)
        rely(id, attemptMs)
        renewals++
      }
    })
    yield* Effect.forkScoped(Effect.all(
      Array.from({ length: 5 }, () => Effect.forever(Effect.exit(client))),
      { concurrency: "unbounded" }
    ))
    let repair: Effect.Effect<unknown, unknown> = Effect.void
    for (let step = 0; step < 2000; step++) {
      yield* TestClock.adjust(20)
      nowMs += 20
      if (step % 250 === 200) yield* Effect.forkScoped(Effect.exit(repair))
      if (step % 250 !== 100) continue
      const leader = (yield* cluster.leader) ?? "n1"
      if (!cluster.running().includes(leader)) continue
      const fault = below(3)
      repair = fault === 0 ? cluster.restart(leader) : fault === 1 ? cluster.resume(leader) : cluster.heal
      yield* [cluster.crash(leader), cluster.pause(leader), cluster.isolate(leader)][fault] ?? Effect.void
    }
    return { early, renewals, ended: ended.size }
  }).pipe(Effect.scoped)

it.effect(
  "no lease ends before its client's deadline, although leaders change and clocks differ",
  () =>
    Effect.gen(function*() {
      const { early, ended, renewals } = yield* run(1)
      assert.deepStrictEqual(early, [])
      assert.isAbove(ended, 10)
      assert.isAbove(renewals, 50)
    }),
  { tags: "slow" }
)
