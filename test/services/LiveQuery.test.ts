import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import { RpcClientError } from "effect/rpc/RpcClientError"
import * as Socket from "effect/socket/Socket"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { LiveQuery, Machine } from "titan-raft"

const lost = new RpcClientError({ reason: new Socket.SocketCloseError({ code: 1006 }) })

const failed = (reason: Machine.MachineError["reason"]): Machine.MachineError =>
  new Machine.MachineError({ reason, outcome: "not-applied" })

/** The first call emits 1 and fails with `cause`. The second emits 2 and ends. */
const followed = Effect.fnUntraced(function*(cause: Cause.Cause<unknown>) {
  let calls = 0
  const seen: Array<number> = []
  const call = Stream.suspend(() =>
    Stream.concat(Stream.make(++calls), calls > 1 ? Stream.empty : Stream.failCause(cause))
  )
  const page = yield* Effect.forkChild(
    Stream.runForEach(LiveQuery.follow(call), (n) => Effect.sync(() => seen.push(n)))
  )
  yield* TestClock.adjust("1 minute")
  return { seen, exit: yield* Fiber.await(page) }
})

describe("LiveQuery.follow", () => {
  it.effect.each(
    [
      ["a lost connection", Cause.fail(lost)],
      ["an interruption by the server", Cause.interrupt(1)],
      ["a cluster without a leader", Cause.fail(failed("NoLeader"))],
      ["a missed deadline", Cause.fail(failed("DeadlineExceeded"))],
      ["an overload", Cause.fail(failed("Overloaded"))],
      ["a refused subscription", Cause.fail(failed("SubscriptionFailed"))]
    ] as const
  )(
    "resumes after %s, and ends with the handler's stream",
    ([, cause]) =>
      Effect.map(followed(cause), (outcome) => assert.deepStrictEqual(outcome, { seen: [1, 2], exit: Exit.void }))
  )

  it.effect.each(
    [
      ["a declared error", { _tag: "Banned", reason: "NoLeader" }, Cause.fail],
      ["a lasting error of the machine", failed("Unauthorized"), Cause.fail],
      ["a defect", lost, Cause.die]
    ] as const
  )("fails with %s", ([, error, causeOf]) =>
    Effect.map(followed(causeOf(error)), ({ exit, seen }) => {
      assert.deepStrictEqual(seen, [1])
      assert.strictEqual(Exit.isFailure(exit) && Cause.squash(exit.cause), error)
    }))

  it.effect("warns if the servers refuse the subscription, but not of a lost connection", () =>
    Effect.gen(function*() {
      const levels: Array<string> = []
      const logging = Effect.provide(Logger.layer([Logger.make(({ logLevel }) => levels.push(logLevel))]))
      yield* logging(followed(Cause.fail(lost)))
      assert.notInclude(levels, "Warn")
      yield* logging(followed(Cause.fail(failed("SubscriptionFailed"))))
      assert.include(levels, "Warn")
    }))

  it.effect("pauses between calls, never gives up, and stops when the page interrupts it", () =>
    Effect.gen(function*() {
      let calls = 0
      const live = LiveQuery.follow(Stream.suspend(() => Stream.fail(++calls > 0 ? lost : failed("NoLeader"))))
      expectTypeOf<Stream.Error<typeof live>>().toEqualTypeOf<Machine.MachineError>()
      const page = yield* Effect.forkChild(Stream.runDrain(live))
      yield* TestClock.adjust("200 seconds")
      assert.closeTo(calls, 105, 25)
      yield* Fiber.interrupt(page)
      const before = calls
      yield* TestClock.adjust("200 seconds")
      assert.strictEqual(calls, before)
    }))
})
