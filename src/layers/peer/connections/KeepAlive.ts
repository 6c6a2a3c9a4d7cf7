/**
 * Detects a peer that hangs. The server that opened the connection pings the peer after a silence,
 * and closes the connection if no answer arrives in time. `RpcConnection.ts` and
 * `SocketConnection.ts` both use this module. Silence is measured from the moment when the peer has
 * answered `Hello`, so the time it takes to connect does not count.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { ConnectOptions } from "./PeerConnection.ts"

interface Asked {
  readonly atMs: number
  readonly heard: Deferred.Deferred<void, unknown>
}

type Limits = Pick<ConnectOptions, "answerIntervalMs" | "graceMs" | "pingIntervalMs" | "pingTimeoutMs">

/**
 * Tracks the unanswered pings and batches of one connection, and computes when to ping the peer or
 * give up on it.
 */
export class KeepAlive {
  readonly #limits: Limits
  readonly #asked: Array<Asked> = []
  #ended: Exit.Exit<never, unknown> | undefined
  #heardMs: number

  constructor(limits: Limits, nowMs: number) {
    this.#limits = limits
    this.#heardMs = nowMs
  }

  get isAwaited(): boolean {
    return this.#asked.length > 0
  }

  /** The time at which the oldest unanswered ping or batch was sent. */
  get askedMs(): number | undefined {
    return this.#asked[0]?.atMs
  }

  /**
   * The time of the next ping or, while an answer is outstanding, the time to give up on the peer.
   * While batches of messages are being sent, their acknowledgements arrive before a ping is due.
   */
  get dueMs(): number {
    const { answerIntervalMs, graceMs, pingIntervalMs, pingTimeoutMs } = this.#limits
    const oldest = this.#asked[0]
    return oldest === undefined
      ? this.#heardMs + silenceFactor * Math.max(answerIntervalMs, pingIntervalMs)
      : oldest.atMs + pingTimeoutMs + (graceMs?.() ?? 0)
  }

  ask(nowMs: number): Deferred.Deferred<void, unknown> {
    const heard = Deferred.makeUnsafe<void, unknown>()
    if (this.#ended === undefined) this.#asked.push({ atMs: nowMs, heard })
    else Deferred.doneUnsafe(heard, this.#ended)
    return heard
  }

  /** Marks the oldest pending ping or batch as answered. Returns false if there was none. */
  heard(nowMs: number): boolean {
    this.#heardMs = nowMs
    const oldest = this.#asked.shift()
    if (oldest !== undefined) Deferred.doneUnsafe(oldest.heard, Exit.void)
    return oldest !== undefined
  }

  end(exit: Exit.Exit<never, unknown>): void {
    this.#ended ??= exit
    for (const { heard } of this.#asked.splice(0)) Deferred.doneUnsafe(heard, exit)
  }
}

const silenceFactor = 1.1

/**
 * If a timer fires this many milliseconds late, this process was blocked. `watch` then waits a
 * moment before it judges the peer, because answers may have arrived that are not read yet.
 */
const heldUpMs = 20

/** Pings the peer whenever it is silent. Fails if the peer does not answer in time. */
export const watch = (hearing: KeepAlive, now: () => number, ask: () => Effect.Effect<unknown, unknown>) =>
  Effect.gen(function*() {
    for (;;) {
      const dueMs = hearing.dueMs
      const leftMs = dueMs - now()
      if (leftMs > 0) yield* Effect.sleep(Math.ceil(leftMs))
      if (now() - dueMs > heldUpMs) yield* Effect.sleep(1)
      if (now() < hearing.dueMs) continue
      if (hearing.isAwaited) return yield* new Cause.TimeoutError("ping timeout")
      yield* Effect.forkScoped(Effect.ignore(ask()), { startImmediately: true })
    }
  })
