import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Socket } from "node:net"
import { Duplex } from "node:stream"
import { forEachChunk } from "../../../src/layers/http/StreamReads.ts"

/** Returns a stream, and a reader that collects its text until a chunk contains a full stop. */
const reading = (stream = new Duplex({ read: () => {}, write: (_chunk, _encoding, done) => done() })) => {
  const texts: Array<string> = []
  const read = forEachChunk(
    stream,
    (chunk) => {
      const text = String(chunk)
      texts.push(text)
      if (text === "!") throw new Error("a defect")
      return text.endsWith(".") ? Effect.succeed("stopped") : undefined
    },
    Effect.succeed("ended")
  )
  return { read, stream, texts }
}

const turned = Effect.promise(() => new Promise<void>((resolve) => setImmediate(resolve)))

const forked = <A>(effect: Effect.Effect<A>) => Effect.forkChild(effect, { startImmediately: true })

describe("the chunks of a stream", () => {
  it.live("pass the buffer of a socket only while no reader waits", () =>
    Effect.gen(function*() {
      const { read, stream, texts } = reading(new Socket())
      const first = yield* forked(read)
      for (const text of ["a", "b.", "c"]) stream.push(Buffer.from(text))
      assert.deepStrictEqual(texts, ["a", "b."])
      assert.strictEqual(yield* Fiber.join(first), "stopped")
      const second = yield* forked(read)
      stream.push(Buffer.from("d"))
      stream.push(null)
      assert.strictEqual(yield* Fiber.join(second), "ended")
      assert.deepStrictEqual(texts, ["a", "b.", "c", "d"])
    }))

  it.live("are handled as they arrive, until one needs an effect; the next reader continues", () =>
    Effect.gen(function*() {
      const { read, stream, texts } = reading()
      stream.push("a")
      const first = yield* forked(read)
      assert.deepStrictEqual(texts, ["a"])
      stream.push("b")
      yield* turned
      stream.push("c.")
      assert.strictEqual(yield* Fiber.join(first), "stopped")
      stream.push("d")
      yield* turned
      assert.deepStrictEqual(texts, ["a", "b", "c."])
      const second = yield* forked(read)
      stream.push("e")
      stream.push(null)
      assert.strictEqual(yield* Fiber.join(second), "ended")
      assert.deepStrictEqual(texts, ["a", "b", "c.", "d", "e"])
      assert.strictEqual(yield* read, "ended", "the stream has ended before")
    }))

  it.live("stay in the stream for others once the reader is interrupted", () =>
    Effect.gen(function*() {
      const { read, stream, texts } = reading()
      yield* Fiber.interrupt(yield* forked(read))
      stream.push("a")
      yield* turned
      assert.deepStrictEqual(texts, [])
      assert.strictEqual(String(stream.read()), "a")
      assert.deepStrictEqual(["readable", "end", "close"].map((event) => stream.listenerCount(event)), [0, 0, 0])
    }))

  it.live("end when the stream breaks", () =>
    Effect.gen(function*() {
      const { read, stream } = reading()
      const running = yield* forked(read)
      stream.on("error", () => {})
      stream.destroy(new Error("broken"))
      assert.strictEqual(yield* Fiber.join(running), "ended")
    }))

  it.live("cause a defect of the reader if handling them throws", () =>
    Effect.gen(function*() {
      const { read, stream } = reading()
      const running = yield* forked(read)
      stream.push("!")
      assert.match(String(yield* Fiber.await(running)), /a defect/)
    }))
})
