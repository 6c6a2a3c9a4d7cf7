/**
 * Workers of earlier releases run the children of a flow.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type { Program } from "../../src/testing/programs/Program.ts"
import { whileTimePasses as run } from "../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../features/queue/QueueProcesses.ts"
import { loadOne, withOtherQueues } from "../simulation/programs/features/queues/releasedVersions.ts"
import { type Client, jobQueue, persistedQueue, queueName } from "../simulation/programs/features/queues/Version.ts"
import { describeWith } from "../tools/describeWith.ts"

describeWith(["the git history"], "a flow", () => {
  for (const release of withOtherQueues) {
    it.effect(`goes on when a worker of feature level ${release.level} fails and completes its children`, () =>
      Effect.gen(function*() {
        const version = yield* Effect.promise(() => loadOne(release))
        const { cluster, queue, store } = yield* startQueues
        const parents = yield* queue()
        const parts = yield* queue({ name: queueName })
        const program = { client: cluster.client, draws: { pick: () => 0 } } as unknown as Program
        const making: (...given: Parameters<typeof jobQueue>) => Effect.Effect<Client, unknown, Scope.Scope> =
          version.JobQueue === undefined ? persistedQueue : jobQueue
        const old = yield* run(making(version, program, { groupLimit: 1, ttl: 10_000 }))
        const tried = new Set<string>()
        const perform = (name: string) =>
          tried.has(name) ? Effect.succeed(`${name}!`) : Effect.fail(`${tried.add(name)}`)
        yield* inBackground(old.work(perform, 1))
        const got: Array<unknown> = []
        yield* inBackground(parents.work((_, { children }) => Effect.sync(() => void got.push(children))))
        const children = ["a", "b"].map((id) => ({ payload: id, id, keep: 0, attempts: 1, queue: queueName }))
        yield* run(parents.add("root", { children }))
        yield* TestClock.adjust("2 seconds")
        // Level 1 ignores the attempts of a job, and has no results.
        assert.strictEqual(yield* run(parts.retryFailed), version.level === 1 ? 0 : 2)
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(got, [version.level === 1 ? [null, null] : ["a!", "b!"]])
        const keys = (yield* run(Stream.runCollect(store.scan({ prefix: "_titan/" })))).map(({ key }) => key)
        assert.deepStrictEqual(keys.filter((key) => /\/(flows|ended)\/|\/(a|jobs)\/jobs\//.test(key)), [])
      }))
  }
})
