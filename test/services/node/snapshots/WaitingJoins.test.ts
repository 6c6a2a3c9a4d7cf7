import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import { during, leaderOf, on, settled } from "../../cluster.ts"

describe("a leader that can't write a snapshot", () => {
  it.effect("says in its status and once in its log why a join waits, until the server has joined", () => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      let onSnapshot: (() => void) | undefined
      const cluster = yield* settled({
        spares: 1,
        observe: ({ commands }) => commands.some(({ _tag }) => _tag === "TakeSnapshot") ? onSnapshot?.() : undefined
      })
      const leader = yield* leaderOf(cluster)
      const { reconfigure, status } = cluster.node(leader)
      yield* during(on(cluster, leader).propose("a"), 100)
      yield* cluster.isolate("n4")
      yield* during(reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Voter" }]), 500)
      const disk = cluster.disks.get(leader) ?? assert.fail("no disk")
      onSnapshot = () => {
        disk.nextFailure = "DiskFull"
        onSnapshot = undefined
      }
      yield* cluster.heal
      yield* TestClock.adjust("2 seconds")

      const [waiting] = (yield* status).waitingJoins ?? []
      assert.strictEqual(waiting?.id, "n4")
      assert.include(waiting?.reason, "the leader's disk has no room")

      yield* TestClock.adjust("5 seconds")
      const { configuration, waitingJoins } = yield* status
      assert.deepStrictEqual([configuration.voters, waitingJoins], [["n1", "n2", "n3", "n4"], undefined])
      assert.deepStrictEqual(lines.filter((line) => line.includes("waits to join")), [
        `n4 waits to join: ${waiting?.reason}`
      ])
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
  })
})
