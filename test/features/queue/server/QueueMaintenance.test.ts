/**
 * The jobs that the leader moves, also those that earlier versions have stored.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import { encodeHeader } from "../../../../src/features/queue/model/QueueRecords.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../QueueProcesses.ts"

const keys = keysOf("jobs")

const { root } = keys

const header = { attempts: 0, payloadBytes: 1, isCustomId: false, maxAttempts: 3 }

describe("a group", () => {
  it.effect("goes on after earlier versions have ended jobs without their turns", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* startQueues
      const jobs = yield* queue({ groupLimit: 2 })
      const done: Array<string> = []
      yield* inBackground(jobs.work((payload) => {
        done.push(payload)
        return payload === "fails" ? Effect.fail("boom") : Effect.void
      }))
      yield* whileTimePasses(jobs.add("fails", { id: "failed", attempts: 1 }))
      yield* TestClock.adjust("1 second")
      for (const id of ["failed", "completed"]) yield* whileTimePasses(store.put(`${root}groups/turns/ada/${id}`, ""))
      yield* whileTimePasses(jobs.add("a", { group: "ada" }))
      yield* TestClock.adjust("30 seconds")
      assert.deepStrictEqual(done, ["fails", "a"])
    }))

  it.effect("that is too long for a key is refused, and one that an earlier version has stored blocks no job", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* startQueues
      const jobs = yield* queue()
      const id = "i".repeat(2100)
      const name = "g".repeat(2100)
      const { message } = yield* Effect.flip(whileTimePasses(jobs.add("refused", { id, group: name, delay: 500 })))
      assert.include(message, "not applied: the id and the group of the job must fit into a key")
      const value = encodeHeader({ ...header, options: { group: { name, limit: 1 } } }, 500)
      yield* whileTimePasses(
        store.txn(Txn.all(Txn.put(keys.job(id), "\"long\""), Txn.put(keys.delayedUntil(1, id), value)))
      )
      const done: Array<string> = []
      yield* inBackground(jobs.work((payload) => Effect.sync(() => void done.push(payload))))
      yield* whileTimePasses(jobs.add("next", { delay: 500 }))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(done, ["long", "next"])
    }))
})

it.effect("the jobs of more dead workers than one command has room for run again", () =>
  Effect.gen(function*() {
    const { queue, store } = yield* startQueues
    const ids = Array.from({ length: 150 }, (_, i) => `${i}`)
    const stored = (id: string) =>
      store.txn(Txn.all(Txn.put(keys.job(id), `"${id}"`), Txn.put(keys.runningAt(id, id), encodeHeader(header))))
    yield* whileTimePasses(Effect.forEach(ids, stored, { concurrency: "unbounded" }))
    const done: Array<string> = []
    yield* inBackground((yield* queue()).work((id) => Effect.sync(() => void done.push(id)), { concurrency: 20 }))
    yield* TestClock.adjust("4 seconds")
    assert.sameMembers(done, ids)
  }))
