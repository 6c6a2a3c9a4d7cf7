/**
 * Watches over scripted subscriptions: each connection delivers the given messages and then breaks.
 */
import { assert, describe, it } from "@effect/vitest"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Watch from "../../../../src/layers/kv/client/Watch.ts"
import { type WatchRequest, watchRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Change, WatchEvent } from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import { SubscriptionFailed } from "../../../../src/services/errors/RaftErrors.ts"
import { NoLeader, type RaftClient } from "../../../../src/services/RaftClient.ts"
import { encode } from "./watchEvents.ts"

const bytes = (text: string) => new TextEncoder().encode(text)
const item = (key: string, value: string, revision: number) => ({
  key: bytes(key),
  value: bytes(value),
  createRevision: revision,
  revision,
  version: 1,
  lease: 0
})
const put = (key: string, value: string, revision: number): Change => ({
  _tag: "Put",
  item: item(key, value, revision)
})
const changed = (revision: number, changes: ReadonlyArray<Change>, isLast = true): WatchEvent => ({
  _tag: "Changed",
  revision,
  changes,
  isLast
})
const started = (revision: number): WatchEvent => ({ _tag: "Started", revision, clusterId: "c1" })

const interrupted = new SubscriptionFailed({ reason: "Interrupted", message: "the connection broke" })

interface Connection {
  /** The events of each message. */
  readonly events?: ReadonlyArray<ReadonlyArray<WatchEvent>>
  readonly error?: SubscriptionFailed
  /** The time from the last message to the error. */
  readonly lasts?: Duration.Input
}

/** The other operations of a client whose cluster does not answer. */
const silent = {
  read: () => Effect.fail(new NoLeader({ deadlineMs: 5000, attempts: [] }))
} as unknown as RaftClient["Service"]

/** A client whose connections follow the script, and the requests that it got. */
const scripted = (...connections: ReadonlyArray<Connection>) => {
  const asked: Array<WatchRequest> = []
  const subscribe = (request: Uint8Array): Stream.Stream<Uint8Array, SubscriptionFailed> => {
    asked.push(watchRequest.decode(request))
    const connection = connections[asked.length - 1]
    if (connection === undefined) return Stream.never
    const { error = interrupted, events = [], lasts = 0 } = connection
    return Stream.fromIterable(events.map((group) => encode(group))).pipe(
      Stream.concat(Stream.fromEffect(Effect.delay(Effect.fail(error), lasts)))
    )
  }
  return { asked, client: { ...silent, subscribe } }
}

/** Collects `count` elements while the clock moves past all pauses. */
const collect = <A, E>(stream: Stream.Stream<A, E>, count: number) =>
  Effect.gen(function*() {
    const fiber = yield* Effect.forkChild(Stream.runCollect(Stream.take(stream, count)))
    for (let i = 0; i < 20; i++) yield* TestClock.adjust("5 seconds")
    return yield* Fiber.join(fiber)
  })

const shown = (change: Watch.Change) => `${change.key}@${change.revision} ${change.position}`

describe("watch", () => {
  it.effect("goes on after the last complete revision, at the same cluster", () =>
    Effect.gen(function*() {
      const { asked, client } = scripted(
        { events: [[started(4)], [changed(5, [put("a", "1", 5)]), { _tag: "Progress", revision: 9 }]] },
        { events: [[started(9), changed(12, [put("b", "2", 12), put("c", "3", 12)])]] }
      )
      const changes = yield* collect(Watch.changes(client, "", { previous: true }), 3)
      assert.deepStrictEqual(changes.map(shown), ["a@5 5@c1", "b@12 9@c1", "c@12 12@c1"])
      assert.deepStrictEqual(asked.map(({ clusterId, from, previous }) => [from, clusterId, previous]), [
        [undefined, undefined, true],
        [10, "c1", true]
      ])
    }))

  it.effect("fails if a server refuses it, and doesn't try again without valuesOf", () =>
    Effect.gen(function*() {
      const error = new SubscriptionFailed({ reason: "Refused", message: "the request is no watch" })
      const { asked, client } = scripted({ error }, { events: [[started(4), changed(5, [put("a", "1", 5)])]] })
      assert.strictEqual(yield* Effect.flip(collect(Watch.changes(client, "", { valuesOf: [] }), 1)), error)
      assert.deepStrictEqual(asked.map(({ valuesOf }) => valuesOf), [[]])
    }))

  it.effect("refuses a valuesOf that is no short list of prefixes", () =>
    Effect.gen(function*() {
      for (const valuesOf of ["a", [1], Array.from("123456789")]) {
        const watch = Watch.changes(scripted().client, "", { valuesOf: valuesOf as never })
        assert.include((yield* Effect.flip(Stream.runDrain(watch))).message, "a list of at most 8 prefixes")
      }
    }))

  it.effect("takes positions from a timeline that begins later", () =>
    Effect.gen(function*() {
      const begun: WatchEvent = { _tag: "Started", revision: 4, clusterId: "t1" }
      const { client } = scripted({ events: [[started(4)], [begun], [changed(5, [put("a", "1", 5)])]] })
      const groups = yield* collect(Watch.revisions(client, ""), 3)
      assert.deepStrictEqual(groups.map(({ position }) => position), ["4@c1", "4@t1", "5@t1"])
    }))

  it.effect("delivers the rest of a revision that broke off in the middle, without repeating its first part", () =>
    Effect.gen(function*() {
      const parts = [put("a", "1", 5), put("b", "1", 5), put("c", "1", 5), put("d", "1", 5)]
      const { asked, client } = scripted(
        { events: [[started(4)], [changed(5, parts.slice(0, 2), false)]] },
        // The second server splits the revision differently.
        { events: [[started(4)], [changed(5, parts.slice(0, 1), false)], [changed(5, parts.slice(1, 3), false)]] },
        { events: [[started(4)], [changed(5, parts)], [changed(7, [put("a", "2", 7)])]] }
      )
      const changes = yield* collect(Watch.changes(client, ""), 5)
      assert.deepStrictEqual(changes.map(shown), ["a@5 4@c1", "b@5 4@c1", "c@5 4@c1", "d@5 5@c1", "a@7 7@c1"])
      assert.deepStrictEqual(asked.map(({ from }) => from), [undefined, 5, 5])
    }))

  it.effect("starts after a position of an earlier watch, or at a revision", () =>
    Effect.gen(function*() {
      const { asked, client } = scripted({ events: [[started(41)]] }, { events: [[started(6)]] })
      yield* collect(Watch.revisions(client, "a", { after: "41@c1" }), 1)
      yield* collect(Watch.revisions(client, "a", { from: 7 }), 1)
      assert.deepStrictEqual(asked.map(({ clusterId, from }) => [from, clusterId]), [[42, "c1"], [7, undefined]])
    }))

  it.effect("ends with Compacted after the changes that came before", () =>
    Effect.gen(function*() {
      const { client } = scripted({
        events: [[started(4), changed(5, [put("a", "1", 5)]), { _tag: "Compacted", revision: 8 }]]
      })
      const seen: Array<string> = []
      const error = yield* Effect.flip(
        Stream.runForEach(Watch.changes(client, ""), (change) => Effect.sync(() => seen.push(change.key)))
      )
      assert.deepInclude(error, { _tag: "Compacted", revision: 8 })
      assert.deepStrictEqual(seen, ["a"])
    }))

  it.effect("connects as soon after the last of many outages as after the first, also if its keys are quiet", () =>
    Effect.gen(function*() {
      const { asked, client } = scripted(
        ...Array.from({ length: 20 }, () => ({ events: [[started(4)]], lasts: "1 hour" as const }))
      )
      yield* Effect.forkChild(Stream.runDrain(Watch.changes(client, "")))
      yield* TestClock.adjust(0)
      for (let i = 2; i < 20; i++) {
        yield* TestClock.adjust("1 hour")
        yield* TestClock.adjust("100 millis")
        assert.lengthOf(asked, i)
      }
    }))

  it.effect("begins when a server answers, if its program starts before the cluster", () =>
    Effect.gen(function*() {
      const error = new SubscriptionFailed({ reason: "Unavailable", message: "no server" })
      const { client } = scripted({ error }, { error }, { events: [[started(4)], [changed(5, [put("a", "1", 5)])]] })
      assert.deepStrictEqual((yield* collect(Watch.changes(client, ""), 1)).map(shown), ["a@5 5@c1"])
    }))

  it.effect("fails if the cluster answers other requests, but serves no watches", () =>
    Effect.gen(function*() {
      const error = new SubscriptionFailed({ reason: "Unavailable", message: "upgrade the servers" })
      const { asked, client } = scripted({ error }, { error }, { error })
      const answering = { ...client, read: () => Effect.succeed(new Uint8Array()) }
      const failed = yield* Effect.forkChild(Effect.flip(Stream.runDrain(Watch.changes(answering, ""))))
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual(yield* Fiber.join(failed), error)
      assert.lengthOf(asked, 2)
    }))

  it.effect("fails at once if no server supports the watch, and if its arguments are invalid", () =>
    Effect.gen(function*() {
      const unsupported = new SubscriptionFailed({ reason: "Unsupported", message: "upgrade the servers" })
      const { asked, client } = scripted({ error: unsupported })
      assert.strictEqual(yield* Effect.flip(Stream.runDrain(Watch.changes(client, ""))), unsupported)
      const wrong: ReadonlyArray<readonly [unknown, object?]> = [
        [7],
        ["", { from: -1 }],
        ["", { after: "x" }],
        ["", { from: 1, after: "1" }],
        ["", { revision: 1 }],
        [{ prefix: 1 }]
      ]
      for (const [keys, options] of wrong) {
        const error = yield* Effect.flip(Stream.runDrain(Watch.changes(client, keys as string, options)))
        assert.strictEqual(error._tag, "Malformed", JSON.stringify([keys, options]))
      }
      assert.lengthOf(asked, 1)
    }))
})
