import { afterEach, assert, describe, expect, it, vi } from "@effect/vitest"
import { sqliteTable, text } from "drizzle-orm/sqlite-core"
import { Kysely } from "kysely"
import { scrypt } from "node:crypto"
import { once } from "node:events"
import { readFile } from "node:fs/promises"
import { createServer, type RequestListener } from "node:http"
import type { AddressInfo } from "node:net"
import { mock } from "node:test"
import { setImmediate as turn } from "node:timers/promises"
import { promisify } from "node:util"
import { type InMemoryOptions, type LogLine, serveInMemory, type TitanInMemory } from "../../src/promise.ts"
import { drizzle } from "../../src/promise/sql/Drizzle.ts"
import { TitanDialect } from "../../src/promise/sql/Kysely.ts"

const hourMs = 3_600_000
const dayMs = 86_400_000

const databases = { shop: { migrations: { "1": "create table orders (item text)" } } }

const untilAborted = ({ signal }: { readonly signal: AbortSignal }) => once(signal, "abort")

const listening = async (listener: RequestListener) => {
  const server = createServer(listener).listen(0, "127.0.0.1")
  await once(server, "listening")
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return {
    ask: async () => (await fetch(url)).text(),
    [Symbol.asyncDispose]: () => {
      server.closeAllConnections()
      return server[Symbol.asyncDispose]()
    }
  }
}

/** Waits until the clock has not moved for several turns of the event loop. */
const untilStill = async ({ clock }: TitanInMemory): Promise<void> => {
  for (let turns = 0; turns < 20; turns++) {
    const before = clock.now()
    await turn()
    if (clock.now() !== before) turns = 0
  }
}

/** Starts a worker that collects its jobs. */
const collecting = (titan: TitanInMemory) => {
  const queue = titan.queue<string>("mails")
  const done = [] as Array<string>
  void queue.work((to) => done.push(to))
  return { queue, done }
}

describe("a cluster in memory", { concurrent: false }, () => {
  it("answers calls of every kind", async () => {
    const counter = { initial: { n: 0 }, apply: (state: { n: number }) => ++state.n, query: () => 0 }
    await using titan = await serveInMemory({ machines: { counter }, startTime: "2030-01-31T09:00Z" })
    assert.strictEqual(titan.clock.now(), Date.parse("2030-01-31T09:00Z"))
    const changes = titan.watch("a")
    await titan.put("a", "1")
    assert.strictEqual((await changes.next()).done, false)
    assert.strictEqual(await titan.machine("counter").propose(null), 1)
    assert.strictEqual(await titan.lock("report", () => titan.clock.sleep("5s").then(() => "made")), "made")
    await using _lock = await titan.acquire("report")
    await using _lease = await titan.lease({ ttl: "10s" })
    assert.isFalse((await titan.tryLock("report", () => 1)).hasRun)
    assert.strictEqual(await titan.circuitBreaker("mail").execute(() => 7), 7)
    assert.strictEqual(await collecting(titan).queue.run("ada", { delay: "10s" }).catch(() => "failed"), 1)
  })

  it("lets caches and rate limits expire", async () => {
    await using titan = await serveInMemory()
    const cache = titan.cache("times", { lookup: titan.clock.now, timeToLive: "1 hour" })
    const limit = titan.rateLimit("signups", { limit: 1, window: "1 hour" })
    const state = async () => [await cache.get("now"), (await limit.consume("ada")).allowed]
    const [first] = await state()
    await titan.clock.advance("50 minutes")
    assert.deepEqual(await state(), [first, false])
    await titan.clock.advance("2 hours")
    const [later, isAllowed] = await state()
    assert.deepEqual([later === first, isAllowed], [false, true])
  })

  it("has databases, also for Kysely and Drizzle", { tags: "slow" }, async () => {
    await using titan = await serveInMemory({ databases })
    const shop = titan.database("shop")
    const { done, queue } = collecting(titan)
    const kysely = new Kysely<{ orders: { item: string } }>({ dialect: new TitanDialect({ database: shop }) })
    await kysely.transaction().execute((tx) => tx.insertInto("orders").values({ item: "tea" }).execute())
    await titan.servers.crash(await titan.servers.leader())
    await drizzle(shop).transaction(async (tx) => {
      await tx.insert(sqliteTable("orders", { item: text() })).values({ item: "milk" })
      await readFile(import.meta.filename)
      await tx.$titan.add(queue, "ada", { delay: "1 day" })
    })
    await titan.clock.advance("1 day")
    assert.deepEqual([await shop.all("select item from orders"), done], [[{ item: "tea" }, { item: "milk" }], ["ada"]])
  })

  it("runs a month with a worker, a held lock and a nightly job", { tags: "slow" }, async () => {
    await using titan = await serveInMemory()
    const { done, queue } = collecting(titan)
    const nights = [] as Array<number>
    const holder = vi.fn(untilAborted)
    void titan.lock("leader", holder)
    void titan.cron.run("report", "0 3 * * *", ({ at }) => nights.push(at.getTime()))
    await queue.add("ada", { delay: "30 days" })
    await titan.clock.advance("29 days")
    assert.deepEqual(done, [])
    await titan.clock.advance("1 day")
    assert.deepEqual(done, ["ada"])
    assert.deepEqual(nights, Array.from({ length: 30 }, (_, day) => day * dayMs + 3 * hourMs))
    assert.deepEqual(holder.mock.calls.map(([{ signal }]) => signal.aborted), [false])
  })

  it("stands still while the test awaits something else", async () => {
    await using titan = await serveInMemory()
    const { done, queue } = collecting(titan)
    await titan.put("a", "1")
    void titan.cron.run("report", "* * * * *", () => {})
    void titan.lock("held", untilAborted).then(() => {}, () => {})
    void titan.lock("held", () => {}).catch(() => {})
    void titan.elect("loop", async ({ signal }) => {
      while (!signal.aborted) await titan.clock.sleep("1s", { signal })
    })
    void titan.watch("b").next().catch(() => {})
    const result = queue.run("ada", { delay: "10s" })
    await queue.add("ben")
    await untilStill(titan)
    await using server = await listening((_, response) => response.end())
    await server.ask()
    await untilStill(titan)
    assert.deepEqual(done, ["ben"])
    assert.isBelow(titan.clock.now(), 1000)
    assert.strictEqual(await result, 2)
  })

  it("waits for jobs that use files, threads, Titan and the program's own server", { tags: "slow" }, async () => {
    await using titan = await serveInMemory()
    await using server = await listening(async (_, response) => response.end(`${await titan.nextId("visits")}`))
    const queue = titan.queue("visits")
    const done = [] as Array<[string, number]>
    void queue.work(async (_, job) => {
      const beganMs = titan.clock.now()
      await readFile(import.meta.filename)
      await titan.clock.sleep("1 minute")
      await promisify(scrypt)("secret", "salt", 8)
      await job.progress(1)
      await titan.put("a", "1")
      done.push([await server.ask(), Math.floor((titan.clock.now() - beganMs) / 1000)])
    })
    await queue.addMany([{ payload: 1, delay: "1 day" }, { payload: 2, delay: "2 days" }])
    await titan.clock.advance("3 days")
    assert.deepEqual(done, [["1", 60], ["2", 60]])
  })

  it("finishes the real work of a job that is due at the end of advance", async () => {
    await using titan = await serveInMemory()
    const queue = titan.queue("files")
    void queue.work(() => readFile(import.meta.filename).then(() => "read"))
    const { id } = await queue.add(1, { delay: "1 hour", keep: "1 hour" })
    await titan.clock.advance("1 hour")
    assert.strictEqual((await queue.get(id))?.state, "completed")
  })

  it("keeps its data through faults, and refuses calls without a majority", async () => {
    await using titan = await serveInMemory()
    const { servers } = titan
    await titan.put("a", "1")
    for (const [fault, end] of [[servers.pause, servers.resume], [servers.isolate, servers.heal]] as const) {
      const leader = await servers.leader()
      await fault(leader)
      await titan.clock.advance("2s")
      assert.notStrictEqual(await servers.leader(), leader)
      await end(leader)
    }
    for (const id of servers.ids) await servers.crash(id)
    await expect(titan.get("a")).rejects.toMatchObject({
      _tag: "NoLeader",
      stack: expect.stringMatching(/InMemory.test/)
    })
    for (const id of servers.ids) await servers.restart(id)
    assert.strictEqual((await titan.scan("a").next()).value?.text(), "1")
  })

  it("gives the job and the lock of a killed program to another one after their ttl", async () => {
    await using titan = await serveInMemory()
    const program = titan.connect()
    const began = new AbortController()
    await program.acquire("report", { ttl: "20s" })
    void program.queue("mails").work((_, job) => {
      began.abort()
      return untilAborted(job).then(() => null)
    })
    await Promise.all([untilAborted(began), titan.queue("mails").add("ada")])
    const { done } = collecting(titan)
    program.kill()
    const state = async () => [done, (await titan.tryLock("report", () => {})).hasRun]
    await titan.clock.advance("10s")
    assert.deepEqual(await state(), [[], false])
    await titan.clock.advance("1 minute")
    assert.deepEqual(await state(), [["ada"], true])
  })

  it("frees the lock of a killed program within its ttl", async () => {
    await using titan = await serveInMemory({ seed: 1 })
    const program = titan.connect()
    await program.acquire("report", { ttl: "5s" })
    await titan.clock.advance("2s")
    program.kill()
    const killedMs = titan.clock.now()
    const waitedMs = await titan.lock("report", () => titan.clock.now() - killedMs)
    assert.isAbove(waitedMs, 3000)
    assert.isAtMost(waitedMs, 5000)
  })

  it("lets a closing program finish its job, and closes the others at the end", async () => {
    const titan = await serveInMemory()
    const program = titan.connect()
    const other = titan.connect()
    void program.queue("mails").work(() => titan.clock.sleep("5 minutes").then(() => "sent"))
    const { id } = await titan.queue("mails").add("ada", { keep: "1 day" })
    await titan.clock.advance("1s")
    await program.close({ finishWithin: "10 minutes" })
    assert.strictEqual(await titan.queue("mails").result(id), "sent")
    await Promise.all([titan.close(), titan.close()])
    await expect(other.get("a")).rejects.toMatchObject({ _tag: "Closed" })
    await expect(titan.clock.advance("1s")).rejects.toMatchObject({ _tag: "Closed" })
    assert.throws(titan.connect, /closed/)
  })

  it("repeats a run for the same seed", { tags: "slow" }, async () => {
    const runOf = async (seed: number) => {
      await using titan = await serveInMemory({ seed })
      const events: Array<unknown> = []
      for (const worker of [1, 2]) {
        void titan.connect().queue("mails").work((_, { id }) => events.push([worker, id, titan.clock.now()]))
      }
      for (let n = 0; n < 6; n++) await titan.queue("mails").add(n, { delay: n * 1000 })
      await titan.servers.crash(await titan.servers.leader())
      await titan.clock.advance("1 minute")
      return events
    }
    const first = await runOf(1)
    assert.lengthOf(first, 6)
    assert.deepEqual(await runOf(1), first)
    assert.notDeepEqual(await runOf(2), first)
  })

  it("rejects at close if the servers disagree", async () => {
    let calls = 0
    const impure = { initial: { n: 0 }, apply: (state: { n: number }) => state.n = ++calls, query: () => 0 }
    const titan = await serveInMemory({ machines: { impure } })
    await titan.machine("impure").propose(null).catch(() => {})
    await expect(titan.close()).rejects.toThrow(/picture: .*\.html/)
  })

  it("logs only if the test asks for it", async () => {
    const failing = async (options: InMemoryOptions) => {
      await using titan = await serveInMemory(options)
      void titan.cron.run("report", "* * * * *", () => Promise.reject(new Error("no paper")))
      await titan.clock.advance("90s")
    }
    using printed = vi.spyOn(console, "error")
    const lines: Array<LogLine> = []
    await failing({})
    await failing({ log: (line) => lines.push(line) })
    assert.deepEqual(printed.mock.calls, [])
    assert.include(JSON.stringify(lines), "no paper")
  })

  it("refuses wrong options and arguments", async () => {
    for (
      const wrong of [
        { sead: 1 },
        { seed: "1" },
        { size: 0 },
        { tick: 1 },
        { startTime: "soon" },
        { startTime: 0, tick: () => {} },
        { log: 1 }
      ]
    ) {
      await expect(serveInMemory(wrong as never)).rejects.toThrow(Object.keys(wrong)[0])
    }
    await using titan = await serveInMemory({ seed: undefined, size: undefined, databases: undefined })
    await expect(titan.clock.advance("soon" as never)).rejects.toThrow("expected a duration")
    await expect(titan.clock.advance(Infinity)).rejects.toThrow("expected a duration")
    await expect(titan.clock.sleep(1, { signal: AbortSignal.abort("enough") })).rejects.toBe("enough")
    await expect(titan.servers.crash("n4")).rejects.toThrow("no server \"n4\"")
  })
})

const apis = ["Date", "setImmediate", "setInterval", "setTimeout"] as const

const fakes = [
  { name: "Vitest", enable: () => vi.useFakeTimers({ now: dayMs }), tick: vi.advanceTimersByTime },
  {
    name: "node:test",
    enable: () => mock.timers.enable({ apis: [...apis], now: dayMs }),
    tick: (ms: number) => mock.timers.tick(ms)
  }
]

describe.each(fakes)(
  "with the fake timers of $name, a cluster in memory",
  { concurrent: false },
  ({ enable, tick }) => {
    afterEach(() => {
      vi.useRealTimers()
      mock.timers.reset()
    })

    it("works without moving them", { tags: "slow" }, async () => {
      enable()
      await using titan = await serveInMemory({ databases })
      const { done, queue } = collecting(titan)
      void titan.lock("held", () => new Promise(() => {}))
      await titan.database("shop").transaction((tx) => void tx.add(queue, "ada", { delay: "1 hour" }))
      await titan.clock.advance("1 hour")
      assert.deepEqual([done, Date.now()], [["ada"], dayMs])
    })

    it("moves them with tick", async () => {
      enable()
      await using titan = await serveInMemory({ tick })
      const queue = titan.queue("mails")
      const hours = [] as Array<number>
      void queue.work(async () => {
        await new Promise((resolve) => setTimeout(resolve, 5000))
        hours.push(Math.floor((titan.clock.now() - dayMs) / 600_000) / 6)
      })
      setInterval(() => void queue.add(1), hourMs)
      await titan.clock.advance("3.5 hours")
      assert.deepEqual([hours, Date.now()], [[1, 2, 3], titan.clock.now()])
      setTimeout(() => assert.fail("no paper"), 10)
      await expect(titan.clock.advance("1s")).rejects.toThrow("no paper")
    })
  }
)
