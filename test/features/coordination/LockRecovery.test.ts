/**
 * Programs that hold something while their cluster is recovered with another timeline.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Barrier from "../../../src/features/coordination/Barrier.ts"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { clientOf, recover, type Server, start } from "../../layers/soleServer.ts"
import { temporaryDirectory } from "../../layers/storageDirectory.ts"
import { as } from "./programs.ts"

type Work<A> = (held: Lock.Held) => Effect.Effect<A>

const options = { ttl: "2 seconds" } as const

const kinds = {
  lock: <A>(work: Work<A>) => Lock.withLock("a", work, options),
  semaphore: <A>(work: Work<A>) => Semaphore.withPermits("a", { permits: 1 }, work, options)
}

describe("after a recovery of the cluster", () => {
  it.live("holders from before lose their locks, and others get them", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      let server: Server | undefined = yield* start(directory)
      const program = Effect.map(clientOf(() => server), KeyValueClient.make)
      const before = yield* program
      const after = yield* program
      const tokens: Array<number> = []
      const hold: Work<never> = ({ token }) => Effect.andThen(Effect.sync(() => tokens.push(token)), Effect.never)
      const holding = yield* Effect.forEach(
        [kinds.lock, kinds.semaphore],
        (kind) => Effect.forkChild(Effect.flip(as(before)(kind(hold))))
      )
      const terms: Array<number> = []
      const leading = yield* Effect.forkChild(
        as(before)(Election.whileElected("a", ({ token }) => {
          terms.push(token)
          return terms.length === 1 ? Effect.never : Effect.void
        }, options))
      )
      while (tokens.length < 2 || terms.length < 1) yield* Effect.sleep(20)
      yield* server.stop
      server = undefined
      yield* recover(directory)
      server = yield* Effect.acquireRelease(start(directory), ({ stop }) => stop)
      const lost = yield* Effect.forEach(holding, Fiber.join)
      assert.deepStrictEqual(lost.map(({ _tag }) => _tag), ["LockLost", "LockLost"])
      const next = yield* Effect.forEach(
        [kinds.lock, kinds.semaphore],
        (kind) => as(after)(kind(({ token }) => Effect.succeed(token)))
      )
      assert.isAbove(Math.min(...next), Math.max(...tokens))
      // The former leader takes part again.
      yield* Fiber.join(leading)
      assert.isAbove(terms[1] ?? 0, terms[0] ?? Infinity)
    })), { tags: ["slow"], timeout: 60_000 })

  it.live(
    "a program that waits from before gets the lock only after the former holder has lost it",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        let server: Server | undefined = yield* start(directory)
        const program = Effect.map(clientOf(() => server), KeyValueClient.make)
        const holder = yield* program
        const waiter = yield* program
        const held = yield* Deferred.make<void>()
        let isHeld = true
        const holding = Lock.withLock(
          "a",
          () => Effect.andThen(Deferred.succeed(held, undefined), Effect.never),
          options
        )
        yield* Effect.forkChild(
          Effect.ensuring(
            Effect.ignore(as(holder)(holding)),
            Effect.sync(() => void (isHeld = false))
          )
        )
        yield* Deferred.await(held)
        const waiting = yield* Effect.forkChild(
          as(waiter)(kinds.lock(({ token }) => Effect.sync(() => [token, isHeld])))
        )
        while ((yield* waiter.range("_titan/locks/", { keysOnly: true })).items.length < 2) yield* Effect.sleep(20)
        yield* server.stop
        server = undefined
        const { movesTo } = yield* recover(directory)
        server = yield* Effect.acquireRelease(start(directory), ({ stop }) => stop)
        const [token, wasHeld] = yield* Fiber.join(waiting)
        assert.isFalse(wasHeld)
        assert.isAbove(Number(token), movesTo)
      })),
    { tags: ["slow"], timeout: 60_000 }
  )

  it.live("programs that wait at a barrier still count, and count once", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      let server: Server | undefined = yield* start(directory)
      const program = Effect.map(clientOf(() => server), KeyValueClient.make)
      const arrive = Effect.flatMap(
        program,
        (store) => Effect.forkChild(as(store)(Barrier.wait("a", 3, { ttl: "2 seconds" })))
      )
      const early = [yield* arrive, yield* arrive]
      const observer = yield* program
      const arrivals = Effect.map(observer.range("_titan/barriers/a/3/"), ({ items }) => items.map(({ key }) => key))
      while ((yield* arrivals).length < 2) yield* Effect.sleep(20)
      const before = yield* arrivals
      yield* server.stop
      server = undefined
      yield* recover(directory)
      server = yield* Effect.acquireRelease(start(directory), ({ stop }) => stop)
      // Both have lost their leases, and arrive again.
      while ((yield* arrivals).some((key) => before.includes(key)) || (yield* arrivals).length < 2) {
        yield* Effect.sleep(20)
      }
      assert.deepStrictEqual(early.map((fiber) => fiber.pollUnsafe()), [undefined, undefined])
      const last = yield* arrive
      yield* Effect.forEach([...early, last], Fiber.join)
    })), { tags: ["slow"], timeout: 60_000 })
})
