import { assert, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import { ofVoters } from "../../../src/domain/Configuration.ts"
import { describeAlone } from "../../../src/server/Options.ts"
import * as DatabaseSettings from "../../../src/server/settings/DatabaseSettings.ts"
import * as ClientOptions from "../../../src/services/client/ClientOptions.ts"
import * as NodeOptions from "../../../src/services/node/NodeOptions.ts"
import * as Durations from "../../../src/services/options/Durations.ts"
import { withClients } from "../../features/coordination/promiseClients.ts"

it("reads short and long units, with or without a space", () => {
  const texts: ReadonlyArray<Durations.Input> = [
    "86400000ms",
    "86400000 milliseconds",
    "86400s",
    "86400 sec",
    "1440m",
    "1440min",
    "1440 minutes",
    "24h",
    "24hours",
    "1d"
  ]
  for (const text of texts) assert.strictEqual(Durations.toMs(text), 86_400_000, String(text))
  assert.strictEqual(Durations.toMs("1.1s"), 1100)
  assert.strictEqual(Durations.toMs("Infinity"), Infinity)
})

it("refuses text without a known unit", () => {
  for (const text of ["", "30", "h", "1M", "1 month", "1h30m", "-1s", "1 constructor"]) {
    assert.isNaN(Durations.toMs(text), text)
  }
})

it.live("every option of a client takes the units of the command line", () =>
  withClients(async (titan) => {
    assert.strictEqual((await titan.lease({ ttl: "1h" })).ttlMs, 3_600_000)
    assert.strictEqual((await titan.leases.grant({ ttl: "10min" })).ttlMs, 600_000)
    const remainingMs = await titan.lock("a", (lock) => lock.remainingMs(), { ttl: "1h", grace: "1s", wait: "1min" })
    assert.isAbove(remainingMs, 600_000)

    const limit = titan.rateLimit("a", { limit: 1, window: "1d" })
    await limit.consume("ada")
    assert.isAbove((await limit.consume("ada")).retryAfterMs, 3_600_000)

    let lookups = 0
    for (const inMemoryTTL of [{}, { inMemoryTTL: "1min" }] as const) {
      assert.strictEqual(
        await titan.cache("a", { lookup: () => ++lookups, timeToLive: "1h", ...inMemoryTTL }).get("k"),
        1
      )
    }

    const breaker = titan.circuitBreaker("a", { failures: 1, openDuration: "1h" })
    await Promise.allSettled([breaker.execute(() => Promise.reject(new Error("down")))])
    assert.strictEqual(await breaker.state(), "open")

    const queue = titan.queue("a", { backoff: { first: "1s", longest: "1min" }, timeLimit: "1min", keep: "1h" })
    await queue.add("later", { delay: "1h" })
    void queue.work((job) => job, { ttl: "1min" })
    assert.strictEqual(await queue.run("now"), "now")
    assert.strictEqual((await queue.counts()).delayed, 1)

    await new Promise((ran) => void titan.cron.run("a", "* * * * * *", ran, { timeLimit: "1min", ttl: "1min" }))
    await titan.close({ finishWithin: "1min" })
  }))

it("a client refuses a time whose unit is unclear, and a duration as a count", () => {
  for (const deadlineMs of ["5000", 5000n, [1, 2], null, {}, Duration.seconds(-1)]) {
    assert.match(ClientOptions.problem({ endpoints: ["n1"], deadlineMs } as never) ?? "", /^deadlineMs .* a duration/)
  }
  assert.isDefined(ClientOptions.problem({ endpoints: ["n1"], waitingMax: "1s" } as never))
})

it.effect("nodes, servers and databases take durations for milliseconds", () =>
  Effect.gen(function*() {
    const hour = Duration.hours(1)
    const settings = { sessionTimeoutMs: hour }
    const node = yield* NodeOptions.check({ configuration: ofVoters(["n1"]), requestTimeoutMs: "2s", settings })
    assert.deepStrictEqual([node.requestTimeoutMs, node.settings.sessionTimeoutMs], [2000, 3_600_000])

    const withUnits = yield* describeAlone({ heartbeatMs: "1 second", backupEvery: hour, settings })
    const plain = yield* describeAlone({
      heartbeatMs: 1000,
      backupEvery: 3_600_000,
      settings: { sessionTimeoutMs: 3_600_000 }
    })
    assert.deepStrictEqual(withUnits.description, plain.description)

    const databases = { shop: { statementMsMax: Duration.seconds(2), transactionIdleMs: "3s" } } as const
    assert.isUndefined(DatabaseSettings.problem({ databases }))
    const [shop] = yield* DatabaseSettings.check({}, databases)
    assert.deepStrictEqual([shop?.statementMsMax, shop?.transactionIdleMs], [2000, 3000])
  }))
