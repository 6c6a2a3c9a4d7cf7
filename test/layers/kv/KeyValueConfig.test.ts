/**
 * Configuration from a scripted store: its keys at a revision, and changes that the test sends.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Config from "effect/Config"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { readable } from "../../../src/layers/kv/client/ReadableValue.ts"
import { type Change, type Changes, Compacted, KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as KeyValueConfig from "../../../src/layers/kv/KeyValueConfig.ts"

const bytes = (text: string) => new TextEncoder().encode(text)
const noted = { position: "8", previous: undefined }

const entry = (key: string, value: string) =>
  readable({
    key,
    keyBytes: bytes(key),
    value: bytes(value),
    revision: 8,
    createRevision: 8,
    version: 1,
    lease: 0
  })
const put = (key: string, value: string): Change => readable({ type: "put", ...entry(key, value), ...noted })
const remove = (key: string): Change => ({ type: "delete", key, keyBytes: bytes(key), revision: 8, ...noted })

interface Scripted {
  readonly send: (...group: ReadonlyArray<Change>) => Effect.Effect<void>
  readonly fail: (error: Compacted) => Effect.Effect<boolean>
  readonly watches: Array<unknown>
}

/** Members that a mock cannot leave out. */
const unused = {} as Pick<KeyValueClient["Service"], "leases" | "schema">

const description = { revision: 7, compactedRevision: 0, keys: 1, leases: 0, bytes: 0, historyBytes: 0 }

const withStore = <E>(content: Record<string, string>, use: (scripted: Scripted) => Effect.Effect<void, E>) =>
  Effect.gen(function*() {
    const watches: Array<unknown> = []
    const changes = yield* Queue.unbounded<Effect.Effect<Changes, Compacted>>()
    const store = Layer.mock(KeyValueClient, {
      ...unused,
      describe: Effect.succeed(description),
      scan: () => Stream.fromIterable(Object.entries(content).map(([key, value]) => entry(key, value))),
      watchRevisions: (keys, options) => {
        watches.push([keys, options])
        return Stream.mapEffect(Stream.fromQueue(changes), (group) => group)
      }
    })
    const send: Scripted["send"] = (...group) =>
      Effect.andThen(
        Queue.offer(changes, Effect.succeed({ revision: 8, position: "8", changes: group })),
        TestClock.adjust(1)
      )
    const environment = ConfigProvider.layer(ConfigProvider.fromUnknown({ port: "1", region: "eu" }))
    const live = KeyValueConfig.layer("config/").pipe(Layer.provide([store, environment]))
    yield* Effect.provide(use({ send, watches, fail: (error) => Queue.offer(changes, Effect.fail(error)) }), live)
  })

describe("configuration from the store", () => {
  it.effect("has the present values, and those of the earlier provider for missing keys", () =>
    withStore({ "config/port": "80" }, ({ send, watches }) =>
      Effect.gen(function*() {
        assert.deepStrictEqual([yield* Config.Int("port"), yield* Config.String("region")], [80, "eu"])
        yield* send(put("config/port", "81"), put("config/region", "us"))
        assert.deepStrictEqual([yield* Config.Int("port"), yield* Config.String("region")], [81, "us"])
        yield* send(remove("config/region"))
        assert.strictEqual(yield* Config.String("region"), "eu")
        assert.deepStrictEqual(watches, [["config/", { from: 8 }]])
      })))

  it.effect("reads nested values, lists and structures", () => {
    const content = { "config/db/host": "h1", "config/db/port": "5", "config/zones/0": "a", "config/zones/1": "b" }
    return withStore(content, () =>
      Effect.gen(function*() {
        assert.strictEqual(yield* Config.nested(Config.String("host"), "db"), "h1")
        const schema = Schema.Struct({ host: Schema.String, port: Schema.String })
        assert.deepStrictEqual(yield* Config.schema(schema, "db"), { host: "h1", port: "5" })
        assert.deepStrictEqual(yield* Config.schema(Schema.Array(Schema.String), "zones"), ["a", "b"])
      }))
  })

  it.effect("reads everything again after the history was compacted", () => {
    const content = { "config/port": "80" }
    return withStore(content, ({ fail, watches }) =>
      Effect.gen(function*() {
        content["config/port"] = "90"
        yield* fail(new Compacted({ revision: 20 }))
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual([yield* Config.Int("port"), watches.length], [90, 2])
      }))
  })

  it.effect("reads them as soon after the last of many compactions as after the first", () =>
    withStore({}, ({ fail, watches }) =>
      Effect.gen(function*() {
        for (let i = 2; i < 20; i++) {
          yield* TestClock.adjust("1 hour")
          yield* fail(new Compacted({ revision: 20 }))
          yield* TestClock.adjust("200 millis")
          assert.lengthOf(watches, i)
        }
      })))
})
