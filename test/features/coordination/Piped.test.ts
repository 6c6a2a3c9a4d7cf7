import { assert, expectTypeOf, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { as, started } from "./programs.ts"

const labels = ({ holders }: Lock.Standing) => holders.map(({ label }) => label)

it.effect("work from a pipe runs while the program holds the lock, with its options", () =>
  Effect.gen(function*() {
    const { program } = yield* started
    yield* whileTimePasses(
      as(program())(Effect.gen(function*() {
        const holders = Effect.map(Lock.list("a"), labels)
        const options = { label: "piped" }
        assert.deepStrictEqual(yield* holders.pipe(Lock.withLock("a", options)), ["piped"])
        assert.lengthOf(yield* holders.pipe(Lock.withReadLock("a"), Lock.withReadLock("a")), 2)
        assert.deepStrictEqual(yield* holders.pipe(Lock.tryLock("a", options)), Option.some(["piped"]))
        assert.deepStrictEqual(yield* holders.pipe(Lock.tryLock("a"), Lock.withLock(["a", "b"])), Option.none())
        assert.isEmpty(yield* holders)
        const seats = yield* Semaphore.list("a").pipe(Semaphore.withPermits("a", { permits: 2 }, options))
        assert.deepStrictEqual(labels(seats), ["piped"])
        const leader = yield* Election.leader("a").pipe(Election.whileElected("a", options))
        assert.strictEqual(Option.getOrThrow(leader).label, "piped")
        expectTypeOf(holders.pipe(Lock.withLock("a"))).toEqualTypeOf(Lock.withLock("a", () => holders))
      }))
    )
  }))
