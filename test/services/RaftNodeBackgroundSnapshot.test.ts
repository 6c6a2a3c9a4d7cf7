/** Tests that a snapshot runs beside the Raft loop, and sees one moment of the state. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Storage } from "../../src/services/Storage.ts"
import { during, equalLogs, leaderOf, on, settled } from "./cluster.ts"

/** A storage that reads no byte of a snapshot until `gate` opens. */
const heldBy = (gate: Latch.Latch, saved: Array<string>) =>
  Layer.effect(
    Storage,
    Effect.map(Storage, (memory) => ({
      ...memory,
      saveSnapshot: (of, content) =>
        Effect.gen(function*() {
          yield* gate.await
          const pieces = yield* Stream.runCollect(content)
          saved.push(Buffer.concat(pieces).toString())
          return yield* memory.saveSnapshot(of, Stream.fromArray(pieces))
        })
    }))
  )

it.effect("commands commit while every server holds a snapshot open, and no snapshot has them", () =>
  Effect.gen(function*() {
    const gate = yield* Latch.make(false)
    const saved: Array<string> = []
    const cluster = yield* settled({ storage: (_, memory) => Layer.provide(heldBy(gate, saved), memory) })
    const leader = yield* leaderOf(cluster)
    const propose = (text: string) => during(Effect.orDie(on(cluster, leader).propose(text)), 100)
    yield* propose("before")
    const { lastApplied } = yield* cluster.node(leader).status
    const taking = yield* Effect.forkChild(
      Effect.forEach(cluster.ids, (id) => cluster.node(id).takeSnapshot, { concurrency: "unbounded" })
    )
    yield* TestClock.adjust(100)

    const texts = ["during 1", "during 2", "during 3"]
    for (const text of texts) yield* propose(text)
    yield* equalLogs(cluster)
    assert.isAtLeast((yield* cluster.node(leader).status).lastApplied, lastApplied + texts.length)
    assert.isUndefined(taking.pollUnsafe())
    assert.isEmpty(saved)

    yield* gate.open
    yield* TestClock.adjust(100)
    const snapshots = yield* Fiber.join(taking)
    assert.deepStrictEqual(snapshots.map(({ last }) => last.index), cluster.ids.map(() => lastApplied))
    assert.deepStrictEqual(saved.map((text) => text.match(/before|during/g)?.join()), cluster.ids.map(() => "before"))

    // Each server now starts from its snapshot, and applies the later commands once.
    for (const id of cluster.ids) yield* cluster.crash(id)
    for (const id of cluster.ids) yield* cluster.restart(id)
    yield* TestClock.adjust("2 seconds")
    const all = yield* during(Effect.orDie(on(cluster, yield* leaderOf(cluster)).read()), 100)
    assert.deepStrictEqual(all, Result.succeed(["before", ...texts]))
  }))
