/** Stops servers while their program's routes have requests. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../../src/server/Server.ts"
import { Deadline } from "../../../src/services/node/snapshots/FinalSnapshot.ts"
import { send } from "../../layers/httpRequests.ts"
import { asOperator, single, withTokens } from "../singleServer.ts"

const start = Effect.gen(function*() {
  const options = { ...yield* single, ...yield* withTokens }
  const [begun, paid, waiting, overdue] = yield* Effect.all([Latch.make(), Latch.make(), Latch.make(), Latch.make()])
  const order = Effect.gen(function*() {
    yield* Effect.andThen(begun.open, paid.await)
    yield* (yield* KeyValueClient).put("order", "paid")
    return HttpServerResponse.text("paid")
  })
  const events = Stream.encodeText(Stream.concat(Stream.make("data: 1\n\n"), Stream.never))
  const routes = Layer.mergeAll(
    HttpRouter.add("POST", "/order", order),
    HttpRouter.add("GET", "/events", HttpServerResponse.stream(events, { contentType: "text/event-stream" }))
  )
  const scope = yield* Scope.fork(yield* Effect.scope)
  const deadline = Layer.succeed(Deadline, Effect.andThen(waiting.open, overdue.await))
  yield* Layer.buildWithScope(Layer.provide(Server.layer({ ...options, routes }), deadline), scope)
  const stopping = Effect.gen(function*() {
    const stop = yield* Effect.forkChild(Scope.close(scope, Exit.void))
    const waits = yield* Effect.raceFirst(Effect.as(waiting.await, true), Effect.as(Fiber.await(stop), false))
    return { stopped: Fiber.join(stop), waits }
  })
  return { begun, overdue, paid, stopping, url: options.peers.n1 }
})

it.live("a stop lets an open request write to the cluster, and refuses new ones", () =>
  Effect.gen(function*() {
    const { begun, paid, stopping, url } = yield* start
    const open = yield* Effect.forkChild(send(`${url}/order`, "POST"))
    yield* begun.await
    const { stopped, waits } = yield* stopping
    assert.isTrue(waits)
    assert.strictEqual((yield* send(`${url}/readyz`)).status, 503)
    const late = yield* send(`${url}/order`, "POST")
    yield* Effect.andThen(paid.open, stopped)
    assert.deepStrictEqual([late.status, late.headers["retry-after"]], [503, "1"])
    assert.strictEqual((yield* Fiber.join(open)).body.toString(), "paid")
  }))

it.live("a stop interrupts a request at the deadline", () =>
  Effect.gen(function*() {
    const { begun, overdue, stopping, url } = yield* start
    const open = fetch(`${url}/order`, { method: "POST" }).then(({ ok }) => ok, () => false)
    yield* begun.await
    const { stopped, waits } = yield* stopping
    yield* Effect.andThen(overdue.open, stopped)
    assert.deepStrictEqual([waits, yield* Effect.promise(() => open)], [true, false])
  }))

it.live.each(["/events", "/ui/cluster"])("a stop doesn't wait for the events at %s", (path) =>
  Effect.gen(function*() {
    const { overdue, stopping, url } = yield* start
    const response = yield* Effect.promise(() => fetch(url + path, { headers: asOperator }))
    const { stopped, waits } = yield* stopping
    yield* Effect.andThen(overdue.open, stopped)
    assert.deepStrictEqual([response.status, waits], [200, false])
  }))
