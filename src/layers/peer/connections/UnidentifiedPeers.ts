/**
 * Limits connections at `/raft` whose callers have not said yet who they are. Anybody can open
 * them, so they must cost next to nothing:
 *
 * - There are at most `unintroducedMax` of them. Beyond that the oldest is closed, because a real
 *   server introduces itself (sends `Hello`) as soon as it is connected.
 * - The server starts to serve only one of them in each turn of the event loop, however many arrive
 *   together, so that the server's work for its peers and clients goes on in between.
 * - Each has `introductionMsMax` to introduce itself, and may send only as many bytes as an
 *   introduction takes.
 *
 * This module also closes the connection of an identified caller that falls silent. A running
 * server sends something about every second, so that caller must be gone.
 */
import * as Effect from "effect/Effect"
import type { Socket } from "node:net"
import { LinkedSet } from "../../../support/LinkedMap.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import { introductionMsMax, silentMsMax, unintroducedMax } from "../PeerLimits.ts"
import * as PeerFrames from "./PeerFrames.ts"

/** The interval between checks of an unidentified caller. */
const lookMs = 250

/**
 * The most bytes that an unidentified caller may send. It is twice the longest introduction, which
 * leaves room for the overhead of HTTP and WebSockets.
 */
const bytesMax = 2 * PeerFrames.introductionBytesMax

/** Returns once no bytes have arrived for `silentMsMax`. */
const silence = (stream: Socket): Effect.Effect<void> =>
  Effect.suspend(() => {
    const { bytesRead } = stream
    return Effect.map(Effect.sleep(silentMsMax), () => stream.bytesRead > bytesRead)
  }).pipe(Effect.repeat({ while: (hasSpoken) => hasSpoken }), Effect.asVoid)

export class UnidentifiedPeers {
  /** The connections of unidentified callers, oldest first. */
  readonly #all = new LinkedSet<Socket>()
  readonly #turns = new WebSocketRoute.ConnectionTurns()

  get size(): number {
    return this.#all.size
  }

  #enter(stream: Socket): void {
    this.#all.add(stream)
    const oldest = this.#all.first
    if (oldest !== undefined && this.#all.size > unintroducedMax) this.#end(oldest)
  }

  #end(stream: Socket): void {
    this.#all.delete(stream)
    stream.destroy()
  }

  /**
   * Lifts the limits for unidentified callers from `stream`. Called when its `Hello` is accepted,
   * and when the connection ends.
   */
  done(stream: Socket): void {
    this.#all.delete(stream)
  }

  /**
   * Returns once the caller's `Hello` is accepted or its connection has ended. Fails with the
   * reason to close its connection.
   */
  #introduced(stream: Socket): Effect.Effect<void, string> {
    const look = (leftMs: number): Effect.Effect<void, string> =>
      Effect.flatMap(Effect.sleep(lookMs), () => {
        if (!this.#all.has(stream)) return Effect.void
        if (stream.bytesRead > bytesMax) return Effect.fail("it sent more than an introduction takes")
        return leftMs > lookMs
          ? look(leftMs - lookMs)
          : Effect.fail(`it did not introduce itself within ${introductionMsMax / 1000} s`)
      })
    return look(introductionMsMax)
  }

  /**
   * Runs `serve` for the connection on `stream`, under the limits above. If the connection is
   * closed because the caller sent too much or did not introduce itself in time, `logStranger` gets
   * the reason.
   */
  serving<A, E, R>(
    stream: Socket,
    logStranger: (problem: string) => Effect.Effect<void>,
    serve: Effect.Effect<A, E, R>
  ): Effect.Effect<A, E, R> {
    const watched = this.#introduced(stream).pipe(
      Effect.catch((problem) => Effect.andThen(logStranger(problem), Effect.sync(() => this.#end(stream)))),
      Effect.andThen(silence(stream)),
      Effect.andThen(Effect.sync(() => this.#end(stream))),
      Effect.andThen(Effect.never)
    )
    return Effect.sync(() => this.#enter(stream)).pipe(
      Effect.andThen(this.#turns.wait),
      // A caller whose connection was closed in the meantime is interrupted here.
      Effect.andThen(Effect.raceFirst(serve, watched)),
      Effect.ensuring(Effect.sync(() => this.done(stream)))
    )
  }
}
