/**
 * The work of the leader for many queues.
 */
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { maintainQueues } from "../../../../src/features/queue/server/QueueMaintenance.ts"
import { WorkerConnections } from "../../../../src/features/queue/server/WorkerConnections.ts"
import type { Leader } from "../../../../src/services/StateMachine.ts"
import { levelMax } from "../../../../src/support/Features.ts"
import { bytes, make } from "../../../layers/kv/store/coordinated.ts"

it.effect("queues cost nothing before their time, and let other work go on when all are due", () =>
  Effect.gen(function*() {
    const { execute, local } = make({ level: levelMax })
    const queues = 300
    const jobs = [{ id: "a", element: bytes("1"), ticket: bytes("[0,1,0,0]"), dueMs: 60_000 }]
    for (let i = 0; i < queues; i++) {
      yield* execute({ _tag: "Jobs", queue: `${i}`, timeMs: 0, action: { _tag: "Add", jobs } })
    }
    let proposed = 0
    let seen = 0
    let most = 0
    const propose: Leader["propose"] = () => Effect.andThen(Effect.sync(() => proposed++), Effect.never)
    yield* Effect.forkChild(maintainQueues(local, new WorkerConnections(local), { propose } as Leader))
    const turn = Effect.map(Effect.yieldNow, () => {
      most = Math.max(most, proposed - seen)
      seen = proposed
    })
    const turns = Effect.replicateEffect(turn, 2 * queues)
    yield* turns
    const reads = vi.spyOn(local.state.keys, "entries")
    yield* TestClock.adjust("50 seconds")
    assert.strictEqual(reads.mock.calls.length, 0)
    yield* Effect.all([turns, TestClock.adjust("10 seconds")], { concurrency: 2 })
    yield* Effect.andThen(TestClock.adjust("1 second"), turns)
    assert.strictEqual(proposed, queues)
    assert.isAtMost(most, 64)
  }))
