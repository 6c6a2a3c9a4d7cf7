/**
 * Each aimed fault of `Simulation.checkService` hits its target, and the report says so.
 *
 * @module-tag long/seeds
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Semaphore from "../../src/features/coordination/Semaphore.ts"
import * as CronJob from "../../src/features/cron/CronJob.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import { bookings, ledger } from "./mistakes/services.ts"

type Service = Simulation.Service<Array<number>, never>

const brief = { size: 1, programs: 2, settleMs: 0 }

/** Returns the report of a service whose requests note numbers, which must not fall. */
const reportOf = (request: Service["request"], options: Simulation.ServiceOptions) => {
  const service: Service = { world: () => [0], layer: () => Layer.empty, request, rules: ledger(false).rules }
  return Effect.map(Effect.flip(Simulation.checkService(service, { ...brief, ...options })), ({ message }) => message)
}

it.each<[string, object, object]>([
  ["seeds belongs in the second argument", { seeds: 3 }, {}],
  ["valueBytesMax belongs in the service", {}, { valueBytesMax: 5 }],
  ["request must return an Effect, but returned a promise", { request: async () => {} }, {}]
])("checkService says that %s", async (words, parts, options) => {
  const check = Simulation.checkService({ ...ledger(true), ...parts }, { ...brief, keep: [], ...options })
  assert.include(await Effect.runPromise(check).then(String, String), words)
})

describe("checkService aims its faults", { tags: "slow" }, () => {
  it.effect("a pause outlasts a long ttl, and the last line of the report repeats it", () =>
    Effect.gen(function*() {
      const service = ledger(false, { ttl: "3 minutes" })
      // With this seed, the pause alone breaks the service, so the report names no other fault.
      const { message } = yield* Effect.flip(Simulation.checkService(service, { ...brief, firstSeed: 3 }))
      const story = message.split("\n\n")[1] ?? ""
      assert.match(
        story,
        /(p\S+) is paused while it holds lock ledger \(ttl 180 s\)[^]* takes lock ledger[^]*\1 resumes/
      )
      assert.isBelow(story.split("\n").length, 14)
      const again = JSON.parse(/again: Simulation.checkService\(service, (.*)\)$/.exec(message)?.[1] ?? "")
      assert.lengthOf(again.keep, 1)
      assert.strictEqual((yield* Effect.flip(Simulation.checkService(service, again))).message, message)
    }))

  it.effect("programs may wait for the long lease of a killed holder", () =>
    Simulation.checkService(ledger(true, { ttl: "3 minutes" }), { ...brief, seeds: 2, kinds: ["KillBeforeWrite"] }))

  it.effect("programs may wait for the long lease of a killed waiter", () =>
    Simulation.checkService(ledger(true, { ttl: "5 minutes" }), { firstSeed: 5, seeds: 1, keep: [2, 5], settleMs: 0 }))

  it.effect("a program dies in the middle of a nightly run", () =>
    Effect.gen(function*() {
      const work = Effect.fnUntraced(function*(open: Array<number>) {
        open.push(1)
        yield* (yield* KeyValueClient).put("report", "")
        open.pop()
      })
      const service: Service = {
        world: () => [],
        layer: (open) => Layer.effectDiscard(Effect.forkScoped(CronJob.run("report", "0 3 * * *", () => work(open)))),
        request: () => Effect.void,
        rules: { "each run ends": (open) => open.length === 0 }
      }
      const { message } = yield* Effect.flip(Simulation.checkService(service, { ...brief, kinds: ["KillScheduled"] }))
      assert.include(message, "is killed before a write, during a run of report")
    }))

  it.effect("a pause outlasts a permit", () =>
    Effect.gen(function*() {
      const report = yield* reportOf(
        (tokens) => Semaphore.withPermits("api", { permits: 1 }, ({ token }) => Effect.sync(() => tokens.push(token))),
        { kinds: ["PauseHolder"] }
      )
      assert.include(report, "while it holds a permit of api (ttl 10 s)")
    }))

  it.effect("a pause outlasts the lease of a key", () =>
    Effect.gen(function*() {
      const request: Service["request"] = Effect.fnUntraced(function*(tokens) {
        const store = yield* KeyValueClient
        const lease = yield* store.lease({ ttl: "20 seconds" })
        tokens.push((yield* store.put("owner", "", { lease, ifRevision: 0 })).revision)
      })
      assert.include(yield* reportOf(request, { kinds: ["PauseHolder"] }), "while it holds key owner (ttl 20 s)")
    }))

  it.effect("others write between a read and its use", () =>
    Effect.gen(function*() {
      const request: Service["request"] = Effect.fnUntraced(function*(seen) {
        const store = yield* KeyValueClient
        const { revision } = yield* store.list("k")
        if (revision < Math.max(...seen) - 1) seen.push(-1)
        seen[0] = (yield* store.put("k", "")).revision
      })
      assert.match(
        yield* reportOf(request, { kinds: ["PauseAfterRead"] }),
        /paused after its read[^]* writes "" to key k\n.* resumes/
      )
    }))

  it.effect("a write takes effect after a read has missed it", () =>
    Effect.gen(function*() {
      const request: Service["request"] = Effect.fnUntraced(function*(seen, { id }) {
        const store = yield* KeyValueClient
        const exists = Effect.map(store.get(`k${id}`), Option.isSome)
        if ((yield* Effect.isSuccess(store.put(`k${id}`, ""))) || (yield* exists)) return
        if (yield* Effect.delay(exists, 3000)) seen.push(-1)
      })
      assert.include(yield* reportOf(request, { kinds: ["LateWrite"] }), "its write is stuck in the network")
    }))

  it.effect("an answer is lost for longer than the client's own deadline", () =>
    Effect.gen(function*() {
      const service = { ...bookings(false), client: { deadlineMs: 20_000 } }
      const { message } = yield* Effect.flip(Simulation.checkService(service, { ...brief, kinds: ["LoseAnswer"] }))
      assert.include(message, "OutcomeUnknown")
    }))

  it.effect("a follower lags for seconds", () =>
    Effect.gen(function*() {
      const request: Service["request"] = Effect.fnUntraced(function*(seen, { id }) {
        const store = yield* KeyValueClient
        yield* store.put(`k${id}`, "")
        if (Option.isNone(yield* Effect.delay(store.get(`k${id}`, { consistency: "stale" }), 1000))) seen.push(-1)
      })
      const report = yield* reportOf(request, { size: 3, kinds: ["LagFollower"] })
      assert.match(report, /follower (n\d) falls behind[^]*a stale read at \1/)
    }))
})
