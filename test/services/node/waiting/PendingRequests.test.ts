/**
 * Tests requests that a node cannot answer. Each error says what happened to the command (rule R4).
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { ProposeError, SessionExpired } from "../../../../src/services/errors/RaftErrors.ts"
import { PendingRequests } from "../../../../src/services/node/waiting/PendingRequests.ts"
import { make } from "../../../../src/testing/TestCluster.ts"
import { during, leaderOf, on, others, settled } from "../../cluster.ts"
import { Register } from "../../register.ts"

describe("requests that wait", () => {
  it("are bounded by number and by bytes, and free their room when they end", () => {
    const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 3, waitingBytesMax: 100 })
    const nobody = () => {}
    const large = requests.proposal(0, 60, nobody)
    assert.isFalse(requests.isFull)
    const query = requests.read(0, new Uint8Array(40), nobody)
    assert.isTrue(requests.isFull)
    requests.cancel(large)
    assert.isFalse(requests.isFull)
    requests.answer(query, Exit.succeed(new Uint8Array()), 1)
    for (const bytes of [1, 2, 3]) requests.proposal(0, bytes, nobody)
    assert.isTrue(requests.isFull)
    requests.expire(2000)
    requests.proposal(2000, 99, nobody)
    assert.isFalse(requests.isFull)
    requests.proposal(2000, 1, nobody)
    requests.close()
    assert.isFalse(requests.isFull)
  })
})

it("a command without an answer gives up its room when it is applied, or when a later term has replaced it", () => {
  const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 10, waitingBytesMax: 10 })
  const released: Array<string> = []
  const ids = Array.from("abcd", (name) => requests.proposal(0, 1, () => {}, 0, () => released.push(name)))
  requests.accept(ids.slice(0, 3), { term: 1, index: 5 })
  requests.expire(1000)
  requests.applied({ term: 1, index: 4 }, undefined, 1000)
  assert.deepStrictEqual(released, ["d"])
  requests.applied({ term: 1, index: 5 }, undefined, 1000)
  assert.deepStrictEqual(released, ["d", "a"])
  requests.applied({ term: 2, index: 6 }, undefined, 1000)
  assert.deepStrictEqual(released, ["d", "a", "b", "c"])
})

it("requests that end together are answered in portions, so that the process does other work in between", () => {
  const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 1e6, waitingBytesMax: 1e6 })
  let answered = 0
  const ids = Array.from({ length: 5000 }, () => requests.proposal(0, 1, () => answered++))
  requests.accept(ids, { term: 1, index: 1 })
  assert.isTrue(requests.restored(4000))
  assert.isBelow(answered, 2000)
  while (requests.restored(4000)) assert.isBelow(answered, 4001)
  assert.strictEqual(answered, 4000)
  for (let i = 0; i < 6000; i++) requests.read(0, new Uint8Array(), () => answered++)
  requests.expire(1000)
  assert.isBelow(answered, 6000)
  // The node has its next turn at once.
  assert.strictEqual(requests.nextDeadlineMs(), 1000)
  while (requests.nextDeadlineMs() <= 1000) requests.expire(1000)
  assert.strictEqual(answered, 11_000)
  for (let i = 0; i < 5000; i++) requests.proposal(0, 1, () => answered++)
  assert.isTrue(requests.close())
  assert.isBelow(answered, 13_000)
  while (requests.close()) assert.isBelow(answered, 16_001)
  assert.strictEqual(answered, 16_000)
})

describe("a request", () => {
  it("has an unknown outcome if a snapshot has replaced its log entry; a later one still waits", () => {
    const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 10, waitingBytesMax: 1000 })
    const outcomes: Array<string> = []
    const ids = [1, 2, 3].map((n) =>
      requests.proposal(0, 1, (answer) => {
        const error = Effect.runSync(Effect.flip(answer))
        outcomes.push(`${n} ${error._tag}`)
      })
    )
    requests.accept(ids, { term: 1, index: 4 })
    requests.restored(5)
    assert.deepStrictEqual(outcomes, ["1 OutcomeUnknown", "2 OutcomeUnknown"])
  })

  it("to transfer leadership is answered when the next leader is known, and succeeds only if that is the requested one", () => {
    const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 10, waitingBytesMax: 1000 })
    const outcomes: Array<string> = []
    const asked = (successor: string | undefined) =>
      requests.transfer(0, successor, (answer) =>
        outcomes.push(
          Exit.isSuccess(answer) ? `${successor} done` : `${successor} ${Effect.runSync(Effect.flip(answer))._tag}`
        ))
    for (const successor of ["n2", "n3", undefined]) requests.handedOver(asked(successor))
    asked("n4")
    assert.deepStrictEqual(outcomes, [])
    requests.led("n3")
    assert.deepStrictEqual(outcomes, ["n2 ChangeRefused", "n3 done", "undefined done"])
    requests.led("n4")
    assert.strictEqual(outcomes.length, 3, "a transfer waits until the leader has stepped down")
  })

  it.effect("to transfer leadership to a server that never hears of it does not succeed", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ requestTimeoutMs: 2000 })
      const leader = yield* leaderOf(cluster)
      const [successor = ""] = others(cluster, leader)
      const asking = yield* Effect.forkChild(cluster.node(leader).transferLeadership(successor), {
        startImmediately: true
      })
      yield* cluster.isolate(leader)
      yield* TestClock.adjust("1 second")
      assert.notStrictEqual((yield* cluster.node(leader).status).role, "Leader")
      assert.isUndefined(asking.pollUnsafe(), "it knows no next leader yet")
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual((yield* Effect.flip(Fiber.join(asking)))._tag, "OutcomeUnknown")
    }))

  it.effect("to a follower is not applied, and is told the leader's name", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const [follower = ""] = others(cluster, leader)
      const refused = yield* Effect.flip(on(cluster, follower).propose("x"))
      assert.deepInclude(refused, { _tag: "NotLeader", leader, outcome: "not-applied" })
      const unread = yield* Effect.flip(on(cluster, follower).read())
      assert.deepInclude(unread, { _tag: "NotLeader", leader })
    }))

  it.effect("has an unknown outcome if it cannot be committed in time", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ requestTimeoutMs: 500 })
      const leader = yield* leaderOf(cluster)
      for (const id of others(cluster, leader)) yield* cluster.crash(id)
      const outcome = yield* during(on(cluster, leader).propose("x"), 1000)
      assert.deepInclude(outcome._tag === "Failure" ? outcome.failure : outcome, {
        _tag: "OutcomeUnknown",
        outcome: "unknown"
      })
    }))

  it.effect("to read is refused when the leadership ends before it is confirmed", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      for (const id of others(cluster, leader)) yield* cluster.crash(id)
      const outcome = yield* during(on(cluster, leader).read(), 1000)
      assert.strictEqual(outcome._tag === "Failure" ? outcome.failure._tag : outcome._tag, "NotLeader")
    }))

  it.effect("beyond the limit on uncommitted bytes is refused as Overloaded, and accepted later (rule L10)", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ settings: { uncommittedBytesMax: 5000, appendBytesMax: 1000 } })
      const leader = yield* leaderOf(cluster)
      const proposals = Array.from({ length: 50 }, (_, i) => Effect.result(on(cluster, leader).propose(`command ${i}`)))
      const outcomes = yield* Effect.all(proposals, { concurrency: "unbounded" })
      const refused = outcomes.filter((outcome) => outcome._tag === "Failure")
      assert.isAbove(refused.length, 5)
      assert.isAbove(outcomes.length - refused.length, 5)
      for (const { failure } of refused) assert.strictEqual(failure._tag, "Overloaded")
      assert.strictEqual(yield* on(cluster, leader).propose("later"), outcomes.length - refused.length + 1)
    }))

  it.effect("with too large a command is refused as TooLarge", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const error = yield* Effect.flip(cluster.node(leader).propose(new Uint8Array((8 << 20) + 1)))
      assert.deepInclude(error, { _tag: "TooLarge", outcome: "not-applied" })
    }))

  it.effect("does not delay others once its caller has given up", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const fiber = yield* Effect.forkChild(on(cluster, leader).propose("given up"), { startImmediately: true })
      yield* Fiber.interrupt(fiber)
      assert.strictEqual(yield* on(cluster, leader).propose("next"), 2)
    }))
})

describe("a command that was cut from this log", () => {
  it("has an unknown outcome, because another server may still have it", () => {
    const answers: Array<unknown> = []
    const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 10, waitingBytesMax: 1000 })
    const resume = (answer: Effect.Effect<Uint8Array, ProposeError | SessionExpired>) =>
      void answers.push(Effect.runSync(Effect.flip(answer))._tag)
    const cut = requests.proposal(0, 1, resume)
    const next = requests.proposal(0, 1, resume)
    requests.accept([cut], { term: 1, index: 5 })
    requests.accept([next], { term: 3, index: 5 })
    assert.deepEqual(answers, ["OutcomeUnknown"])
  })
})

describe("a node whose disk fails", () => {
  it.effect("stops, reports that, and leaves no caller waiting or with a wrong answer", () =>
    Effect.gen(function*() {
      const cluster = yield* make({ size: 1, stateMachine: Register.layer, seed: 1 })
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* on(cluster, "n1").propose("durable"), 1)
      const disk = cluster.disks.get("n1")
      if (disk === undefined) return assert.fail("no disk")
      disk.nextFailure = "DiskFull"
      const outcome = yield* Effect.flip(on(cluster, "n1").propose("lost"))
      assert.strictEqual(outcome._tag, "OutcomeUnknown")
      const halted = yield* Effect.flip(cluster.node("n1").halted)
      assert.strictEqual(halted.reason, "DiskFull")
      assert.strictEqual((yield* Effect.flip(on(cluster, "n1").propose("late")))._tag, "Stopped")
    }))

  it.effect("acknowledges no vote and no entry that it could not store", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const [broken = "", other = ""] = others(cluster, leader)
      yield* cluster.crash(other)
      const disk = cluster.disks.get(broken)
      if (disk === undefined) return assert.fail("no disk")
      disk.nextFailure = "Failed"
      const outcome = yield* during(on(cluster, leader).propose("x"), 6000)
      assert.strictEqual(outcome._tag === "Failure" ? outcome.failure._tag : "acknowledged", "OutcomeUnknown")
    }))
})
