/** Scenarios of locks, elections, counters, cron, caches, rate limits and circuit breakers. */
import { around, beside, outcome, type Scenario, times } from "./scenario.ts"

export const coordination: ReadonlyArray<Scenario> = [
  {
    claim: "a lock excludes others, and its tokens rise",
    run: async (titan) => {
      const held = await titan.acquire("report")
      const others = [
        (await titan.tryLock("report", () => 1)).hasRun,
        await outcome(titan.lock("report", () => 1, { wait: 50 }))
      ]
      await held.release()
      return [others, await titan.lock("report", ({ token }) => token > held.token)]
    },
    expected: [[false, "LockTimeout"], true]
  },
  {
    claim: "a lost lock refuses writes",
    run: async (titan) => {
      const held = await titan.acquire("lost")
      await titan.delete(held.key)
      const written = await outcome(held.store.put("fenced", "1"))
      await outcome(held.release())
      return written
    },
    expected: "LockLost"
  },
  {
    claim: "readers share a lock",
    run: (titan) => titan.readLock("shared", () => titan.readLock("shared", () => "both")),
    expected: "both"
  },
  {
    claim: "a request takes 32 locks",
    run: (titan) => around(32, (count) => titan.lock(times(count, (at) => `several-${at}`), () => 1)),
    expected: ["ok", "Malformed Unencodable"]
  },
  {
    claim: "a lock lives for at least a second",
    run: (titan) => outcome(titan.lock("brief", () => 1, { ttl: 999 })),
    expected: "Malformed Unencodable"
  },
  {
    claim: "a leader is known while it leads",
    run: async (
      titan
    ) => [
      await titan.elect("chief", async () => await titan.leader("chief") !== undefined),
      await titan.leader("nobody")
    ],
    expected: [true, undefined]
  },
  {
    claim: "a semaphore has a million permits",
    run: (titan) => around(1_000_000, (permits) => titan.semaphore(`exports-${permits}`, permits, () => 1)),
    expected: ["ok", "Malformed Unencodable"]
  },
  {
    claim: "a barrier waits for all parties",
    run: async (
      titan
    ) => [
      await Promise.all(times(2, () => outcome(titan.barrier("start", 2)))),
      await outcome(titan.barrier("alone", 2, { wait: 50 }))
    ],
    expected: [["ok", "ok"], "BarrierTimeout"]
  },
  {
    claim: "a counter rises, in blocks of up to a billion",
    run: async (
      titan
    ) => [
      await titan.nextId("orders"),
      await titan.nextId("orders"),
      await around(1e9, (count) => titan.nextIds("orders", count))
    ],
    expected: [1, 2, ["ok", "Malformed Unencodable"]]
  },
  {
    claim: "a schedule runs its job",
    run: async (titan) => {
      const fractions: Array<number> = []
      const work = (options: object) =>
        titan.cron.run("tick", "* * * * * *", async ({ at }) => {
          fractions.push(Number(at) % 1000)
          await titan.barrier("ticked", 2)
        }, options)
      return beside(work, () => titan.barrier("ticked", 2).then(() => fractions[0]))
    },
    expected: 0
  },
  {
    claim: "a cache keeps a value until it is invalidated",
    run: async (titan) => {
      let lookups = 0
      const cache = titan.cache("rates", { lookup: () => ++lookups, timeToLive: "1h" })
      const before = [await cache.get("EUR"), await cache.get("EUR")]
      await cache.invalidate("EUR")
      return [before, await cache.get("EUR")]
    },
    expected: [[1, 1], 2]
  },
  {
    claim: "a rate limit refuses the call beyond it",
    run: async (titan) => {
      const limit = titan.rateLimit("signups", { limit: 2, window: "1h" })
      return [(await limit.consume("ada", 2)).allowed, (await limit.consume("ada")).allowed]
    },
    expected: [true, false]
  },
  {
    claim: "a failure opens a circuit",
    run: async (titan) => {
      const breaker = titan.circuitBreaker("payments", { failures: 1, openDuration: "1h" })
      const call = () => outcome(breaker.execute(() => Promise.reject(new Error("down"))))
      return [await call(), await call(), await breaker.state()]
    },
    expected: ["Error", "CircuitOpen", "open"]
  }
]
