/** Clients that want no answers from a server without a leader. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Errors from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import { binary, streaming } from "../../../../src/server/etcd/Method.ts"
import * as Callers from "../../../../src/server/etcd/protocol/Callers.ts"
import * as RequireLeader from "../../../../src/server/etcd/protocol/RequireLeader.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import * as FakeNode from "../../../layers/fakeNode.ts"
import * as FakeHere from "../fakeHere.ts"

const described = { routes: [], request: Messages.HashRequest, response: Messages.HashResponse, needs: undefined }

const start = Effect.gen(function*() {
  const fake = FakeNode.make()
  const node = fake.service
  const client = Layer.provide(RaftClient.layerNode(), Layer.succeed(RaftNode, node))
  const admit = yield* RequireLeader.make(node, yield* Callers.make(FakeHere.make(fake), () => client))
  const headers = (hasLeader: string | undefined) => (name: string) => name === "hasleader" ? hasLeader : undefined
  /** Opens a stream without responses, and returns once it is open or refused. */
  const open = Effect.fnUntraced(function*(hasLeader?: string) {
    const isOpen = Deferred.makeUnsafe<void>()
    const method = streaming(
      { kind: "bidi", path: "/Silent", ...described },
      () => Stream.unwrap(Effect.as(Deferred.succeed(isOpen, undefined), Stream.never))
    )
    const stream = yield* Effect.forkChild(
      admit(undefined, headers(hasLeader), (call) => Stream.runDrain(method.open(binary, Stream.never, call)))
    )
    yield* Effect.raceFirst(Deferred.await(isOpen), Fiber.await(stream))
    return stream
  })
  const lead = (leaderId: string | undefined, forMs = 0, graceMs = 0) => {
    const leaderless = leaderId === undefined ? { forMs, wasLed: true, graceMs } : undefined
    fake.status = { ...fake.status, leaderId, leaderless }
  }
  return {
    ask: (hasLeader?: string) => admit(undefined, headers(hasLeader), () => Effect.succeed("answer")),
    lead,
    open
  }
})

describe("a client that requires a leader", () => {
  it.effect("is refused without one", () =>
    Effect.gen(function*() {
      const { ask, lead, open } = yield* start
      assert.strictEqual(yield* ask("true"), "answer")
      lead(undefined, 900)
      assert.deepStrictEqual(yield* Effect.flip(ask("true")), Errors.noLeader())
      assert.deepStrictEqual(yield* Effect.flip(Fiber.join(yield* open("true"))), Errors.noLeader())
      assert.deepStrictEqual([yield* ask(), yield* ask("false")], ["answer", "answer"])
    }))

  it.effect("waits during an election, and is refused only if no leader follows", () =>
    Effect.gen(function*() {
      const { ask, lead, open } = yield* start
      lead(undefined, 100)
      const opened = yield* Effect.forkChild(open("true").pipe(Effect.map((stream) => stream.pollUnsafe())))
      yield* TestClock.adjust(500)
      assert.isUndefined(opened.pollUnsafe())
      lead("n2")
      yield* TestClock.adjust(50)
      assert.isUndefined(yield* Fiber.join(opened), "the stream is open")
      lead(undefined, 100)
      const refused = yield* Effect.forkChild(Effect.flip(ask("true")), { startImmediately: true })
      lead(undefined, 900)
      yield* TestClock.adjust(50)
      assert.deepStrictEqual(yield* Fiber.join(refused), Errors.noLeader())
    }))

  it.effect("notices the new leader although the wall clock has jumped back", () =>
    Effect.gen(function*() {
      const clock = yield* Clock.Clock
      let aheadMs = 3_600_000
      const jumping: Clock.Clock = Object.assign(Object.create(clock), {
        currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe() + aheadMs
      })
      const { ask, lead } = yield* Effect.provideService(start, Clock.Clock, jumping)
      lead(undefined, 100)
      const asked = yield* Effect.forkChild(Effect.provideService(ask("true"), Clock.Clock, jumping))
      yield* TestClock.adjust(100)
      aheadMs = 0
      lead("n2")
      yield* TestClock.adjust(100)
      assert.deepStrictEqual(asked.pollUnsafe(), Exit.succeed("answer"))
    }))

  it.effect("loses its streams when no leader follows, but not during an ordinary election", () =>
    Effect.gen(function*() {
      const { lead, open } = yield* start
      const stream = yield* open("true")
      const other = yield* open()
      lead(undefined, 899)
      yield* TestClock.adjust(300)
      assert.isUndefined(stream.pollUnsafe())
      lead(undefined, 900)
      yield* TestClock.adjust(300)
      assert.deepStrictEqual(yield* Effect.flip(Fiber.join(stream)), Errors.noLeader())
      lead("n2")
      const next = yield* open("true")
      yield* TestClock.adjust(300)
      assert.deepStrictEqual([next.pollUnsafe(), other.pollUnsafe()], [undefined, undefined])
    }))

  it.effect("keeps its streams while grace prolongs the elections", () =>
    Effect.gen(function*() {
      const { lead, open } = yield* start
      const stream = yield* open("true")
      lead(undefined, 6899, 6000)
      yield* TestClock.adjust(300)
      assert.isUndefined(stream.pollUnsafe())
      lead(undefined, 6900, 6000)
      yield* TestClock.adjust(300)
      assert.deepStrictEqual(yield* Effect.flip(Fiber.join(stream)), Errors.noLeader())
    }))
})
