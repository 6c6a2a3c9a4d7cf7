import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as Spans from "../../../src/services/observation/Spans.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { attributesOf, durationOf, recording } from "../../fixtures/spans.ts"
import { as, started } from "./programs.ts"

const work = ({ token }: Lock.Held) => Effect.withSpan(Effect.succeed(token), "work")

const ways = [
  ["lock", "withLock", Lock.withLock("a", work)],
  ["lock", "withReadLock", Lock.withReadLock("a", work)],
  ["lock", "tryLock", Effect.map(Lock.tryLock("a", work), Option.getOrThrow)],
  ["semaphore", "withPermits", Effect.orDie(Semaphore.withPermits("a", { permits: 2 }, work))],
  ["election", "whileElected", Election.whileElected("a", work)]
] as const

describe("the spans of a lock", () => {
  for (const [noun, way, locked] of ways) {
    it.effect(`have the work of ${way} inside`, () =>
      Effect.gen(function*() {
        const { below, find, inSpan } = recording()
        const { program } = yield* started
        const token = yield* whileTimePasses(as(program())(inSpan("caller")(locked)))
        const wait = `titan.${noun}.wait`
        const hold = `titan.${noun}.hold`
        assert.deepStrictEqual(below("caller"), [wait, hold, `${hold} > work`])
        assert.deepStrictEqual(attributesOf(find(hold)), { "titan.name": "a", "titan.token": token })
      }))
  }

  it.effect("last while the caller waits, and until the scope of acquire closes", () =>
    Effect.gen(function*() {
      const { find, inSpan } = recording()
      const { program } = yield* started
      const first = yield* Scope.make()
      const second = yield* Scope.make()
      const acquire = (scope: Scope.Scope) => as(program())(Scope.provide(Lock.acquire("a"), scope))
      const ended = () => ["titan.lock.wait", "titan.lock.hold"].map((name) => durationOf(find(name)) !== undefined)
      yield* whileTimePasses(acquire(first))
      yield* Effect.forkChild(inSpan("caller")(acquire(second)))
      yield* TestClock.adjust("1 second")
      assert.isUndefined(durationOf(find("titan.lock.wait")))
      yield* whileTimePasses(Scope.close(first, Exit.void))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(ended(), [true, false])
      yield* whileTimePasses(Scope.close(second, Exit.void))
      assert.deepStrictEqual(ended(), [true, true])
    }))

  it.effect("have the errors of the work and of a wait, but none for tryLock", () =>
    Effect.gen(function*() {
      const { inSpan, named } = recording()
      const { program } = yield* started
      const rivals = Effect.andThen(Lock.tryLock("a", work), Effect.flip(Lock.withLock("a", work, { wait: 100 })))
      const failing = Lock.withLock("a", () => Effect.andThen(rivals, Effect.fail({ _tag: "OutOfStock" })))
      yield* whileTimePasses(as(program())(inSpan("caller")(Effect.flip(failing))))
      const errorsOf = (name: string) => named(name).map(({ attributes }) => attributes.get("error.type"))
      assert.deepStrictEqual(errorsOf("titan.lock.wait"), [undefined, undefined, "LockTimeout"])
      assert.deepStrictEqual(errorsOf("titan.lock.hold"), ["OutOfStock"])
    }))

  it.effect("are not made without a tracer", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const locked = Effect.withSpan(Lock.withLock("a", () => Effect.currentSpan), "caller")
      assert.strictEqual((yield* whileTimePasses(as(program())(locked))).name, "caller")
    }))

  it.effect("leave the renewals of the shared lease out of the caller's trace", () =>
    Effect.gen(function*() {
      const { inSpan } = recording()
      const { cluster: { client } } = yield* started
      const traced: Array<boolean> = []
      const noting = <A, E>(request: Effect.Effect<A, E>) =>
        Effect.andThen(Effect.sync(() => traced.push(Spans.current() !== undefined)), request)
      const store = KeyValueClient.make({ ...client, read: (...given) => noting(client.read(...given)) })
      yield* whileTimePasses(as(store)(inSpan("caller")(Lock.acquire("a", { ttl: 2000 }))))
      traced.length = 0
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual([...new Set(traced)], [false])
    }))
})
