/** Simultaneous commands travel in a pack, and behave as if each had an entry of its own. */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as Tracer from "effect/Tracer"
import * as KeyValueProtocol from "../../../src/features/KeyValueProtocol.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as GuardedNode from "../../../src/layers/teams/GuardedNode.ts"
import { serveInMemory } from "../../../src/promise.ts"
import type { Connection } from "../../../src/services/client/Connection.ts"
import { Cut, Overloaded } from "../../../src/services/errors/RaftErrors.ts"
import * as Machine from "../../../src/services/Machine.ts"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import * as Packs from "../../../src/services/machine/interface/Packs.ts"
import { HeapSource } from "../../../src/services/node/memory/Heap.ts"
import * as Histogram from "../../../src/services/observation/Histogram.ts"
import { Tracing } from "../../../src/services/observation/ServerSpans.ts"
import { Lost, RaftClient } from "../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../src/support/Features.ts"
import { PackRules } from "../../../src/testing/rules/PackRules.ts"
import * as Simulation from "../../../src/testing/Simulation.ts"
import { FakeHeap } from "../../services/node/memory/fakeHeap.ts"
import { at, burst, handlers, options, procedures, Shop, ShopLive, together } from "./shop.ts"
import { inCluster, leavingBehind, programOf, trickling, type World } from "./world.ts"

const totalsOf = (receipts: ReadonlyArray<{ readonly total: number }>) => receipts.map(({ total }) => total)

/** Returns the total of each receipt, or the reason of each error. */
const outcomesOf = (calls: ReadonlyArray<Effect.Effect<{ readonly total: number } | void, unknown>>) =>
  together(calls.map(Effect.match({
    onSuccess: (receipt) => receipt?.total,
    onFailure: (error): string => Object(error).reason ?? Object(error)._tag
  })))

/** Changes a machine's service. */
const changed = (
  layer: Layer.Layer<StateMachine.StateMachine>,
  change: (inner: StateMachine.StateMachine["Service"]) => Partial<StateMachine.StateMachine["Service"]>
) => ({
  layer: Layer.provide(
    Layer.effect(
      StateMachine.StateMachine,
      Effect.map(StateMachine.StateMachine, (inner) => ({ ...inner, ...change(inner) }))
    ),
    layer
  )
})

const consume = ({ cluster }: World, handler: Parameters<typeof Shop.layerConsumer<never>>[2], alone: boolean) =>
  Layer.build(
    Shop.layerConsumer("mail", { start: "oldest" }, handler).pipe(
      Layer.provide(Shop.layerClient({ alone })),
      Layer.provide(Layer.succeed(RaftClient, cluster.client))
    )
  ).pipe(Effect.andThen(Effect.sleep(3000)))

describe.each([true, false])("a pack of simultaneous commands (machine without the store: %s)", (alone) => {
  it.effect("is one entry, whose commands have their own indices, events and metrics", () =>
    inCluster({ alone }, function*(world) {
      const { leader, packs, raft, shop } = world
      const consumed: Array<{ readonly index: number; readonly id: string }> = []
      yield* consume(world, (_, where) => Effect.sync(() => consumed.push(where)), alone)
      const measured = Effect.map((yield* leader).measures, ({ counts }) => Histogram.total(counts.proposalSeconds))
      const before = yield* measured
      const receipts = yield* burst(shop, 20)
      assert.deepStrictEqual([packs(), totalsOf(receipts)], [[20], Arr.range(1, 20)])
      assert.strictEqual((yield* measured).count - before.count, 20)
      const indices = Arr.makeBy(20, (i) => at(receipts, 0).index + i)
      assert.deepStrictEqual(receipts.map(({ index }) => index), indices)
      const events = ShopLive.on(raft, alone ? undefined : "shop").events({ after: at(indices, 4) })
      assert.deepStrictEqual(
        (yield* Stream.runCollect(Stream.take(events, 15))).map(({ events, index }) => [index, events]),
        receipts.slice(5).map(({ index, total }) => [index, [total]])
      )
      yield* Effect.sleep(1000)
      assert.deepStrictEqual(consumed.map(({ index }) => index), indices)
      assert.strictEqual(new Set(consumed.map(({ id }) => id)).size, 20)
    }))

  it.effect("gives each command its own failure, key and timer", () =>
    inCluster({ alone }, function*({ packs, shop }) {
      const outcomes = yield* outcomesOf([
        shop.Pay({ order: "a", cents: 5 }),
        shop.Add({ cents: 13 }),
        shop.Add({ cents: -6 }),
        shop.Add({}),
        shop.Pay({ order: "a", cents: 5 }),
        shop.Pay({ order: "a", cents: 6 }),
        shop.Plan({ cents: 10 }),
        shop.Plan({ cents: 100 })
      ])
      assert.deepStrictEqual(
        [packs(), outcomes],
        [[8], [5, "Malformed", "Short", 6, 5, "KeyReused", undefined, undefined]]
      )
      yield* Effect.sleep(1100)
      assert.strictEqual(yield* shop.Total(), 116)
    }))

  it.effect("is applied once by older clients while the machine switches to its next version", () =>
    inCluster({ alone }, function*({ cluster, packs, shop }) {
      const Next = Machine.make("shop", { ...procedures, version: 2, previous: Shop }).implement(options)(handlers)
      const next = programOf(alone, Machine.upgrade(ShopLive, Next, { state: (total) => total + 1e6 }))
      const totals: Array<number> = []
      const add = Effect.map(Effect.delay(burst(shop, 5), 200), (all) => totals.push(...totalsOf(all)))
      const adding = yield* Effect.forkChild(Effect.repeat(add, { until: () => (totals.at(-6) ?? 0) > 1e6 }))
      for (const id of cluster.ids) yield* Effect.delay(cluster.restartWith(id, next), 500)
      yield* Fiber.join(adding)
      assert.deepStrictEqual(totals.map((total) => total % 1e6).toSorted((a, b) => a - b), Arr.range(1, totals.length))
      assert.strictEqual(packs().at(-1), 5)
    }))

  it.effect("reaches a wrapper of apply as single commands", () => {
    const seen = new Map<number, Uint8Array>()
    const layer = StateMachine.around(ShopLive.layer, {
      apply: (next, all) =>
        Effect.tap(next, () => Effect.sync(() => all.map((one) => seen.set(one.index, one.command))))
    })
    return inCluster({ alone, program: { layer } }, function*({ packs, shop }) {
      const receipts = yield* burst(shop, 4)
      assert.deepStrictEqual([packs(), totalsOf(receipts)], [[4], [1, 2, 3, 4]])
      assert.deepStrictEqual(
        receipts.map(({ index }) => Packs.isPack(seen.get(index) ?? assert.fail())),
        Array(4).fill(false)
      )
    })
  })

  it.effect("is applied once by a server that takes a snapshot between its indices, and restarts", () =>
    inCluster({ alone, settings: trickling }, function*(world) {
      const { cluster, raft } = world
      const { follower, receipts } = yield* leavingBehind(world, 20)
      const snapshot = yield* cluster.node(follower).takeSnapshot
      assert.include(receipts.slice(1, -1).map(({ index }) => index), snapshot.last.index)
      yield* Effect.all([cluster.crash(follower), cluster.restart(follower), cluster.heal, Effect.sleep(1000)])
      yield* raft.transferLeadership(follower)
      assert.strictEqual(yield* world.shop.Total(), 20)
      const after = at(receipts, 0).index - 1
      const events = ShopLive.on(cluster.node(follower), alone ? undefined : "shop").events({ after })
      const emitted = yield* Stream.runCollect(Stream.take(events, 20))
      assert.deepStrictEqual(emitted.map(({ index }) => index), receipts.map(({ index }) => index))
    }))

  it.effect("stops the start of a program whose edited schema can't read one of its commands", () =>
    inCluster({ alone, size: 1 }, function*({ cluster, packs, shop }) {
      yield* together([shop.Add({}), shop.Plan({}), shop.Add({})])
      assert.deepStrictEqual(packs(), [3])
      const commands = procedures.commands.filter(({ _tag }) => _tag !== "Plan")
      const { Plan: _, ...others } = handlers
      const edited = Machine.make("shop", { ...procedures, commands }).implement(options)(others as typeof handlers)
      yield* cluster.crash("n1")
      const { message } = yield* Effect.flip(cluster.restartWith("n1", programOf(alone, edited)))
      assert.match(message, /entry \d+.*Plan|Plan.*entry \d+/)
      yield* cluster.restartWith("n1", programOf(alone, ShopLive))
      assert.isAtLeast(yield* shop.Total(), 2)
    }))
})

describe("a pack that is sent again", () => {
  type Propose = Connection["propose"]
  const lost = Effect.fail(new Lost({ reason: "the test drops the answer" }))
  const overloaded: Propose = (asked) => Effect.succeed(asked.map(() => Exit.fail(new Overloaded())))

  it.effect("returns its first replies, although the next leader refuses all its commands", () => {
    let isFull = false
    const program = changed(ShopLive.layer, () => ({ isFullFor: () => isFull }))
    return inCluster({ alone: true, program }, function*({ cluster, connect, packs }) {
      let then: Effect.Effect<unknown> | undefined
      // The next leader's guard skips each part, whatever its session knows.
      let role: "write" | "admin" = "admin"
      const { shop } = yield* connect({
        guard: (node) => GuardedNode.make(node, () => ({ name: "app", role })),
        around: (propose) => (asked) =>
          Effect.tap(propose(asked), () => {
            const next = then
            then = undefined
            return next === undefined ? Effect.void : Effect.andThen(next, lost)
          })
      })
      const crash = Effect.flatMap(cluster.awaitLeader, cluster.crash)
      then = Effect.andThen(crash, Effect.sync(() => isFull = true))
      assert.deepStrictEqual(totalsOf(yield* burst(shop, 3)), [1, 2, 3])
      assert.deepStrictEqual(yield* outcomesOf([shop.Add({}), shop.Add({})]), ["DiskFull", "DiskFull"])
      isFull = false
      then = Effect.sync(() => role = "write")
      assert.deepStrictEqual(yield* outcomesOf([shop.Reset(), shop.Reset()]), [undefined, undefined])
      assert.deepStrictEqual(packs(), [3, 3, 2, 2, 2])
    })
  })

  it.effect("leaves out the calls that were interrupted or have failed as not applied", () =>
    inCluster({}, function*({ connect, packs }) {
      let isOpen = true
      const { shop } = yield* connect({
        deadlineMs: 2000,
        around: (propose) => (asked) => (isOpen ? propose : overloaded)(asked)
      })
      isOpen = false
      const calls = yield* Effect.forEach([1, 10, 100], (cents) => Effect.forkChild(shop.Add({ cents })))
      yield* Effect.sleep(100)
      yield* Fiber.interrupt(at(calls, 1))
      isOpen = true
      assert.deepStrictEqual(totalsOf(yield* Fiber.joinAll([at(calls, 0), at(calls, 2)])), [1, 101])
      assert.deepStrictEqual(packs(), [3])
      isOpen = false
      const early = yield* Effect.forkChild(Effect.flip(burst(shop, 2)))
      const late = yield* Effect.forkChild(Effect.delay(burst(shop, 2), 1500))
      assert.include(yield* Fiber.join(early), { outcome: "not-applied" })
      isOpen = true
      assert.deepStrictEqual(totalsOf(yield* Fiber.join(late)), [102, 103])
    }))

  it.effect("is applied once if its leader crashed after replicating only some of its indices", () =>
    inCluster({ settings: trickling }, function*({ cluster, onStep, packs, shop }) {
      const leader = yield* cluster.awaitLeader
      const { lastLogIndex } = yield* cluster.node(leader).status
      const isCutOff = Latch.makeUnsafe()
      onStep(({ id, log }) => {
        if (id !== leader && log.lastIndex > lastLogIndex + 4 && isCutOff.openUnsafe()) cluster.network.isolate(leader)
      })
      const crash = Effect.andThen(isCutOff.await, cluster.crash(leader))
      const [receipts] = yield* Effect.all([burst(shop, 20), crash], { concurrency: 2 })
      assert.deepStrictEqual(
        [totalsOf(receipts), packs(), cluster.figure3.packs.count],
        [Arr.range(1, 20), [20, 20], 1]
      )
      assert.isAbove(at(receipts, 0).index, lastLogIndex + 4)
    }))
})

describe("a command in a pack that the leader refuses", () => {
  const limited = (name: string): GuardedNode.Holder => ({
    name: "team",
    role: "write",
    rights: [{ kind: "machine", name, isPrefix: false, role: "write" }]
  })
  const writer: GuardedNode.Holder = { name: "app", role: "write" }

  it.effect.each([writer, limited("shop")])(
    "fails alone if the token $name lacks its role",
    (holder) =>
      inCluster({}, function*({ connect, packs }) {
        const { shop } = yield* connect({ guard: (node) => GuardedNode.make(node, () => holder) })
        const outcomes = yield* outcomesOf([shop.Add({}), shop.Reset(), shop.Add({})])
        assert.deepStrictEqual([packs(), outcomes, yield* shop.Total()], [[3], [1, "Unauthorized", 2], 2])
      })
  )

  it.effect("has no effect in a forged, nested or malformed pack", () =>
    inCluster({}, function*({ cluster, connect, leader }) {
      let parts: ReadonlyArray<Uint8Array> = []
      const { shop } = yield* connect({
        around: (propose) => (asked) => {
          parts = Packs.commandsOf(at(asked, 0).command)
          return propose(asked)
        }
      })
      yield* together([shop.Reset(), shop.Add({})])
      const reset = at(parts, 0)
      const add = at(parts, 1)
      const node = yield* leader
      const send = Effect.fnUntraced(function*(holder: GuardedNode.Holder, command: Uint8Array) {
        const guarded = GuardedNode.make(node, () => holder)
        const sequenced = { session: yield* guarded.openSession, sequence: 1, firstUnanswered: 1 }
        return yield* Effect.match(guarded.proposeInSession(command, sequenced), {
          onFailure: ({ _tag }) => _tag,
          onSuccess: (reply) => Packs.split(reply)?.map(({ length }) => length > 0) ?? Reply.isUnreadable(reply)
        })
      })
      const admin = { name: "root", role: "admin" } as const
      const nested = Packs.join([Packs.join([reset])])
      let put = add
      const store = { propose: (bytes: Uint8Array) => Effect.fail(put = bytes), read: () => Effect.never }
      yield* Effect.ignore(KeyValueProtocol.wire.on(store).propose({ _tag: "Put", key: "a", value: add }))
      assert.deepStrictEqual(yield* send(limited("other"), Packs.join([add, add])), [false, false])
      for (const holder of [writer, admin]) {
        assert.deepStrictEqual(yield* send(holder, nested), [false])
        assert.deepStrictEqual(yield* send(holder, Packs.join([put, Uint8Array.of(0, 1)])), [false, false])
      }
      const whole = Packs.join([reset, reset])
      for (const bytes of [whole.subarray(0, -1), Uint8Array.of(...whole, 0), Packs.join([]), whole.subarray(0, 13)]) {
        assert.deepStrictEqual([yield* send(writer, bytes), yield* send(admin, bytes)], ["Forbidden", true])
      }
      assert.isTrue(Reply.isUnreadable(yield* node.propose(whole)))
      assert.isTrue(Reply.isUnreadable(yield* cluster.client.propose(StateMachine.requestTo("shop", whole))))
      assert.strictEqual(yield* shop.Total(), 1)
    }))

  it.effect("fails alone if it is too large, although its pack is larger", () =>
    inCluster({ alone: true, commandBytesMax: 1024 }, function*({ packs, shop }) {
      const orders = Arr.makeBy(6, (i) => `${i}`.repeat(i === 2 ? 1500 : 500))
      const outcomes = yield* outcomesOf(orders.map((order) => shop.Pay({ order })))
      assert.deepStrictEqual([packs(), outcomes], [[6], [1, 2, "TooLarge", 3, 4, 5]])
    }))

  it.effect("fails alone while a consumer is behind, unless it repeats a key", () =>
    inCluster({ backlogBytesMax: 1000 }, function*(world) {
      const { packs, shop } = world
      yield* consume(world, () => Effect.fail("the receiver is down"), false)
      yield* shop.Pay({ order: "a" })
      yield* burst(shop, 100)
      const outcomes = yield* outcomesOf([shop.Add({}), shop.Pay({ order: "a" })])
      assert.deepStrictEqual([packs(), outcomes], [[100, 2], ["DiskFull", 1]])
    }))

  it.effect("is applied later if a small heap limits the burst", () => {
    const heap = Object.assign(new FakeHeap(64 << 20), { usedShare: 0 })
    return inCluster({}, function*({ entries, packs, shop }) {
      const totals = totalsOf(yield* burst(shop, 600)).toSorted((a, b) => a - b)
      assert.deepStrictEqual(totals, Arr.range(1, 600))
      const packed = [...entries].flatMap(({ payload }) => "bytes" in payload ? [payload.bytes] : [])
      assert.isAbove(packs().length, 0)
      assert.isAtMost(Math.max(...packed.map((bytes) => Packs.commandsOf(bytes).length)), 200)
      // The client has learned how many commands the leader takes at once.
      assert.strictEqual(at(packs(), 0), Packs.partsMax)
      entries.clear()
      yield* burst(shop, 600)
      assert.isAbove(packs().length, 2)
      assert.isAtMost(Math.max(...packs()), 250)
    }).pipe(Effect.provideService(HeapSource, () => Effect.succeed(heap)))
  })
})

it.effect("each call of a pack has its spans on the client and on the server", () => {
  const spans: Array<Tracer.NativeSpan> = []
  const tracer = Tracer.make({ span: (given) => at(spans, spans.push(new Tracer.NativeSpan(given)) - 1) })
  return inCluster({}, function*({ packs, shop }) {
    yield* together(["a", "b", "c"].map((name) => Effect.withSpan(shop.Add({}), name, { root: true })))
    assert.deepStrictEqual(packs(), [3])
    const traces = ["a", "b", "c"].map((name) => {
      const { traceId } = at(spans.filter((span) => span.name === name), 0)
      return spans.filter((span) => span.traceId === traceId)
    })
    for (const trace of traces) assert.includeMembers(trace.map(({ name }) => name), ["titan.write", "shop/propose"])
    const [first, ...others] = traces.map((trace) => at(trace.filter(({ name }) => name === "titan.write"), 0))
    assert.include(at(traces, 0).map(({ name }) => name), "titan.propose")
    assert.deepStrictEqual(others.map(({ links }) => links[0]?.span), [first, first])
  }).pipe(Effect.provideService(Tracer.Tracer, tracer), Effect.provideService(Tracing, true))
})

it.effect("if the results of a pack exceed the size of a message, its calls report that they have run", () =>
  inCluster({ size: 1 }, function*({ connect }) {
    const oversized = Exit.fail(new Cut({ oversizedBytes: 1e8 }))
    const { shop } = yield* connect({ around: (propose) => (asked) => Effect.as(propose(asked), [oversized]) })
    for (const { message } of yield* together(Arr.replicate(Effect.flip(shop.Add({})), 2))) {
      assert.match(message, /has run.* simultaneous commands have 100000000 bytes/)
    }
  }))

it.effect("a cluster below the feature level of packs gets none, and refuses one", () => {
  const { layer } = changed(
    KeyValueStore.layerWithMachines({ shop: ShopLive }),
    ({ levels }) => levels === undefined ? {} : { levels: { ...levels, supported: firstLevel.packs - 1 } }
  )
  return inCluster({ stateMachine: layer }, function*({ leader, packs, shop }) {
    assert.deepStrictEqual([totalsOf(yield* burst(shop, 3)), packs()], [[1, 2, 3], []])
    const node = yield* leader
    const sequenced = { session: yield* node.openSession, sequence: 1, firstUnanswered: 1 }
    assert.instanceOf(yield* Effect.flip(node.proposeInSession(Packs.join([Packs.skipped]), sequenced)), Overloaded)
  })
})

it.effect("Simulation.check sends the commands of a Machine in packs", () =>
  Effect.gen(function*() {
    const plain = Shop.implement(options)({ ...handlers, Plan: (state) => Result.succeed({ state }) })
    const { totals } = yield* Simulation.check(plain, {}, { firstSeed: 6, seeds: 1, size: 1, faultyMs: 1000 })
    assert.isAbove(totals.packs, 0)
  }))

it("simultaneous promises of a plain machine share an entry, and each has its own outcome", async () => {
  const counter = {
    initial: { total: 0 },
    apply(state: { total: number }, add: number, { index }: { readonly index: number }) {
      if (add === 13) throw new Error("unlucky")
      return { total: state.total += add, index }
    }
  }
  await using titan = await serveInMemory({ machines: { counter } })
  const { propose } = titan.machine<typeof counter>("counter")
  await propose(0)
  await titan.clock.advance(11_000)
  await propose(0)
  using committed = vi.spyOn(PackRules.prototype, "committed")
  const settled = await Promise.allSettled([0, 0, 0, 0, 0, 1, 13, 2].map((add) => propose(add)))
  assert.deepStrictEqual(settled.slice(-3).map((one) => one.status === "fulfilled" && one.value.total), [1, false, 3])
  assert.isTrue(committed.mock.results.some(({ value }) => value?.length >= 3))
})
