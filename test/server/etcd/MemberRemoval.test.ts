/** A server that is removed from its cluster while clients of etcd use it. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as MemberRemoval from "../../../src/server/etcd/MemberRemoval.ts"
import type { Status } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

it.effect("a server counts as removed once the removal is committed, or nobody leads it", () =>
  Effect.gen(function*() {
    const removed = Configuration.ofVoters(["n8", "n9"])
    const led = { leaderId: "n8", leaderless: undefined }
    const alone = (forMs: number) => ({ leaderId: undefined, leaderless: { forMs, wasLed: true } })
    const ends: ReadonlyArray<Partial<Status>> = [
      { ...led, isConfigurationCommitted: true },
      { ...alone(1e6), isConfigurationCommitted: false }
    ]
    for (const end of ends) {
      const fake = FakeNode.make()
      const member = { ...fake.status, configuration: Configuration.ofVoters([fake.status.id, "n8", "n9"]) }
      const states: ReadonlyArray<Status> = [
        // The log of a new server may not have the entry that adds it yet.
        { ...member, ...led, configuration: removed, isConfigurationCommitted: true },
        { ...member, ...led, isConfigurationCommitted: true },
        { ...member, ...led, configuration: removed, isConfigurationCommitted: false },
        { ...member, ...alone(1), configuration: removed, isConfigurationCommitted: false },
        // The removal was not committed, and the next leader has replaced it.
        { ...member, ...alone(1e6), isConfigurationCommitted: true }
      ]
      const waiting = yield* Effect.forkChild(MemberRemoval.awaited(fake.service))
      for (const state of states) {
        fake.status = state
        yield* TestClock.adjust("10 seconds")
        assert.isUndefined(waiting.pollUnsafe())
      }
      fake.status = { ...member, ...end, configuration: removed }
      yield* TestClock.adjust("10 seconds")
      yield* Fiber.join(waiting)
    }
  }))
