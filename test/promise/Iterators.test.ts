/** Tests when the async iterators of a client begin and end, with a server on loopback. */
import { assert, describe, it } from "@effect/vitest"
import { Readable } from "node:stream"
import { setImmediate as tick } from "node:timers/promises"
import type { Abortable, TitanClient } from "../../src/promise.ts"
import { withClients } from "../features/coordination/promiseClients.ts"

type Open = (titan: TitanClient, options?: Abortable) => AsyncIterableIterator<unknown>

/** The iterators that wait for changes. `first` is the number of values that need no change. */
const endless: ReadonlyArray<{ readonly name: string; readonly first: number; readonly open: Open }> = [
  { name: "watch", first: 0, open: (titan, options) => titan.watch("a", options) },
  { name: "watchRevisions", first: 1, open: (titan, options) => titan.watchRevisions("a", options) },
  { name: "a typed watch", first: 0, open: (titan, options) => titan.schema(String).watch("a", options) },
  { name: "leaders", first: 1, open: (titan, options) => titan.leaders("a", options) },
  { name: "events", first: 0, open: (titan, options) => titan.queue("a").events(options) }
]

const done = { done: true, value: undefined } as const

const failure = (promise: Promise<unknown> | undefined): Promise<unknown> =>
  Promise.resolve(promise).then(() => assert.fail("it has succeeded"), (error: unknown) => error)

describe.each(endless)("$name", ({ first, open }) => {
  it.live("ends at once and at the server, however its reader leaves", () =>
    withClients(async (titan, other, subscriptions) => {
      const until = async (count: number) => {
        while (subscriptions() !== count) await tick()
      }
      const waiting = async (client: TitanClient, options?: Abortable) => {
        const iterator = open(client, options)
        for (let i = 0; i < first; i++) await iterator.next()
        const pending = Promise.allSettled([iterator.next(), iterator.next()])
        await until(1)
        const ended = async () => {
          await until(0)
          assert.deepStrictEqual(await iterator.next(), done)
          return (await pending).map((one): unknown => one.status === "fulfilled" ? one.value : one.reason)
        }
        return { iterator, ended }
      }

      const returned = await waiting(titan)
      assert.deepStrictEqual(await returned.iterator.return?.(), done)
      assert.deepStrictEqual(await returned.ended(), [done, done])

      const thrown = await waiting(titan)
      assert.strictEqual(await failure(thrown.iterator.throw?.("stop")), "stop")
      assert.deepStrictEqual(await thrown.ended(), ["stop", done])

      const controller = new AbortController()
      const aborted = await waiting(titan, { signal: controller.signal })
      controller.abort("enough")
      assert.deepStrictEqual(await aborted.ended(), ["enough", done])

      const closed = await waiting(other)
      await other.close()
      assert.deepInclude((await closed.ended())[0], { _tag: "Closed" })

      for (const error of [undefined, new Error("the browser has left")]) {
        const readable = Readable.from(open(titan), { objectMode: true }).on("error", () => {})
        readable.resume()
        await until(1)
        readable.destroy(error)
        await until(0)
      }

      const reader = ReadableStream.from(open(titan)).getReader()
      for (let i = 0; i <= first; i++) void reader.read()
      await until(1)
      await reader.cancel()
      await until(0)
    }))
})

describe("an iterator of changes", () => {
  it.live("refuses a callback at once, because its caller never reads it", () =>
    withClients(async (titan) => {
      const callback = (() => {}) as never
      assert.throws(() => titan.watch("a", callback), "takes no callback")
      assert.throws(() => titan.queue("emails").events(callback), "takes no callback")
      await titan.close()
    }))

  it.live("begins at its call, and uses no server until its first next", () =>
    withClients(async (titan, _, subscriptions) => {
      const keyOf = async (changes: AsyncIterator<{ readonly key: string }>) => (await changes.next()).value.key
      // The first call also connects.
      const cold = titan.watch("a/")
      await titan.put("a/before", "1")
      const changes = [titan.watch("a/"), titan.schema(Number).watch("a/")]
      const events = titan.queue("emails").events()
      const [, { id }] = await Promise.all([titan.put("a/after", "1"), titan.queue("emails").add("ada")])
      assert.strictEqual(subscriptions(), 0)
      assert.deepStrictEqual(await Promise.all([cold, ...changes].map(keyOf)), ["a/before", "a/after", "a/after"])
      assert.deepStrictEqual((await events.next()).value, { type: "added", id })
      const fenced = await titan.lock("report", async ({ store }) => {
        const own = store.watch("a/")
        await store.put("a/fenced", "1")
        return keyOf(own)
      })
      assert.strictEqual(fenced, "a/fenced")
    }))

  it.live("ends at the server when its signal aborts between two calls of next", () =>
    withClients(async (titan, _, subscriptions) => {
      const controller = new AbortController()
      const changes = titan.watch("a", { signal: controller.signal })
      await titan.put("a", "1")
      await changes.next()
      controller.abort("enough")
      while (subscriptions() > 0) await tick()
      assert.strictEqual(await failure(changes.next()), "enough")
    }))

  it.live("is done after a return before its first next, and begins anew for a further loop", () =>
    withClients(async (titan) => {
      const changes = titan.watch("a")
      const first = changes[Symbol.asyncIterator]()
      await first.return?.()
      await titan.put("a", "1")
      assert.deepStrictEqual(await first.next(), done)
      const second = changes[Symbol.asyncIterator]()
      await titan.put("a", "2")
      assert.strictEqual((await second.next()).value.text(), "2")
    }))
})

it.live("iterators refuse unknown options, apart from those of queues, which have always allowed them", () =>
  withClients(async (titan) => {
    const unknown = { since: 1 } as Abortable
    const strict = endless.filter(({ name }) => name !== "events").map(({ open }) => open(titan, unknown))
    for (const iterator of [...strict, titan.scan("a", unknown)]) {
      assert.match(String(await failure(iterator.next())), /no option "?since/)
    }
    const events = titan.queue("a").events(unknown)
    const { id } = await titan.queue("a").add(1)
    assert.deepInclude((await events.next()).value, { id })
    await events.return?.()
    assert.deepStrictEqual(await titan.queue("a").jobs("failed", unknown).next(), done)
  }))
