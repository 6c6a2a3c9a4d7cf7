/** Tests that one team can't use up what a node has for all. */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as GuardedNode from "../../../src/layers/teams/GuardedNode.ts"
import { heaviestFirst } from "../../../src/layers/teams/Teams.ts"
import { CurrentRead } from "../../../src/services/machine/interface/Requests.ts"
import { Subscriptions } from "../../../src/services/node/reads/Subscriptions.ts"
import { PendingRequests } from "../../../src/services/node/waiting/PendingRequests.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { bytes, text } from "../../services/journal.ts"
import { holderOf, openMachine, outcomeOf, start, tally, withTeams } from "../../services/teams.ts"

const empty = new Uint8Array()

describe("a team", () => {
  it.effect("gets half of the waiting requests, whether they are commands or reads", () =>
    Effect.gen(function*() {
      const { as } = yield* withTeams({ waitingRequestsMax: 20 })
      const shop = as("shop")
      const requests: ReadonlyArray<Effect.Effect<string>> = [
        outcomeOf(shop.propose(empty)),
        outcomeOf(shop.read(empty)),
        outcomeOf(shop.readStale(empty)),
        outcomeOf(Effect.flatMap(shop.readAll([empty]), (answers) => Effect.all(answers))),
        outcomeOf(Effect.flatMap(shop.proposeAll([{ command: empty, sequenced: undefined }]), (all) => Effect.all(all)))
      ]
      for (const request of requests) {
        const loud = yield* Effect.forEach(Array.from({ length: 30 }), () => start(request))
        assert.strictEqual(yield* whileTimePasses(outcomeOf(as("pay").propose(empty))), "ok")
        assert.deepStrictEqual(tally(yield* whileTimePasses(Fiber.joinAll(loud))), { ok: 10, Overloaded: 20 })
      }
    }))

  it("gets half of the waiting bytes, and the next team half of the rest", () => {
    const requests = new PendingRequests({ timeoutMs: 5000, waitingMax: 1000, waitingBytesMax: 800 })
    const fill = (name: string | undefined): number => {
      const team = name === undefined ? undefined : { name, fairness: GuardedNode.fairness }
      const before = requests.bytes
      while (!requests.isFullFor(team)) requests.proposal(0, 10, () => {}, 0, undefined, team)
      return requests.bytes - before
    }
    assert.deepStrictEqual(["shop", "pay", undefined].map(fill), [400, 200, 200])
    requests.expire(5000)
    assert.strictEqual(fill("shop"), 400)
  })

  it.effect("gets half of the subscriptions, and gets them back when they end", () =>
    Effect.gen(function*() {
      const { cluster, leader } = yield* withTeams({ size: 1 })
      const { subscribe } = new Subscriptions({
        subscribe: () => Stream.never,
        max: 4,
        clusterId: "test",
        timeline: () => Stream.empty,
        outage: () => undefined,
        run: Effect.runFork
      })
      const watch = (name: string) => {
        const node = GuardedNode.make({ ...cluster.node(leader), subscribe }, () => holderOf(name))
        const message = Effect.map(Effect.flip(Stream.runDrain(node.subscribe(empty))), (error) => error.message)
        return Effect.tap(start(message), () => TestClock.adjust(1))
      }
      const first = yield* watch("shop")
      const second = yield* watch("shop")
      const third = yield* watch("shop")
      const other = yield* watch("pay")
      assert.deepStrictEqual([first, second, third, other].map((one) => !one.pollUnsafe()), [true, true, false, true])
      assert.include(yield* Fiber.join(third), "this token already has 2 subscriptions")
      yield* Fiber.interruptAll([first, second])
      assert.isUndefined((yield* watch("shop")).pollUnsafe())
    }))

  it.effect("leaves places for the long queries of others", () =>
    Effect.gen(function*() {
      const ended = yield* Deferred.make<void>()
      const query = Effect.fnUntraced(function*(asked: Uint8Array) {
        yield* (yield* CurrentRead)?.detach?.(() => {}) ?? Effect.void
        if (text(asked) === "shop") yield* Deferred.await(ended)
        return asked
      })
      const { as } = yield* withTeams({ stateMachine: openMachine({ query }) })
      const ask = (name: string) => outcomeOf(as(name).read(bytes(name)))
      const loud = yield* Effect.forEach(Array.from({ length: 10 }), () => start(ask("shop")))
      assert.strictEqual(yield* whileTimePasses(ask("pay")), "ok")
      yield* Deferred.succeed(ended, undefined)
      assert.deepStrictEqual(tally(yield* whileTimePasses(Fiber.joinAll(loud))), { ok: 10 })
    }))

  it.effect("holds up no reads or writes of others with a backlog of slow reads", () =>
    Effect.gen(function*() {
      const query = (asked: Uint8Array) => Effect.as(Effect.sleep(20), asked)
      const { as } = yield* withTeams({ size: 1, stateMachine: openMachine({ query }) })
      const loud = yield* start(as("shop").readAll(Array.from({ length: 100 }, () => empty)))
      yield* TestClock.adjust(50)
      yield* whileTimePasses(Effect.all([as("pay").propose(empty), as("pay").read(empty)]))
      assert.isUndefined(loud.pollUnsafe())
      assert.deepStrictEqual(tally((yield* whileTimePasses(Fiber.join(loud))).map(({ _tag }) => _tag)), {
        Success: 100
      })
    }))

  it.effect("gets a burst of reads answered beside slow writes", () =>
    Effect.gen(function*() {
      const apply = (commands: ReadonlyArray<unknown>) => Effect.as(Effect.sleep(300), commands.map(() => empty))
      const { as } = yield* withTeams({ size: 1, stateMachine: openMachine({ apply }) })
      for (let i = 0; i < 3; i++) {
        yield* start(Effect.forever(as("shop").propose(empty)))
        yield* TestClock.adjust(100)
      }
      const answers = yield* whileTimePasses(as("shop").readAll(Array.from({ length: 2000 }, () => empty)))
      assert.deepStrictEqual(tally(answers.map(({ _tag }) => _tag)), { Success: 2000 })
    }))

  it.effect("can renew its leases while large writes use its share of the waiting bytes", () =>
    Effect.gen(function*() {
      const { as } = yield* withTeams({ size: 1 })
      const large = new Uint8Array(8 << 20)
      const loud = yield* Effect.forEach(Array.from({ length: 17 }), () => start(outcomeOf(as("shop").propose(large))))
      const reads = yield* Effect.forEach([20, 5000], (size) => start(outcomeOf(as("shop").read(new Uint8Array(size)))))
      yield* Fiber.interruptAll(loud)
      assert.deepStrictEqual(yield* whileTimePasses(Fiber.joinAll(reads)), ["ok", "Overloaded"])
    }))

  it.effect("gets a place for a long query beside the backlogs of more teams than there are places", () =>
    Effect.gen(function*() {
      const query = Effect.fnUntraced(function*(asked: Uint8Array) {
        yield* (yield* CurrentRead)?.detach?.(() => {}) ?? Effect.void
        return yield* Effect.as(Effect.sleep(200), asked)
      })
      const { as } = yield* withTeams({ size: 1, stateMachine: openMachine({ query }) })
      for (const name of ["a", "b", "c", "d"]) yield* start(as(name).readAll(Array.from({ length: 60 }, () => empty)))
      yield* TestClock.adjust(10)
      const quiet = yield* start(outcomeOf(as("pay").read(empty)))
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(quiet.pollUnsafe(), Exit.succeed("ok"))
    }))

  it("is evicted first if it holds the most in total, even in small pieces", () => {
    const holders = [["pay", 5], ["shop", 2], [undefined, 4], ["shop", 3], ["shop", 0], ["shop", 1]] as const
    assert.deepStrictEqual(
      heaviestFirst(holders, ([team]) => team, ([, amount]) => amount),
      [["shop", 3], ["shop", 2], ["shop", 1], ["pay", 5], [undefined, 4]]
    )
  })
})
