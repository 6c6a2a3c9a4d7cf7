/** The requests of a lock, and programs that hold several locks at once. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import { codecs } from "../../../src/layers/kv/full-path/Messages.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../../src/layers/kv/ReservedPrefixes.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { randomBelow } from "../../domain/Given.ts"
import { as, outcomeOf, started } from "./programs.ts"

const { whileTimePasses } = TestCluster

describe("a single lock", () => {
  it.effect("is taken with one flat transaction, and released with none", () =>
    Effect.gen(function*() {
      const { cluster } = yield* started
      const writes: Array<ReadonlyArray<string>> = []
      const propose = (bytes: Uint8Array) => {
        const outer = codecs.command.decode(bytes)
        const command = outer._tag === "InTimeline" ? outer.command : outer
        if (command._tag === "Write") {
          const { operation } = command
          writes.push([operation, ...operation._tag === "Txn" ? operation.then : []].map(({ _tag }) => _tag))
        }
        return cluster.client.propose(bytes)
      }
      const store = KeyValueClient.make({ ...cluster.client, propose })
      // The first lock ends with its lease.
      for (let i = 0; i < 2; i++) yield* whileTimePasses(as(store)(Lock.withLock("a", () => Effect.void)))
      assert.deepStrictEqual(writes.slice(1), [["Txn", "Get", "Put"], ["Delete"]])
      assert.isEmpty((yield* whileTimePasses(as(store)(Lock.list("a")))).holders)
    }))
})

describe("several locks", () => {
  it.effect("are held together, and never block each other for ever, whatever order they are given in", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const below = randomBelow(1)
      const holders = new Map<string, number>()
      const change = (names: ReadonlyArray<string>, by: number) =>
        Effect.sync(() => {
          for (const name of names) {
            holders.set(name, (holders.get(name) ?? 0) + by)
            assert.isAtMost(holders.get(name) ?? 0, 1)
          }
        })
      const programs = [program(), program(), program()]
      const fibers = yield* Effect.forEach(Array.from({ length: 24 }, (_, i) => i), (i) => {
        const names = ["a", "b", "c", "d"].toSorted(() => below(2) - 0.5).slice(0, 1 + below(3))
        const work = () => Effect.andThen(change(names, 1), Effect.delay(change(names, -1), 100))
        return Effect.forkChild(as(programs[i % 3] ?? program())(Lock.withLock([...names, names[0] ?? ""], work)))
      })
      yield* whileTimePasses(Effect.forEach(fibers, Fiber.join))
      assert.deepStrictEqual([...holders.values()], [0, 0, 0, 0])
    }))

  it.effect("are free only if all of them are, and leave nothing behind", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      const other = program()
      const attempt = (names: ReadonlyArray<string>) =>
        Effect.map(as(other)(Lock.tryLock(names, () => Effect.void)), Option.isSome)
      const found = yield* whileTimePasses(
        as(store)(Lock.withLock("b", () => Effect.all([attempt(["a", "b"]), attempt(["a", "c"])])))
      )
      assert.deepStrictEqual(found, [false, true])
      assert.deepStrictEqual((yield* whileTimePasses(store.range("_titan/"))).items, [])
    }))

  it.effect("are lost together, and refuse writes, if one of them is deleted", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      const holding = yield* Effect.forkChild(
        Effect.scoped(Effect.gen(function*() {
          const held = yield* as(store)(Lock.acquire(["a", "b"]))
          yield* Effect.sleep("1 second")
          yield* store.deleteRange(prefixOf("locks", "b"))
          const write = yield* outcomeOf(held.store.put("report", "late"))
          return [write, (yield* Effect.flip(held.lost)).reason, held.name]
        }))
      )
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(yield* whileTimePasses(Fiber.join(holding)), ["LockLost", "Deleted", "a, b"])
    }))

  it.effect("are refused without a name, and if there are too many", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      for (const names of [[], Array.from({ length: 33 }, (_, i) => String(i)), ["a", 7 as never]]) {
        assert.strictEqual(
          (yield* Effect.flip(as(program())(Lock.withLock(names, () => Effect.void))))._tag,
          "Malformed"
        )
      }
    }))
})
