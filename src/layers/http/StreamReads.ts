/**
 * Reads a stream in callbacks. Resuming a fiber for each read would take longer than handling a
 * short message.
 */
import * as Effect from "effect/Effect"
import { Socket } from "node:net"
import type { Duplex } from "node:stream"
import { asEvent } from "../../services/scheduling/Handoffs.ts"

const events = ["readable", "end", "close"]

/**
 * Passes the chunks of a socket to `take` before they enter the socket's buffer, which saves two
 * ticks for each chunk. Returns the function that stops intercepting. The `data` event would be
 * nearly as fast, but Effect's socket disables flowing mode by listening for `readable`.
 */
const intercept = (stream: Duplex, take: (chunk: Uint8Array) => void): () => void => {
  // Intercept only sockets. Other streams would stall, because they deliver their next chunk only
  // after the previous one has been read from the buffer.
  if (!(stream instanceof Socket)) return () => {}
  const { push } = stream
  stream.push = (chunk: unknown, encoding) => {
    if (!(chunk instanceof Uint8Array) || stream.readableLength > 0) return push.call(stream, chunk, encoding)
    take(chunk)
    return true
  }
  return () => void (stream.push = push)
}

/**
 * Calls `handle` for each chunk of `stream`, until `handle` returns an effect, and then runs that
 * effect. If the stream ends first, runs `ended`. While `isUrgent` returns true, the Raft node acts
 * on each chunk at once. Otherwise the node batches the chunk's requests with those of other
 * connections.
 */
export const forEachChunk = <A, E>(
  stream: Duplex,
  handle: (chunk: Uint8Array) => Effect.Effect<A, E> | undefined,
  ended: Effect.Effect<A, E>,
  isUrgent: () => boolean = () => false
): Effect.Effect<A, E> => {
  const attempt = (chunk: Uint8Array): Effect.Effect<A, E> | undefined => {
    try {
      return handle(chunk)
    } catch (defect) {
      return Effect.die(defect)
    }
  }
  const next = (): Effect.Effect<A, E> | undefined => {
    for (let chunk = stream.read(); chunk !== null; chunk = stream.read()) {
      const last = attempt(chunk)
      if (last !== undefined) return last
    }
    return stream.readableEnded || stream.destroyed ? ended : undefined
  }
  return Effect.callback((resume) => {
    const restore = intercept(stream, (chunk) => {
      if (isUrgent()) asEvent(() => endWith(attempt(chunk)))
      else endWith(attempt(chunk))
    })
    const stop = (): void => {
      restore()
      for (const event of events) stream.off(event, onEvent)
    }
    const endWith = (last: Effect.Effect<A, E> | undefined): void => {
      if (last === undefined) return
      stop()
      resume(last)
    }
    const onEvent = (): void => endWith(next())
    for (const event of events) stream.on(event, onEvent)
    onEvent()
    return Effect.sync(stop)
  })
}
