/** Tests the stacks and statuses of the errors that programs without Effect get. */
import { assert, describe, it } from "@effect/vitest"
import { Readable } from "node:stream"
import { inspect } from "node:util"
import { Closed, connect, JobNotFound, serve } from "../../src/promise.ts"
import { forCaller } from "../../src/promise/Errors.ts"
import { DiskFull, OutcomeUnknown, SubscriptionFailed } from "../../src/services/errors/RaftErrors.ts"
import { NoLeader, Unauthorized } from "../../src/services/RaftClient.ts"
import { withClients } from "../features/coordination/promiseClients.ts"

type Failure = Error & { readonly _tag?: string; readonly statusCode?: number }

async function myHandler(call: () => Promise<unknown>): Promise<Failure> {
  try {
    await call()
  } catch (error) {
    return error as Failure
  }
  return assert.fail("it has succeeded")
}

const wrong = { unknown: 1 } as never

describe("an error of a promise", () => {
  it.live(
    "names the function that has made the call, and has the status of the HTTP API",
    () =>
      withClients(async (titan, other) => {
        await titan.put("taken", "1")
        await other.acquire("held")
        const breaker = titan.circuitBreaker("a", { failures: 1 })
        await myHandler(() => breaker.execute(() => Promise.reject(new Error("down"))))
        const calls: ReadonlyArray<readonly [string, number, () => Promise<unknown>]> = [
          ["Malformed", 400, () => titan.put("a", 1 as never)],
          ["RevisionMismatch", 409, () => titan.put("taken", "2", { ifRevision: 0 })],
          ["LeaseNotFound", 404, () => titan.leases.get(7)],
          ["InvalidValue", 500, () => titan.schema(() => assert.fail("no user")).get("taken")],
          ["Malformed", 400, () => titan.queue("a", { schema: () => assert.fail("no address") }).add(1 as never)],
          ["JobNotFound", 404, () => titan.queue("a").retry("none")],
          ["Malformed", 400, () => titan.queue("a").work(() => {}, wrong)],
          ["Malformed", 400, () => titan.cron.run("a", "never", () => {})],
          ["LockTimeout", 503, () => titan.lock("held", () => {}, { wait: 0 })],
          ["LockTimeout", 503, () => titan.acquire("held", { wait: 0 })],
          ["Malformed", 400, () => titan.elect("a", () => {}, wrong)],
          ["CircuitOpen", 503, () => breaker.execute(() => 1)],
          ["Malformed", 400, () => titan.cache("a", { lookup: () => 1n, timeToLive: "1h" }).get("a")],
          ["Malformed", 400, () => titan.rateLimit("a", { limit: 1, window: "1h" }).wait("a", 2)],
          ["Malformed", 400, () => titan.scan("a", wrong).next()],
          ["Malformed", 400, () => Readable.from(titan.watch("a", wrong)).toArray()],
          ["SettingsError", 500, () => serve(wrong)],
          ["Closed", 503, () => other.close().then(() => other.get("a"))]
        ]
        for (const [_tag, statusCode, call] of calls) {
          const error = await myHandler(call)
          assert.deepStrictEqual([error._tag, error.statusCode], [_tag, statusCode], String(call))
          assert.include(error.stack, "myHandler", String(call))
          for (const text of [error.message, "myHandler"]) {
            assert.include(inspect(error), text, "console.error shows it")
          }
          assert.notInclude(JSON.stringify(error), "statusCode")
        }
      }),
    { tags: ["slow"] }
  )

  it.live("names a caller that does not await it, if an argument is invalid or the call is work", () =>
    withClients(async (titan) => {
      await titan.get("a")
      const forgetful = () => [titan.put("a", 1 as never), titan.queue("a").work(() => {}, wrong)]
      for (const ended of await Promise.allSettled(forgetful())) {
        assert.include(ended.status === "rejected" && ended.reason.stack, "forgetful")
      }
    }))

  it("names its own caller if several requests fail together", async () => {
    await using titan = connect({ endpoints: ["http://127.0.0.1:1"], deadlineMs: 50 })
    const saveAda = async () => void await titan.put("a", "1")
    const saveBen = async () => void await titan.put("b", "1")
    const [ada, ben] = await Promise.all([myHandler(saveAda), myHandler(saveBen)])
    assert.deepStrictEqual([ada, ben].map(({ stack }) => stack?.match(/save\w+/g)), [["saveAda"], ["saveBen"]])
    assert.deepStrictEqual([ada.statusCode, ben.statusCode], [503, 503])
  })

  it("is copied for a second caller", () => {
    const shared = new NoLeader({ deadlineMs: 1, attempts: [] })
    const first = forCaller(shared)
    const second = forCaller(shared)
    assert.strictEqual(first, shared)
    assert.notStrictEqual(second, shared)
    assert.instanceOf(second, NoLeader)
    assert.deepStrictEqual([second.message, JSON.stringify(second)], [shared.message, JSON.stringify(shared)])
  })

  it("has a status that tells refusals, unknown outcomes and faults of the program apart", () => {
    const errors = [
      new OutcomeUnknown(),
      new Closed({ outcome: "unknown" }),
      new DiskFull(),
      new Unauthorized({ attempts: [] }),
      new SubscriptionFailed({ reason: "TooMany", message: "" }),
      new SubscriptionFailed({ reason: "Refused", message: "" })
    ]
    const statuses = errors.map((error) => (forCaller(error) as Failure).statusCode)
    assert.deepStrictEqual(statuses, [504, 504, 507, 500, 503, 400])
    for (const error of errors) assert.strictEqual(Object.assign(error, { statusCode: 502 }).statusCode, 502)
  })

  it.live("stays as it is if the program's own work has thrown it", () =>
    withClients(async (titan) => {
      const callers: ReadonlyArray<(fail: () => never) => Promise<unknown>> = [
        (fail) => titan.lock("a", fail),
        (fail) => titan.elect("a", fail),
        (fail) => titan.circuitBreaker("own").execute(fail),
        (fail) => titan.cache("a", { lookup: fail, timeToLive: "1h" }).get("a")
      ]
      for (const call of callers) {
        for (const own of [new Error("mine"), new JobNotFound({ queue: "a", id: "1" })]) {
          const { stack } = own
          const error = await myHandler(() =>
            call(() => {
              throw own
            })
          )
          assert.strictEqual(error, own)
          assert.deepStrictEqual([error.stack, error.statusCode], [stack, undefined], String(call))
        }
      }
    }))
})
