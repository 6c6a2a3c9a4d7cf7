/** The client side of a raw connection. The test decides what it sends. */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Net from "node:net"
import type { Duplex } from "node:stream"

class NotYet extends Data.TaggedError("NotYet")<{ readonly what: string }> {}

/**
 * Long enough for slow machines, but shorter than the timeout of a test, so that the error names
 * the missing condition.
 */
const patienceMs = 12_000

/** Waits until `isSo` returns true. */
export const until = (what: string, isSo: () => boolean): Effect.Effect<void, NotYet> =>
  Effect.suspend(() => {
    const endMs = performance.now() + patienceMs
    return Effect.suspend(() => isSo() ? Effect.void : Effect.fail(new NotYet({ what }))).pipe(
      Effect.retry({ schedule: Schedule.spaced(5), while: () => performance.now() < endMs })
    )
  })

export interface End {
  readonly stream: Duplex
  readonly say: (text: string) => void
  /** Returns all text received so far. */
  readonly heard: () => string
  readonly isClosed: () => boolean
  /** Waits until the other side closes the connection, and returns all received text. */
  readonly closed: Effect.Effect<string, NotYet>
}

export const endOf = (stream: Duplex): Effect.Effect<End, NotYet> =>
  Effect.sync(() => {
    let text = ""
    let isClosed = false
    stream.on("data", (data) => void (text += String(data))).on("error", () => {})
    stream.on("close", () => void (isClosed = true))
    return {
      stream,
      say: (said) => void stream.write(said),
      heard: () => text,
      isClosed: () => isClosed,
      closed: Effect.map(until("the connection is closed", () => isClosed), () => text)
    }
  })

/** Connects to `url`. The connection is destroyed when the scope closes. */
export const connect = (url: string) =>
  Effect.acquireRelease(
    Effect.callback<Net.Socket, Error>((resume) => {
      const socket = Net.connect(Number(new URL(url).port), "127.0.0.1")
      socket.once("error", (error) => resume(Effect.fail(error)))
      socket.once("connect", () => resume(Effect.succeed(socket)))
    }),
    (socket) => Effect.sync(() => void socket.destroy())
  ).pipe(Effect.flatMap(endOf))

export const get = (path: string): string => `GET ${path} HTTP/1.1\r\nhost: x\r\n\r\n`

export const upgrade = (path: string, protocol: string): string =>
  `GET ${path} HTTP/1.1\r\nhost: x\r\nconnection: Upgrade\r\nupgrade: ${protocol}\r\n\r\n`
