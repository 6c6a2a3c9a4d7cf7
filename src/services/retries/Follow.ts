/** The resumable subscription behind the watches of keys, rows and state machines. */
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { SubscriptionFailed } from "../errors/RaftErrors.ts"
import * as Backoff from "../time/Backoff.ts"

/**
 * The part of a subscription that is specific to what is watched. A cursor remembers how far the
 * subscription has got, so that the next connection continues there.
 */
export interface Cursor<A, E, E2> {
  /** Subscribes at the position that has been reached. */
  readonly connect: () => Stream.Stream<Uint8Array, E>
  /** Turns the messages of one connection into items. */
  readonly read: (messages: Stream.Stream<Uint8Array, E | SubscriptionFailed>) => Stream.Stream<A, E2>
  /**
   * Returns false to give up after an interruption. By default, the subscription always resumes.
   */
  readonly canResume?: () => boolean
}

const serverEnded = new SubscriptionFailed({ reason: "Interrupted", message: "the server ended the watch" })

export const isInterruption = (error: unknown): boolean => error instanceof SubscriptionFailed && error.canRetry

/** Connects again whenever a connection ends or is interrupted. Other errors end the stream. */
export const follow = <A, E, E2>({ canResume = () => true, connect, read }: Cursor<A, E, E2>): Stream.Stream<A, E2> =>
  Stream.retry(
    read(Stream.concat(Stream.suspend(connect), Stream.fail(serverEnded))),
    ($) => $(Backoff.reconnecting).pipe(Schedule.while(({ input }) => isInterruption(input) && canResume()))
  )
