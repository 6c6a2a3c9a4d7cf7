/**
 * Finds the revision to report as the progress of a client's stream of watches. Each watch of the
 * stream has delivered all events up to that revision, and none has delivered a later event. A
 * client resumes from that revision after a reconnect. Kubernetes also uses it to tell when its
 * cache is fresh enough for a consistent read.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { groupedRequest } from "../../../layers/kv/full-path/Messages.ts"
import * as WatchFrames from "../../../layers/kv/full-path/WatchFrames.ts"
import type { Forbidden, SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import type { Call } from "../Call.ts"
import { codes, EtcdError } from "../Errors.ts"

/** The progress of one watch: it has delivered all events up to and including `reached`. */
export interface Reached {
  readonly reached: number
}

/** Returns the error for clients that must connect to another server. */
export const unavailable = ({ message }: Pick<SubscriptionFailed, "message">): EtcdError =>
  new EtcdError({ code: codes.unavailable, message: `etcdserver: ${message}` })

/** The pause before watches that are still behind are asked again, in milliseconds. */
const retryMs = 100

/** The number of attempts that are made without a pause, before `retryMs` applies. */
const promptAttempts = 20

export class WatchProgress {
  readonly #node: Call["node"]
  readonly #group: string
  readonly #watches: () => Iterable<Reached>
  /** The watches that have not reached the requested revision yet. */
  #behind = new Set<Reached>()
  #target = 0
  readonly #isReached = Latch.makeUnsafe()
  /** The highest revision of an event that any of the watches has delivered. */
  #latest = 0

  /**
   * `group` is an id that the stream's watches share. With it, one request asks the store for the
   * progress of all of them.
   */
  constructor(node: Call["node"], group: string, watches: () => Iterable<Reached>) {
    this.#node = node
    this.#group = group
    this.#watches = watches
  }

  /** True while `find` is waiting for the watches to report their progress. */
  isAsked = false

  /** Called when a watch has delivered an event. */
  onEvent(revision: number): void {
    this.#latest = Math.max(this.#latest, revision)
  }

  /** Called when a watch has reached another revision, or has ended. */
  onReached(watch: Reached, hasEnded = false): void {
    if (!hasEnded && watch.reached < this.#target) return
    if (this.#behind.delete(watch) && this.#behind.size === 0) this.#isReached.openUnsafe()
  }

  /** Asks all watches for their progress, and returns the revision that they should reach. */
  #ask(): Effect.Effect<number, SubscriptionFailed | Forbidden> {
    const asked = this.#node.subscribe(groupedRequest.encode({ group: this.#group }))
    return Effect.map(Stream.runHead(asked), (message) => {
      const [event] = Option.isSome(message) ? WatchFrames.decode(message.value) : []
      return event?.revision ?? 0
    })
  }

  #untilReached(): Effect.Effect<void, SubscriptionFailed | Forbidden> {
    if (this.#behind.size === 0) return Effect.void
    const again = Effect.andThen(this.#ask(), Effect.suspend(() => this.#untilReached()))
    return Effect.flatMap(
      Effect.timeoutOption(this.#isReached.await, retryMs),
      (reached) => Option.isSome(reached) ? Effect.void : again
    )
  }

  /** Waits until all watches have reached the revision that the store has now. */
  #attempt(): Effect.Effect<number, SubscriptionFailed | Forbidden> {
    return Effect.flatMap(this.#ask(), (target) => {
      this.#target = target
      this.#behind = new Set([...this.#watches()].filter(({ reached }) => reached < target))
      this.#isReached.closeUnsafe()
      return Effect.as(this.#untilReached(), target)
    })
  }

  /**
   * Checks all watches again after an attempt. In the meantime a new watch may have begun, or one
   * may have delivered events of a revision that the others have not reached.
   */
  #isReachedByAll(revision: number): boolean {
    return [...this.#watches()].every(({ reached }) => reached >= revision)
  }

  #search(attempts: number): Effect.Effect<number, SubscriptionFailed | Forbidden> {
    return Effect.flatMap(this.#attempt(), (target) => {
      const revision = Math.max(target, this.#latest)
      if (this.#isReachedByAll(revision)) return Effect.succeed(revision)
      const again = Effect.suspend(() => this.#search(attempts + 1))
      return attempts < promptAttempts ? again : Effect.delay(again, retryMs)
    })
  }

  /**
   * Finds the revision to report as progress. The caller must send it before any other fiber can
   * send an event.
   */
  readonly find: Effect.Effect<number, EtcdError> = Effect.suspend(() => {
    this.isAsked = true
    return this.#search(1)
  }).pipe(
    Effect.mapError(unavailable),
    Effect.ensuring(Effect.sync(() => void (this.isAsked = false)))
  )
}
