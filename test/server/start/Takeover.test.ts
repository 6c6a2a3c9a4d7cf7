/** Tests how a server waits for the process that has its directory and its port. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import { once } from "node:events"
import { statSync } from "node:fs"
import { type AddressInfo, createServer, type ListenOptions } from "node:net"
import { serve } from "../../../src/promise.ts"
import { awaitPredecessor } from "../../../src/server/start/Takeover.ts"
import { passTimeUntil } from "../../layers/passTime.ts"
import { quietly, temporaryDirectory } from "../../layers/storageDirectory.ts"

const listening = (options: ListenOptions, answer: () => string) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const server = createServer((socket) => void socket.on("error", () => {}).end(answer())).listen(options)
      await once(server, "listening")
      return server
    }),
    (server) => Effect.sync(() => server.close())
  )

/** Has a directory and a port as process 77 does, and starts a server that waits for both. */
const overlap = Effect.gen(function*() {
  const directory = yield* temporaryDirectory
  const { dev, ino } = statSync(directory)
  const holder = { answer: "77" }
  const lock = yield* listening({ path: `\0titan-storage/${dev}:${ino}` }, () => holder.answer)
  const port = yield* listening({ host: "127.0.0.1", port: 0 }, () => "")
  const listen = { host: "127.0.0.1", port: (port.address() as AddressInfo).port }
  const waiting = yield* Effect.forkChild(quietly(awaitPredecessor(directory, { listen })))
  return { holder, lock, port, waiting }
})

const pass = (ms: number) => passTimeUntil(Effect.sleep(ms))

describe.skipIf(process.platform !== "linux")("a server whose directory is in use", () => {
  it.effect("waits until the directory and then the port are free", () =>
    Effect.gen(function*() {
      const { lock, port, waiting } = yield* overlap
      yield* pass(9000)
      lock.close()
      yield* pass(500)
      assert.isUndefined(waiting.pollUnsafe())
      port.close()
      yield* passTimeUntil(Fiber.join(waiting))
    }))

  it.effect("fails after 10 seconds, and names the holder", () =>
    Effect.gen(function*() {
      const { waiting } = yield* overlap
      const { message, reason } = yield* passTimeUntil(Effect.flip(Fiber.join(waiting)))
      assert.strictEqual(reason, "Locked")
      assert.include(message, "is in use by process 77. Two servers must never share a directory")
      assert.isAtLeast(yield* Clock.currentTimeMillis, 10_000)
    }))

  it.effect("waits longer for a holder that has begun to stop", () =>
    Effect.gen(function*() {
      const { holder, lock, waiting } = yield* overlap
      yield* pass(3000)
      holder.answer = "77 (stopping)"
      yield* pass(12_000)
      assert.isUndefined(waiting.pollUnsafe())
      lock.close()
      yield* passTimeUntil(Fiber.join(waiting))
    }))

  it.live(
    "follows a server of the same program once that closes, even while its work finishes",
    () =>
      Effect.flatMap(temporaryDirectory, (directory) =>
        Effect.promise(async () => {
          const options = { id: "n1", peers: { n1: "http://127.0.0.1" }, directory, listen: false } as const
          const first = await serve({ ...options, log: () => {} })
          assert.include(await serve(options).then(String, String), "in use by this process itself")
          const began = Latch.makeUnsafe()
          const mayEnd = Latch.makeUnsafe()
          const work = first.lock("a", async () => {
            began.openUnsafe()
            await Effect.runPromise(mayEnd.await)
            await first.put("last", "word")
          })
          await Effect.runPromise(began.await)
          const closed = first.close({ finishWithin: "1 minute" })
          const log = ({ message }: { readonly message: string }) =>
            message.includes("still uses") && mayEnd.openUnsafe()
          await using next = await serve({ ...options, log })
          await Promise.all([work, closed])
          assert.strictEqual((await next.get("last"))?.text(), "word")
        })),
    { tags: "slow" }
  )
})
