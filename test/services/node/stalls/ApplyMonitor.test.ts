/**
 * Tests a state machine that takes too long for a batch of commands, or never finishes it (rule
 * L9).
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import type { NodeId } from "../../../../src/domain/NodeId.ts"
import { ApplyMonitor } from "../../../../src/services/node/stalls/ApplyMonitor.ts"
import { make as makeMachine, StateMachine } from "../../../../src/services/StateMachine.ts"
import { Storage, type StorageError } from "../../../../src/services/Storage.ts"
import { type Cluster, during, leaderOf, on, settled } from "../../cluster.ts"
import { Register } from "../../register.ts"

const never = 1e9

const takes = (cluster: Cluster, applyMs: number, ids: ReadonlyArray<NodeId> = cluster.ids): void => {
  for (const id of ids) {
    const process = cluster.processes.get(id)
    assert.isDefined(process)
    if (process !== undefined) process.applyMs = applyMs
  }
}

const terms = (cluster: Cluster) =>
  Effect.forEach(cluster.ids, (id) => Effect.map(cluster.node(id).status, ({ term }) => term))

/** Proposes a command without waiting for its result. */
const proposed = (cluster: Cluster, id: NodeId, text: string) =>
  Effect.forkChild(Effect.result(on(cluster, id).propose(text)), { startImmediately: true })

describe("a leader whose state machine never finishes a batch", () => {
  it.effect("steps down and logs the entry it is at, and another server answers", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const leader = yield* leaderOf(cluster)
      const { lastApplied } = yield* cluster.node(leader).status
      takes(cluster, never, [leader])
      yield* proposed(cluster, leader, "a")
      yield* TestClock.adjust("500 millis")
      assert.strictEqual(yield* leaderOf(cluster), leader)
      yield* TestClock.adjust("1500 millis")

      const next = yield* leaderOf(cluster)
      assert.notStrictEqual(next, leader)
      yield* proposed(cluster, next, "b")
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* on(cluster, next).read(), ["a", "b"])
      assert.strictEqual((yield* cluster.node(leader).status).lastApplied, lastApplied)
      assert.strictEqual((yield* cluster.node(leader).status).role, "Follower")
    }))

  it.effect("keeps leading if no other server can", () =>
    Effect.gen(function*() {
      const cluster = yield* settled({ size: 1 })
      takes(cluster, never)
      yield* proposed(cluster, "n1", "a")
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual((yield* cluster.node("n1").status).role, "Leader")
    }))

  it.effect("stalls like all the others, and no server stands for election until one of them continues", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      const before = yield* terms(cluster)
      takes(cluster, 60_000)
      yield* proposed(cluster, yield* leaderOf(cluster), "a")
      yield* TestClock.adjust("30 seconds")
      assert.isUndefined(yield* cluster.leader)
      assert.deepStrictEqual(yield* terms(cluster), before)
      takes(cluster, 0)
      yield* TestClock.adjust("32 seconds")
      assert.deepStrictEqual(yield* on(cluster, yield* leaderOf(cluster)).read(), ["a"])
    }))
})

describe("a query that never ends", () => {
  /** Register, whose next query never ends once `stall` was called. `query` is that query. */
  const stalling = (query: Effect.Effect<never> = Effect.never) => {
    let isNext = false
    const stateMachine = Layer.effect(
      StateMachine,
      Effect.map(StateMachine, (machine) => ({
        ...machine,
        query: (bytes: Uint8Array) =>
          Effect.suspend(() => {
            if (!isNext) return machine.query(bytes)
            isNext = false
            return query
          })
      }))
    ).pipe(Layer.provide(Register.layer))
    return { stateMachine, stall: () => void (isNext = true) }
  }

  it.effect("costs the leader its leadership, is in its status, and is given up with its caller", () =>
    Effect.gen(function*() {
      const { stall, stateMachine } = stalling()
      const cluster = yield* settled({ stateMachine })
      const leader = yield* leaderOf(cluster)
      const { lastApplied } = yield* cluster.node(leader).status
      stall()
      const read = yield* Effect.forkChild(Effect.result(on(cluster, leader).read()), { startImmediately: true })
      yield* TestClock.adjust("2 seconds")
      const next = yield* leaderOf(cluster)
      assert.notStrictEqual(next, leader)
      yield* proposed(cluster, next, "a")
      yield* TestClock.adjust("1 second")
      const { stalled, ...status } = yield* cluster.node(leader).status
      assert.deepInclude(stalled, { work: "Query", from: lastApplied, to: lastApplied })
      assert.closeTo(stalled?.ms ?? 0, 3000, 100)
      assert.strictEqual(status.lastApplied, lastApplied)

      yield* TestClock.adjust("3 seconds")
      assert.strictEqual((yield* Fiber.join(read))._tag, "Failure")
      const after = yield* cluster.node(leader).status
      assert.isUndefined(after.stalled)
      assert.isAbove(after.lastApplied, lastApplied)
      assert.deepStrictEqual(yield* on(cluster, next).read(), ["a"])
    }))

  it.effect("does not keep the server from stopping, even if it cannot be interrupted", () =>
    Effect.gen(function*() {
      const { stall, stateMachine } = stalling(Effect.uninterruptible(Effect.never))
      const cluster = yield* settled({ stateMachine, size: 1 })
      stall()
      const read = yield* Effect.forkChild(Effect.result(on(cluster, "n1").read()), { startImmediately: true })
      yield* TestClock.adjust("6 seconds")
      assert.strictEqual((yield* Fiber.join(read))._tag, "Failure")
      assert.deepStrictEqual(yield* on(cluster, "n1").read(), [])

      const stopping = yield* Effect.forkChild(cluster.crash("n1"), { startImmediately: true })
      yield* TestClock.adjust("1 second")
      assert.isDefined(stopping.pollUnsafe())
    }))
})

describe("a state machine that is slow with every batch", () => {
  it.effect("costs the cluster a leader the first time, and none afterwards", () =>
    Effect.gen(function*() {
      const cluster = yield* settled()
      takes(cluster, 1000)
      yield* proposed(cluster, yield* leaderOf(cluster), "a")
      yield* TestClock.adjust("5 seconds")
      const leader = yield* leaderOf(cluster)
      const before = yield* terms(cluster)
      for (const text of ["b", "c", "d", "e"]) {
        const fiber = yield* proposed(cluster, leader, text)
        yield* TestClock.adjust("2 seconds")
        assert.strictEqual((yield* Fiber.join(fiber))._tag, "Success")
      }
      assert.deepStrictEqual([yield* leaderOf(cluster), yield* terms(cluster)], [leader, before])
    }))
})

describe("a disk that is slow to store the notes on a new schema", () => {
  it.effect("does not cost the leader its leadership at the first command", () =>
    Effect.gen(function*() {
      const withCommand = <C extends { readonly add: number }>(command: Schema.Codec<C, unknown>) =>
        makeMachine({
          command,
          result: Schema.Int,
          query: Schema.Void,
          answer: Schema.Int,
          state: Schema.Int,
          initial: 0,
          apply: (total, { add }) => ({ state: total + add, result: total + add }),
          respond: (total) => total
        })
      const before = withCommand(Schema.Struct({ add: Schema.Int }))
      const after = withCommand(Schema.Struct({ add: Schema.Int, by: Schema.optionalKey(Schema.String) }))
      let machine = before.layer
      let writeMs = 0
      const storage = (_: NodeId, memory: Layer.Layer<Storage, StorageError>) =>
        Layer.effect(
          Storage,
          Effect.map(Storage, ({ machineNotes, ...rest }) => ({
            ...rest,
            ...(machineNotes === undefined ? {} : {
              machineNotes: {
                ...machineNotes,
                write: (notes: Uint8Array) =>
                  Effect.andThen(Effect.suspend(() => Effect.sleep(writeMs)), machineNotes.write(notes))
              }
            })
          }))
        ).pipe(Layer.provide(memory))
      const cluster = yield* settled({ stateMachine: Layer.suspend(() => machine), storage })
      yield* during(before.on(cluster.client).propose({ add: 1 }), 1000)
      machine = after.layer
      yield* Effect.forEach(cluster.ids, (id) => Effect.andThen(cluster.crash(id), during(cluster.restart(id), 1000)))
      yield* TestClock.adjust("1 second")

      const known = yield* terms(cluster)
      writeMs = 1000
      yield* during(after.on(cluster.client).propose({ add: 2 }), 3000)
      assert.deepStrictEqual(yield* terms(cluster), known)
    }))
})

describe("the log of a server whose state machine has stalled", () => {
  it.effect("names the entries and the duration, and does so again when the duration has doubled", () => {
    const lines: Array<string> = []
    const logger = Logger.make((line) => {
      const { annotations: { from, ms, to }, message } = Logger.formatStructured.log(line)
      if (String(message).includes("has stalled")) lines.push(`${from}..${to} ${ms}`)
    })
    return Effect.gen(function*() {
      const cluster = yield* settled({ size: 1 })
      const { lastApplied } = yield* cluster.node("n1").status
      takes(cluster, never)
      yield* proposed(cluster, "n1", "a")
      yield* TestClock.adjust("3 seconds")
      // The first command comes with the declaration of its schema, its handlers and the time.
      const at = `${lastApplied + 1}..${lastApplied + 4}`
      // The leader looks with each heartbeat: 5 ms after the command, and then every 50 ms.
      assert.deepStrictEqual(lines, [`${at} 605`, `${at} 1255`, `${at} 2555`])
    }).pipe(Effect.provide(Logger.layer([logger])))
  })
})

describe("a batch", () => {
  it.effect("counts as stalled after the given time or twice the longest earlier batch, but after half a minute at most", () =>
    Effect.gen(function*() {
      let nowMs = 0
      const watch = new ApplyMonitor(() => nowMs)
      /**
       * Returns when a batch counts as stalled that begins at 0 and ends, successfully or not, at
       * `endsMs`.
       */
      const stallsMs = Effect.fnUntraced(function*(endsMs: number, end: Effect.Effect<void>) {
        nowMs = 0
        const done = Latch.makeUnsafe()
        const fiber = yield* Effect.forkChild(
          Effect.exit(watch.during({ work: "Apply", from: 4, to: 7 }, Effect.andThen(done.await, end))),
          {
            startImmediately: true
          }
        )
        const at = [599, 600, 1999, 2000, 29_999, 30_000].find((ms) => watch.stall(ms, 600) !== undefined)
        if (at !== undefined) assert.deepStrictEqual(watch.stall(at, 600), { work: "Apply", from: 4, to: 7, ms: at })
        nowMs = endsMs
        done.openUnsafe()
        yield* Fiber.join(fiber)
        assert.isUndefined(watch.stall(1e9, 600), "no batch is running")
        return at
      })
      assert.strictEqual(yield* stallsMs(1000, Effect.void), 600)
      assert.strictEqual(yield* stallsMs(100_000, Effect.die("a command that cannot be applied")), 2000)
      assert.strictEqual(yield* stallsMs(1, Effect.void), 30_000)
    }))

  it.effect("does not make the next one wait longer after an interruption", () =>
    Effect.gen(function*() {
      let nowMs = 0
      const watch = new ApplyMonitor(() => nowMs)
      const work = { work: "Query", from: 4, to: 4 } as const
      const first = yield* Effect.forkChild(watch.during(work, Effect.never), { startImmediately: true })
      nowMs = 5000
      yield* Fiber.interrupt(first)
      yield* Effect.forkChild(watch.during(work, Effect.never), { startImmediately: true })
      assert.deepStrictEqual(watch.stall(5600, 600), { ...work, ms: 600 })
    }))

  it.effect("has as much time as its state machine asks for", () =>
    Effect.gen(function*() {
      let patienceMs = 5000
      const watch = new ApplyMonitor(() => 0, () => patienceMs)
      const work = { work: "Apply", from: 4, to: 4 } as const
      yield* Effect.forkChild(watch.during(work, Effect.never), { startImmediately: true })
      assert.isUndefined(watch.stall(4999, 600))
      assert.isDefined(watch.stall(5000, 600))
      patienceMs = 0
      assert.isDefined(watch.stall(600, 600))
    }))
})
