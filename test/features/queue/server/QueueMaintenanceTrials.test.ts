/**
 * The leader tries each of its commands on its own state, before it proposes it.
 */
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { flowKeysOf } from "../../../../src/features/queue/model/FlowRecords.ts"
import { codecs } from "../../../../src/features/queue/model/JobCodecs.ts"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import { Rules } from "../../../../src/features/queue/model/rules/JobRules.ts"
import { maintainFlows } from "../../../../src/features/queue/server/FlowMaintenance.ts"
import { keysIn } from "../../../../src/features/queue/server/JobExecution.ts"
import { maintainQueues } from "../../../../src/features/queue/server/QueueMaintenance.ts"
import { WorkerConnections } from "../../../../src/features/queue/server/WorkerConnections.ts"
import type { Leader } from "../../../../src/services/StateMachine.ts"
import { levelMax } from "../../../../src/support/Features.ts"
import { bytes, make, put } from "../../../layers/kv/store/coordinated.ts"

const keys = keysOf("jobs")

const job = { id: "a", element: bytes("1"), ticket: bytes("[0,1,0,0]") }

/** Starts both keepers. Their commands get no answer, so only the trials can change the store. */
const lead = Effect.fnUntraced(function*({ local }: ReturnType<typeof make>) {
  const proposed: Array<unknown> = []
  const propose: Leader["propose"] = (command) =>
    Effect.andThen(Effect.sync(() => proposed.push(codecs.command.decode(command))), Effect.never)
  yield* Effect.forkChild(maintainQueues(local, new WorkerConnections(local), { propose } as Leader))
  yield* Effect.forkChild(maintainFlows(local, { propose } as Leader))
  return proposed
})

/** Advances the clock in steps, because the keepers yield between their timers. */
const pass = (ms: number) =>
  Effect.replicateEffect(Effect.andThen(Effect.replicateEffect(Effect.yieldNow, 20), TestClock.adjust(100)), ms / 100)

const withDelayedJob = Effect.fnUntraced(function*(dueMs: number) {
  const store = make({ level: levelMax })
  yield* store.execute({ _tag: "Jobs", queue: "jobs", timeMs: 0, action: { _tag: "Add", jobs: [{ ...job, dueMs }] } })
  return store
})

it.effect("the leader proposes only a command that changes something, and the trial changes nothing", () =>
  Effect.gen(function*() {
    const store = yield* withDelayedJob(2000)
    const proposed = yield* lead(store)
    yield* store.run(put(keys.worker("w"), ""))
    yield* pass(1500)
    assert.lengthOf(proposed, 0)
    yield* pass(1000)
    assert.containsSubset(proposed, [{ queue: "jobs", action: { _tag: "Keep" } }])
    const { count } = keysIn(store.local.state)
    assert.deepStrictEqual([count(keys.delayed), count(keys.waiting)], [1, 0])
  }))

it.effect("after an exception in the trial, the leader proposes nothing, pauses and tries again", () =>
  Effect.gen(function*() {
    const store = yield* withDelayedJob(0)
    const rules = vi.spyOn(Rules.prototype, "execute").mockImplementation(() => assert.fail("a fault of the rules"))
    yield* Effect.addFinalizer(() => Effect.sync(() => rules.mockRestore()))
    const proposed = yield* lead(store)
    yield* pass(2000)
    assert.lengthOf(proposed, 0)
    assert.closeTo(rules.mock.calls.length, 4, 1)
    rules.mockRestore()
    yield* pass(1000)
    assert.lengthOf(proposed, 1)
  }))

it.effect("the leader proposes nothing for a damaged flow or one that is up to date, and follows the others", () =>
  Effect.gen(function*() {
    const store = make({ level: levelMax })
    const member = (id: string) => flowKeysOf({ queue: "jobs", id }).member
    const rootOf = (id: string) => JSON.stringify({ root: { queue: "jobs", id }, children: 0 })
    yield* store.run(put(member("damaged"), "{"))
    for (const id of ["present", "removed"]) yield* store.run(put(member(id), rootOf(id)))
    yield* store.run(put(keys.job("present"), "1"))
    const proposed = yield* lead(store)
    yield* pass(500)
    const step = { _tag: "Follow", jobs: [{ queue: "jobs", id: "removed" }] }
    assert.lengthOf(proposed, 1)
    assert.deepNestedInclude(proposed[0], { "action.step": step })
  }))
