/** A client of the gateway's WebSockets. */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"

/** Opens the standard WebSocket. After the last message, `take` returns `closed` with the code. */
export const open = Effect.fnUntraced(function*(url: string, protocols: ReadonlyArray<string> = []) {
  const messages = yield* Queue.unbounded<string>()
  const socket = yield* Effect.acquireRelease(
    Effect.sync(() => new WebSocket(url.replace(/^http/, "ws"), [...protocols])),
    (socket) => Effect.sync(() => socket.close())
  )
  socket.addEventListener("message", ({ data }) => Queue.offerUnsafe(messages, String(data)))
  socket.addEventListener("close", ({ code }) => Queue.offerUnsafe(messages, `closed ${code}`))
  yield* Effect.callback<void>((resume) => {
    socket.addEventListener("open", () => resume(Effect.void))
    socket.addEventListener("error", () => resume(Effect.die(new Error(`${url} refused the WebSocket`))))
  })
  return { send: (message: string) => socket.send(message), close: () => socket.close(), take: Queue.take(messages) }
})
