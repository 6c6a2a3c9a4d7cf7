/** @module-tag slow */
import * as NodeStream from "@effect/platform-node/NodeStream"
import { afterAll, assert, beforeAll, describe, it, vi } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { createHash, pbkdf2Sync, randomBytes } from "node:crypto"
import { once } from "node:events"
import { readFileSync } from "node:fs"
import { stat } from "node:fs/promises"
import { get } from "node:http"
import { Readable } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import { gzipSync } from "node:zlib"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { serveInMemory } from "../../../../src/promise.ts"
import { RealWork } from "../../../../src/testing/cluster/real-work/RealWork.ts"
import { WaitingSimulator } from "../../../../src/testing/programs/WaitingSimulator.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { serve } from "../httpServer.ts"
import { open, type Wait } from "../realWaits.ts"

const promised = (wait: Wait) => new Promise<void>((resolve) => wait(() => resolve()))

const serveEvents = () =>
  serve(async (_, response) => {
    response.setHeader("content-type", "text/event-stream")
    for (const event of "abcde") await sleep(20, response.write(event))
    response.end()
  })

describe("simulated time", { concurrent: false }, () => {
  let world: Awaited<ReturnType<typeof open>>
  beforeAll(async () => void (world = await open()))
  afterAll(() => world.close())

  /** Begins each wait outside of its fiber, as a stream does. */
  const waitForAll = Effect.gen(function*() {
    const late: Array<string> = []
    for (const [name, wait] of Object.entries(world.waits)) {
      const beforeMs = yield* Clock.currentTimeMillis
      const waiting = Effect.callback<void>((resume) => process.nextTick(wait, () => resume(Effect.void)))
      yield* Effect.timeoutOption(waiting, 100)
      if ((yield* Clock.currentTimeMillis) > beforeMs) late.push(name)
      yield* Effect.sleep(1)
    }
    assert.deepEqual(late, [])
  })

  it.effect("stands still for real work in TestCluster.layer", () => Effect.provide(waitForAll, TestCluster.layer()))

  it.effect("is no faster than real work in whileTimePasses, also after another cluster has ended", () =>
    Effect.gen(function*() {
      yield* TestCluster.make({ size: 1, seed: 1 })
      yield* Effect.scoped(TestCluster.make({ size: 1, seed: 2 }))
      yield* TestCluster.whileTimePasses(Effect.timeout(Effect.promise(() => sleep(20).then(() => sleep(80))), 200))
    }))

  it.effect("stands still for the timers of a stream's source", () =>
    Effect.gen(function*() {
      const rows = async function*() {
        for (let i = 0; i < 3; i++) yield await sleep(5).then(() => i)
      }
      const slow: Readable = new Readable({ read: () => void setTimeout(() => slow.push(null), 15) })
      for (const stream of [slow, Readable.from(rows())]) {
        yield* Effect.timeout(Effect.callback((resume) => void stream.resume().on("end", () => resume(Effect.void))), 1)
      }
    }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))

  it.effect("stands still for a fiber's timer while other fibers fork or adjust", () =>
    Effect.gen(function*() {
      const work = (ms: number) => Effect.timeout(Effect.promise(() => sleep(ms)), 100)
      const forking = Effect.andThen(work(1), Effect.timeout(Effect.sleep(200), 300))
      yield* Effect.all([forking, work(150)], { concurrency: 2 })
      yield* Effect.promise(() => sleep(1))
      yield* Effect.all([work(150), TestClock.adjust(200)], { concurrency: 2 })
    }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))

  it.effect("stands still for server-sent events that a fiber reads", () =>
    Effect.gen(function*() {
      using server = yield* Effect.promise(serveEvents)
      const [response] = yield* Effect.promise(() => once(get(server.url), "response"))
      const events = yield* Effect.timeout(Stream.runCollect(NodeStream.fromReadable({ evaluate: () => response })), 1)
      assert.strictEqual(events.join(""), "abcde")
    }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))

  it("waits for server-sent events that a job reads between its calls", async () => {
    await using titan = await serveInMemory({ size: 1 })
    using server = await serveEvents()
    let events = ""
    await titan.queue("answers").add(1)
    void titan.queue("answers").work(async () => {
      for await (const chunk of (await fetch(server.url)).body ?? []) {
        events += Buffer.from(chunk).toString()
        await titan.put("answer", events)
      }
    })
    await titan.clock.advance("5s")
    assert.strictEqual(events, "abcde")
  })

  it("waits for a callback's timer that races with clock.sleep", async () => {
    await using titan = await serveInMemory({ size: 1 })
    const result = titan.lock("a", () => Promise.race([sleep(150, "done"), titan.clock.sleep("5s")]))
    await titan.clock.advance("10s")
    assert.strictEqual(await result, "done")
  })

  it("stands still for real work in a simulation", async () => {
    assert.deepEqual(await new WaitingSimulator({ seed: 1 }).runWaiting(waitForAll), Exit.void)
  })

  it.for(["inside", "outside"])("waits for real work %s of a callback", async (place) => {
    using warned = vi.spyOn(process, "emitWarning")
    await using titan = await serveInMemory({ size: 1 })
    const late: Array<string> = []
    for (const [name, wait] of Object.entries(world.waits)) {
      const work = () => Promise.race([promised(wait), titan.clock.sleep("10s").then(() => name)])
      const result = place === "inside" ? titan.lock("a", work) : work()
      await titan.clock.advance("20s")
      if (await result === name) late.push(name)
    }
    assert.deepEqual([late, warned.mock.calls], [[], []])
  })

  it.for(["query", "timer"])("leaves a transaction its turn during a %s while another write waits", async (kind) => {
    const migrations = { "1": "create table stock (n integer); insert into stock values (100)" }
    await using titan = await serveInMemory({ size: 1, databases: { shop: { migrations } } })
    const shop = titan.database("shop")
    const tx = await shop.begin()
    await tx.get("select n from stock")
    const work = kind === "query" ? promised(world.query) : sleep(300)
    const takeOne = work.then(() => tx.run("update stock set n = 99")).then(() => tx.commit())
    await Promise.all([takeOne, shop.run("update stock set n = n + 10")])
    assert.deepEqual(await shop.all("select n from stock"), [{ n: 109 }])
  })

  it("lets a call wait behind several idle transactions", { tags: "slow" }, async () => {
    await using titan = await serveInMemory({ size: 1, databases: { shop: {} } })
    const all = await Promise.all(Array.from({ length: 4 }, () => titan.database("shop").begin()))
    await Promise.all(all.map((tx) => tx[Symbol.asyncDispose]()))
    assert.include(await all[3]?.get("select 1").then(String, String), "has ended")
  })

  it("doesn't wait for idle sockets, intervals, time limits or synchronous calls", () => {
    const work = new RealWork()
    work.enable()
    const timers = [setInterval(() => {}, 5), setTimeout(() => {}, 1000), setTimeout(() => {}, 5).unref()]
    createHash("sha256").update(gzipSync(readFileSync(import.meta.filename))).digest()
    pbkdf2Sync(randomBytes(8), "b", 1, 8, "sha256")
    const isHeld = work.holdsClock()
    work.disable()
    timers.forEach(clearTimeout)
    assert.isFalse(isHeld)
  })

  it("doesn't wait for a response that the program doesn't read", async () => {
    using warned = vi.spyOn(process, "emitWarning")
    await using titan = await serveInMemory({ size: 1 })
    const responses = await Promise.all(world.ports.map((port) => fetch(`http://127.0.0.1:${port}/3000000`)))
    await titan.clock.advance("1h")
    await Promise.all(responses.map((response) => response.arrayBuffer()))
    assert.deepEqual(warned.mock.calls, [])
  })

  it("doesn't wait for a timer that a callback has left behind", async () => {
    using warned = vi.spyOn(process, "emitWarning")
    await using titan = await serveInMemory({ size: 1 })
    let timer: NodeJS.Timeout | undefined
    await titan.lock("a", () => void (timer = setTimeout(() => timer?.refresh(), 900)))
    await titan.clock.advance("1h")
    clearTimeout(timer)
    assert.deepEqual(warned.mock.calls, [])
  })

  it("gives each of many jobs its own two seconds", async () => {
    using warned = vi.spyOn(process, "emitWarning")
    let seconds = process.uptime()
    using _ = vi.spyOn(process, "uptime").mockImplementation(() => seconds)
    await using titan = await serveInMemory({ size: 1 })
    const queue = titan.queue<number>("mails")
    for (let i = 0; i < 8; i++) await queue.add(i)
    void queue.work(() => sleep(5).then(() => void (seconds += 0.4)))
    await titan.clock.advance("1h")
    assert.deepEqual(warned.mock.calls, [])
  })

  it.effect("doesn't wait for the fibers of TestCluster.make", () =>
    Effect.gen(function*() {
      yield* TestCluster.make({ size: 1, seed: 1 })
      yield* Effect.yieldNow
      const work = new RealWork()
      work.enable()
      yield* Effect.forkChild(Effect.yieldNow, { startImmediately: true })
      const isHeld = work.holdsClock()
      work.disable()
      assert.isFalse(isHeld)
    }))

  it("doesn't wait for the timers of another copy of the test kit", async () => {
    const copy = await import(
      `${new URL("../../../../src/testing/cluster/real-work/RealWork.ts?copy", import.meta.url)}`
    )
    assert.notStrictEqual(copy.RealWork, RealWork)
    const work = new RealWork()
    work.enable()
    copy.unseen(() => setImmediate(() => {}))
    const isHeld = work.holdsClock()
    work.disable()
    assert.isFalse(isHeld)
  })

  it.effect("makes no real pause in whileTimePasses without real work", () =>
    Effect.gen(function*() {
      const store = KeyValueClient.make((yield* TestCluster.make({ size: 3, seed: 1 })).client)
      using holdsClock = vi.spyOn(RealWork.prototype, "holdsClock")
      for (let i = 0; i < 40; i++) yield* TestCluster.whileTimePasses(store.put("a", "1"))
      assert.notInclude(holdsClock.mock.results.map(({ value }) => value), true)
    }))

  it("waits only once for an endless loop, and still for other work", async () => {
    using warned = vi.spyOn(process, "emitWarning").mockReturnValue()
    await using titan = await serveInMemory({ size: 1 })
    const stop = new AbortController()
    const loop = async () => {
      while (!stop.signal.aborted) await stat(import.meta.filename)
    }
    const looping = loop()
    await titan.clock.advance("1 day")
    const days = promised(world.query).then(() => Math.floor(titan.clock.now() / 86_400_000))
    await titan.clock.advance("1 day")
    stop.abort()
    await looping
    assert.strictEqual(await days, 1)
    assert.lengthOf(warned.mock.calls, 1)
    assert.match(String(warned.mock.calls), /a file/)
  })
})
