import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { SubscriptionFailed } from "../../../../src/services/RaftNode.ts"
import { bytes, keyPath, send } from "../../../layers/httpRequests.ts"
import { base64, listen, start, tokensFor } from "../../../layers/kv/http/storeServer.ts"

const change = (key: string, value: string, revision: number) => ({
  type: "put",
  key,
  value: base64(value),
  createRevision: revision,
  version: 1
})

const progress = (revision: number) => ({ type: "progress", id: `${revision}@c`, data: { revision, changes: [] } })

describe("GET /v1/watch", () => {
  it.live("delivers every change of the keys, with the position after it", () =>
    Effect.gen(function*() {
      const { ask, url } = yield* start()
      const { headers, next, status } = yield* listen(`${url}/v1/watch?prefix=a`)
      assert.deepStrictEqual([status, headers["content-type"]], [200, "text/event-stream"])
      assert.deepStrictEqual(yield* next, progress(0))
      yield* send(`${url}${keyPath("a\n1")}`, "PUT", bytes("v"))
      yield* ask("PUT", "/v1/kv/b", "v")
      yield* ask("DELETE", "/v1/kv?all")
      assert.deepStrictEqual(yield* next, {
        type: "message",
        id: "1@c",
        data: { revision: 1, changes: [change("a\n1", "v", 1)] }
      })
      assert.deepStrictEqual(yield* next, {
        type: "message",
        id: "3@c",
        data: { revision: 3, changes: [{ type: "delete", key: "a\n1" }] }
      })
    }))

  it.live("starts at a revision, or after the last event that the client received", () =>
    Effect.gen(function*() {
      const { ask, url } = yield* start()
      for (const value of ["1", "2", "3"]) yield* ask("PUT", "/v1/kv/a", value)
      const first = (query: string, headers: Record<string, string> = {}) =>
        Effect.gen(function*() {
          const { next } = yield* listen(`${url}/v1/watch?key=a${query}`, headers)
          yield* next
          const event = yield* next
          return typeof event === "string" ? event : event.id
        })
      assert.strictEqual(yield* first("&from=2"), "2@c")
      assert.strictEqual(yield* first("", { "last-event-id": "2@c" }), "3@c")
      assert.strictEqual(yield* first("", { "last-event-id": "1" }), "2@c")
      assert.strictEqual(yield* first("&from=1", { "last-event-id": "2@c" }), "3@c")
      assert.strictEqual(yield* first("&from=1", { "last-event-id": "" }), "1@c")
    }))

  it.live("adds the previous values, and leaves out puts or deletes, if the client asks for it", () =>
    Effect.gen(function*() {
      const { ask, url } = yield* start()
      yield* ask("PUT", "/v1/kv/a", "1")
      yield* ask("DELETE", "/v1/kv/a")
      const { next } = yield* listen(`${url}/v1/watch?key=a&from=1&previous&only=delete`)
      yield* next
      const { type: _, ...previous } = change("a", "1", 1)
      assert.deepStrictEqual(yield* next, {
        type: "message",
        id: "2@c",
        data: { revision: 2, changes: [{ type: "delete", key: "a", previous: { ...previous, revision: 1 } }] }
      })
    }))

  it.live("refuses wrong parameters before it starts", () =>
    Effect.gen(function*() {
      const { ask } = yield* start()
      for (
        const [query, headers, message] of [
          ["form=7", {}, "form: no such parameter"],
          ["from=x", {}, "from: must be a revision"],
          ["only=puts", {}, "only: must be put or delete"],
          ["key=a&prefix=b", {}, "give only one of key, prefix"],
          ["key=a", { "last-event-id": "abc" }, "last-event-id: must be the id of an earlier event"]
        ] as const
      ) {
        const [status, error] = yield* ask("GET", `/v1/watch?${query}`, undefined, headers)
        assert.strictEqual(status, 400, query)
        assert.include((error as { message: string }).message, message)
      }
    }))
})

describe("a watch whose changes are compacted", () => {
  it.live("is also one that resumes in another cluster, as after a restored backup", () =>
    Effect.gen(function*() {
      const { ask, url } = yield* start()
      for (const value of ["1", "2"]) yield* ask("PUT", "/v1/kv/a", value)
      const { next } = yield* listen(`${url}/v1/watch?key=a`, { "last-event-id": "1@other" })
      const event = yield* next
      assert.strictEqual(typeof event === "string" ? event : event.type, "compacted")
    }))

  it.live("ends with an event, after which an EventSource does not connect for ever", () =>
    Effect.gen(function*() {
      const { ask, url } = yield* start()
      for (const value of ["1", "2", "3"]) yield* ask("PUT", "/v1/kv/a", value)
      yield* ask("POST", "/v1/compaction", { revision: 2 })
      const { next } = yield* listen(`${url}/v1/watch?key=a&from=1`)
      const event = yield* next
      if (typeof event === "string") return assert.fail(event)
      assert.strictEqual(event.type, "compacted")
      assert.deepInclude(event.data as object, { _tag: "Compacted", revision: 2 })
      assert.strictEqual(yield* next, "end")
      const [status, error] = yield* ask("GET", "/v1/watch?key=a&from=1", undefined, { "last-event-id": event.id })
      assert.deepStrictEqual([status, error], [410, event.data])
    }))

  it.live(
    "is what a client gets that reads too slowly, and the server holds only a few of its changes",
    () =>
      Effect.gen(function*() {
        const { ask, url } = yield* start({ historyBytesMax: 4 << 20 })
        const slow = yield* listen(`${url}/v1/watch?key=a`)
        yield* slow.next
        slow.response.pause()
        const values = 100
        for (let i = 0; i < values; i++) yield* ask("PUT", "/v1/kv/a", "x".repeat(1 << 18))
        yield* ask("POST", "/v1/compaction")
        slow.response.resume()
        let delivered = 0
        for (;; delivered++) {
          const event = yield* slow.next
          if (typeof event === "string") return assert.fail(`${event} after ${delivered} changes`)
          if (event.type === "compacted") break
          assert.strictEqual((event.data as { revision: number }).revision, delivered + 1)
        }
        assert.isBelow(delivered, values)
        assert.strictEqual(yield* slow.next, "end")
      }),
    { tags: "slow" }
  )
})

describe("the connection of a watch", () => {
  it.effect("gets a comment whenever it is silent for 15 seconds", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const { next, response, text } = yield* listen(`${url}/v1/watch`)
      yield* next
      const before = text()
      const received = Effect.callback<void>((resume) => void response.once("data", () => resume(Effect.void)))
      yield* Effect.all([received, TestClock.adjust("15 seconds")], { concurrency: 2 })
      assert.strictEqual(text(), `${before}:\n\n`)
    }))

  it.effect("opens before the cluster can serve watches, and gets the same comments until it can", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const isReady = yield* Latch.make()
      const served = node.onSubscribe
      node.onSubscribe = (request) =>
        Stream.make(new Uint8Array()).pipe(
          Stream.concat(Stream.fromEffectDrain(isReady.await)),
          Stream.concat(Stream.suspend(() => served(request)))
        )
      const { next, response, status, text } = yield* listen(`${url}/v1/watch`)
      assert.strictEqual(status, 200)
      const received = Effect.callback<void>((resume) => void response.once("data", () => resume(Effect.void)))
      if (text() === "") yield* received
      yield* Effect.all([received, TestClock.adjust("15 seconds")], { concurrency: 2 })
      assert.strictEqual(text(), ":\n\n:\n\n")
      yield* isReady.open
      assert.deepStrictEqual(yield* next, progress(0))
    }))

  it.live("ends in good order when the server stops, so that an EventSource connects again", () =>
    Effect.gen(function*() {
      const scope = yield* Scope.make()
      const { url } = yield* Scope.provide(start(), scope)
      const { next } = yield* listen(`${url}/v1/watch`)
      yield* next
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(yield* next, "end")
    }))

  it.live("ends when this server can no longer follow the cluster, and tells why", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const message = "this server hears no leader; subscribe at another server"
      node.onSubscribe = () =>
        Stream.concat(
          Stream.make(new Uint8Array()),
          Stream.fail(new SubscriptionFailed({ reason: "Interrupted", message }))
        )
      const { next, text } = yield* listen(`${url}/v1/watch`)
      assert.deepStrictEqual([yield* next, text()], ["end", `:\n\n: ${message}\n\n`])
    }))

  it.live("ends the watch when the client closes it", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const ended = yield* Deferred.make<void>()
      node.onSubscribe = () =>
        Stream.ensuring(
          Stream.concat(Stream.make(new Uint8Array()), Stream.never),
          Deferred.succeed(ended, undefined)
        )
      const { close } = yield* listen(`${url}/v1/watch`)
      close()
      yield* Deferred.await(ended)
    }))

  it.live("ends when its token is revoked", () =>
    Effect.gen(function*() {
      const { headers: [reader], tokens } = tokensFor("read")
      const { url } = yield* start({ tokens })
      const { next } = yield* listen(`${url}/v1/watch`, reader)
      yield* next
      tokens.replace([])
      const ending = Effect.timeoutOrElse(next, { duration: 5000, orElse: () => Effect.succeed("still open") })
      assert.strictEqual(yield* ending, "end")
    }))
})

describe("a watch that this server can't serve now", () => {
  const message = "this server hears no leader"
  const reasons = ["Unavailable", "TooMany", "Unsupported"] as const

  it.live("gets an error with the reason", () =>
    Effect.gen(function*() {
      const { ask, node } = yield* start()
      const answers = yield* Effect.forEach(reasons, (reason) => {
        node.onSubscribe = () => Stream.fail(new SubscriptionFailed({ reason, message }))
        return ask("GET", "/v1/watch")
      })
      assert.deepStrictEqual(answers, [
        [503, { _tag: "NotReady", message }],
        [503, { _tag: "NotReady", message }],
        [501, { _tag: "Malformed", message, outcome: "not-applied" }]
      ])
    }))

  it.live("gets an empty stream if the client is an EventSource, which gives up after an error", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      for (const reason of reasons) {
        node.onSubscribe = () => Stream.fail(new SubscriptionFailed({ reason, message }))
        const { next, status } = yield* listen(`${url}/v1/watch`, { accept: "text/event-stream" })
        assert.deepStrictEqual([status, yield* next], [200, "end"])
      }
    }))
})
