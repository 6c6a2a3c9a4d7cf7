/** @module-tag slow */
import * as NodeStream from "@effect/platform-node/NodeStream"
import { afterEach, assert, beforeEach, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { once } from "node:events"
import { get } from "node:http"
import { connect } from "node:net"
import { setImmediate as turn, setInterval as every, setTimeout as sleep } from "node:timers/promises"
import { Worker } from "node:worker_threads"
import { serveInMemory } from "../../../../src/promise.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { serve } from "../httpServer.ts"

/** Never ends, so that a clock which waits for it warns, and a slow machine changes nothing. */
const timeLimit = (): Disposable => {
  const timer: NodeJS.Timeout = setTimeout(() => timer.refresh(), 900)
  return timer
}

describe("the simulated clock doesn't wait for", { concurrent: false }, () => {
  beforeEach(() => void vi.spyOn(process, "emitWarning").mockReturnValue())
  afterEach(() => {
    using warned = vi.mocked(process.emitWarning)
    assert.deepEqual(warned.mock.calls, [])
  })

  it("a time limit around a call, also after a transaction, or around advance", async () => {
    const migrations = { "1": "create table stock (n integer)" }
    await using titan = await serveInMemory({ size: 1, databases: { shop: { migrations } } })
    await (await titan.database("shop").begin()).commit()
    using _ = timeLimit()
    void titan.queue("mails").work(() => 1)
    await titan.queue("mails").run(1, { delay: "10s" })
    await titan.database("shop").begin()
    using _second = timeLimit()
    await titan.clock.advance("1h")
  })

  it.effect("a time limit around adjust or a sleep", () =>
    Effect.gen(function*() {
      using _ = timeLimit()
      yield* TestClock.adjust("1 hour")
      yield* Effect.sleep("10 seconds")
      yield* Effect.promise(() => turn())
      yield* Effect.race(Effect.promise(() => new Promise(() => {})), TestClock.adjust("1 hour"))
    }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))

  it.effect("a promise that the last statement of a test makes and doesn't await", () =>
    Effect.gen(function*() {
      yield* TestClock.adjust("1 second")
      void Promise.resolve("done").then(String)
    }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))

  it.effect("a time limit around whileTimePasses", () =>
    Effect.gen(function*() {
      yield* TestCluster.make({ size: 1, seed: 1 })
      using _ = timeLimit()
      yield* TestCluster.whileTimePasses(Effect.sleep("3 seconds"))
    }))

  it.for(["setTimeout", "setImmediate"])("a loop that polls with %s", async (kind) => {
    await using titan = await serveInMemory({ size: 1 })
    const advanced = titan.clock.advance("2h")
    while (titan.clock.now() < 3_600_000) await (kind === "setTimeout" ? sleep(5) : turn())
    await advanced
  })

  it.for([["text/event-stream", 20], ["text/plain", 1000]] as const)("heartbeats of %s", async ([type, ms]) => {
    await using titan = await serveInMemory({ size: 1 })
    using server = await serve((_, response) => {
      response.writeHead(200, { "content-type": type }).write(":\n\n")
      const timer = setInterval(() => response.write(":\n\n"), ms)
      response.on("close", () => clearInterval(timer))
    })
    void (await fetch(server.url)).text().catch(() => {})
    await once(get(server.url, (response) => response.resume()), "response")
    using _ = timeLimit()
    await titan.clock.advance("1h")
  })

  it.effect("endless events that a fiber reads during adjust", () =>
    Effect.gen(function*() {
      using server = yield* Effect.promise(() =>
        serve((_, response) => {
          response.setHeader("content-type", "text/event-stream")
          const timer = setInterval(() => response.write(":\n\n"), 20)
          response.on("close", () => clearInterval(timer))
        })
      )
      const [response] = yield* Effect.promise(() => once(get(server.url), "response"))
      yield* Effect.race(
        Stream.runDrain(NodeStream.fromReadable({ evaluate: () => response })),
        TestClock.adjust("1 hour")
      )
    }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))

  it.for(["setTimeout", "setInterval"])("a handler that polls with %s", async (kind) => {
    await using titan = await serveInMemory({ size: 1 })
    const isDue = () => titan.clock.now() > 600_000
    using server = await serve(async (_, response) => {
      if (kind === "setTimeout") {
        while (!isDue()) await sleep(5)
      } else {
        for await (const check of every(5, isDue)) if (check()) break
      }
      response.end("due")
    })
    const answer = fetch(server.url).then((response) => response.text())
    await titan.clock.advance("11m")
    assert.strictEqual(await answer, "due")
  })

  it.for(["callback", "handler"])("the time limit of a %s around a shorter clock.sleep", async (place) => {
    await using titan = await serveInMemory({ size: 1 })
    const work = async (): Promise<string> => {
      using _ = timeLimit()
      await titan.clock.sleep(400)
      return "done"
    }
    using server = await serve(async (_, response) => void response.end(await work()))
    const job = () => titan.clock.sleep("10s").then(work)
    const result = place === "callback" ? titan.lock("a", job) : fetch(server.url).then((response) => response.text())
    await titan.clock.advance("20s")
    assert.strictEqual(await result, "done")
  })

  it("a time limit after an abandoned transaction has lost its lock", async () => {
    await using titan = await serveInMemory({ size: 1, databases: { shop: {} } })
    await titan.database("shop").begin()
    await titan.clock.advance("31s")
    using _ = timeLimit()
    void titan.queue("mails").work(() => 1)
    await titan.queue("mails").run(1, { delay: "10s" })
  })

  it("the time limit of a handler that awaits Titan", async () => {
    await using titan = await serveInMemory({ size: 1 })
    void titan.queue("mails").work(() => "sent")
    using server = await serve(async (_request, response) => {
      using _ = timeLimit()
      response.end(await titan.queue("mails").run(1, { delay: "10s" }))
    })
    assert.strictEqual(await (await fetch(server.url)).text(), "sent")
  })

  it.for([false, true])("a socket that only writes (with a listener: %s)", async (listens, { onTestFinished }) => {
    const sink = `const server = require("node:net").createServer((socket) => socket.resume())
      server.listen(0, "127.0.0.1", () => require("node:worker_threads").parentPort.postMessage(server.address().port))`
    const thread = new Worker(sink, { eval: true, execArgv: [] })
    const [port] = await once(thread, "message")
    thread.unref()
    const socket = connect(port, "127.0.0.1")
    onTestFinished(async () => {
      socket.destroy()
      await thread.terminate()
    })
    if (listens) socket.on("data", () => {})
    await using titan = await serveInMemory({ size: 1 })
    void titan.cron.run("report", "0 * * * *", () => void socket.write("done\n"))
    await titan.clock.advance("3h")
    assert.strictEqual(socket.bytesWritten, 15)
  })
})
