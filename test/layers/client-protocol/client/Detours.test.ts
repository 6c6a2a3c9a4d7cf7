import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as Detours from "../../../../src/layers/client-protocol/client/Detours.ts"
import * as Links from "../../../../src/layers/client-protocol/client/Links.ts"
import { type Connection, Unreachable } from "../../../../src/services/RaftClient.ts"
import { silent } from "../../scriptedServers.ts"

const failures = {
  closed: (way: string) => Effect.fail(new Unreachable({ reason: `${way} is closed`, obstacle: "NotListening" })),
  refused: (way: string) => Effect.fail(new Unreachable({ reason: `${way} refuses`, obstacle: "Refused" })),
  blocked: () => Effect.fail(new Unreachable({ reason: "Unexpected server response: 404", obstacle: "Proxy" })),
  dropped: () => Effect.never
}

/** A way is the name of a server, or `gateway>server`. Ways that `blocked` lacks are open. */
const network = Effect.fnUntraced(
  function*(
    gateways: Array<string>,
    blocked: Record<string, keyof typeof failures>,
    { hasIdentity = true, hasToken = true, isAlias = false, isInside = true } = {}
  ) {
    const tried: Array<string> = []
    const ways = new Map<Connection, string>()
    const breaks = new Map<string, Effect.Effect<void>>()
    const delaysMs: Record<string, number> = {}
    const closed: Array<string> = []
    const open: Links.Open<string> = (way, scope, broken) =>
      Effect.suspend(() => {
        tried.push(way)
        if (blocked[way] !== undefined) return failures[blocked[way]](way)
        const connection = { ...silent }
        ways.set(connection, way)
        breaks.set(way, broken)
        const opened = Effect.as(Scope.addFinalizer(scope, Effect.sync(() => closed.push(way))), connection)
        return delaysMs[way] === undefined ? opened : Effect.delay(opened, delaysMs[way])
      })
    const connect = yield* Detours.make({
      direct: yield* Links.make(open),
      gateways,
      cluster: {
        isInside,
        hasIdentity,
        isGiven: (url) => gateways.includes(url),
        known: Effect.void,
        findsAlias: Effect.succeed(isAlias)
      },
      hasToken,
      attemptMs: 1000,
      open: ({ gateway, url }, scope, broken) => open(`${gateway}>${url}`, scope, broken)
    })
    const wayTo = (url: string) =>
      Effect.match(connect(url), { onSuccess: (found) => ways.get(found), onFailure: ({ reason }) => reason })
    return { blocked, closed, delaysMs, tried, wayTo, cut: (way: string) => breaks.get(way) ?? Effect.die(way) }
  }
)

describe("the way to a server", () => {
  it.effect("is direct if the client reaches it", () =>
    Effect.gen(function*() {
      const { tried, wayTo } = yield* network(["a"], {})
      assert.strictEqual(yield* wayTo("b"), "b")
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(tried, ["b"])
    }))

  it.effect("leads through an endpoint that answers, on one connection", () =>
    Effect.gen(function*() {
      const { tried, wayTo } = yield* network(["a", "b", "c"], { a: "dropped", b: "closed" })
      assert.deepStrictEqual([yield* wayTo("b"), yield* wayTo("b")], ["c>b", "c>b"])
      assert.deepStrictEqual(tried, ["b", "a", "c", "c>b"])
    }))

  it.effect("waits for dropped packets only the first time", () =>
    Effect.gen(function*() {
      const { blocked, cut, wayTo } = yield* network(["a"], { b: "dropped" })
      const first = yield* Effect.forkChild(wayTo("b"))
      yield* TestClock.adjust(250)
      assert.strictEqual(yield* Fiber.join(first), "a>b")
      yield* cut("a>b")
      blocked["a>b"] = "closed"
      assert.include(yield* wayTo("b"), "a>b is closed")
      delete blocked["a>b"]
      assert.strictEqual(yield* wayTo("b"), "a>b")
    }))

  it.effect("becomes direct again once that works", () =>
    Effect.gen(function*() {
      const { blocked, wayTo } = yield* network(["a"], { b: "closed" })
      assert.strictEqual(yield* wayTo("b"), "a>b")
      delete blocked["b"]
      yield* TestClock.adjust("10 seconds")
      yield* wayTo("b")
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* wayTo("b"), "b")
    }))

  it.effect("leads through the next endpoint if one is cut off from the server", () =>
    Effect.gen(function*() {
      const { wayTo } = yield* network(["a", "c"], { b: "closed", "a>b": "closed" })
      yield* Effect.forEach(["a", "c"], wayTo)
      assert.deepStrictEqual([yield* wayTo("b"), yield* wayTo("b")], ["b is closed", "c>b"])
    }))

  it.effect("leaves no detour open if the direct way is only slow", () =>
    Effect.gen(function*() {
      const { closed, delaysMs, wayTo } = yield* network(["a"], {})
      Object.assign(delaysMs, { b: 300, "a>b": 300 })
      const way = yield* Effect.forkChild(wayTo("b"))
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual([yield* Fiber.join(way), closed], ["b", ["a>b"]])
    }))

  it.effect("is direct at once if a known detour hangs and the direct way works", () =>
    Effect.gen(function*() {
      const { blocked, cut, wayTo } = yield* network(["a"], { b: "closed" })
      assert.strictEqual(yield* wayTo("b"), "a>b")
      yield* cut("a>b")
      blocked["a>b"] = "dropped"
      delete blocked["b"]
      assert.strictEqual(yield* wayTo("b"), "b")
    }))

  it.effect("does not lead around a refusal", () =>
    Effect.gen(function*() {
      const { tried, wayTo } = yield* network(["a"], { b: "refused" })
      assert.strictEqual(yield* wayTo("b"), "b refuses")
      assert.deepStrictEqual(tried, ["b"])
    }))
})

describe("outside of the servers' network, the way to a member", () => {
  it.effect.each(
    [
      [{}, {}, "a>b"],
      [{ "a>b": "blocked" }, {}, "b"],
      [{ a: "closed" }, {}, "a is closed"],
      [{ a: "closed" }, { isAlias: true }, "b"],
      [{ a: "closed" }, { hasToken: false }, "b"],
      [{ a: "closed" }, { hasToken: false, hasIdentity: false }, "a is closed"]
    ] as const
  )("is direct only as a last resort: %j", ([blocked, client, expected]) =>
    Effect.gen(function*() {
      const { tried, wayTo } = yield* network(["a"], blocked, { ...client, isInside: false })
      assert.deepStrictEqual([yield* wayTo("b"), tried.includes("b")], [expected, expected === "b"])
    }))

  it.effect.each([true, false])(
    "leads past a silent gateway only if that is an alias: %s",
    (isAlias) =>
      Effect.gen(function*() {
        const { tried, wayTo } = yield* network(["a"], { "a>b": "dropped" }, { isAlias, isInside: false })
        yield* Effect.forkChild(wayTo("b"))
        yield* Effect.replicateEffect(TestClock.adjust(100), 9)
        assert.strictEqual(tried.includes("b"), isAlias)
      })
  )

  it.effect("reports a refusal to forward, while the direct way is silent", () =>
    Effect.gen(function*() {
      const { wayTo } = yield* network(["a"], { "a>b": "blocked", b: "dropped" }, { isInside: false })
      const way = yield* Effect.forkChild(wayTo("b"))
      yield* Effect.replicateEffect(TestClock.adjust(100), 9)
      assert.match(String(yield* Fiber.join(way)), /^a does not forward.*404/)
    }))
})
