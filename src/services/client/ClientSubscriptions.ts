/**
 * Opens subscriptions at any server. Until the first message, the client tries one server after the
 * other. After the first message, a failure ends the stream, because only the caller knows the
 * position from which another server must continue.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Pull from "effect/Pull"
import * as Result from "effect/Result"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { describeRefusals } from "../errors/CertificateProblems.ts"
import type { Explanation } from "../errors/Obstacle.ts"
import { SubscriptionFailed } from "../errors/RaftErrors.ts"
import { phrases } from "../errors/ReleasedTexts.ts"
import { type Connect, type Limits, nowMs, opened, pauseMs } from "./ClientCall.ts"
import type { Lost, Unreachable } from "./ClientErrors.ts"
import { beyondRights, describeFailure, type Failure, Failures, isAccessRefused, type Route } from "./ClientRoute.ts"
import type { Connection } from "./Connection.ts"

/**
 * Options of a subscription.
 *
 * @category options
 * @since 0.2.0
 */
export interface SubscribeOptions {
  /**
   * Asks the leader first. The leader learns of changes some milliseconds before the other servers,
   * but it is also the busiest one.
   */
  readonly atLeader?: boolean | undefined
}

interface Parts {
  readonly connect: Connect
  readonly limits: Limits
  /** Returns the route of a new subscription. */
  readonly route: (options: SubscribeOptions) => Route
  /** Called when a server has sent a message. */
  readonly onAnswer: (connection: Connection) => Effect.Effect<void>
}

type SubscribeFailure = Extract<Failure, { readonly _tag: "SubscriptionFailed" | "Forbidden" }> | Lost

/**
 * A subscription that has begun: the server's first messages, and the stream of the later ones.
 * Both are empty if the stream ended without a message.
 */
interface Begun {
  readonly first: ReadonlyArray<Uint8Array>
  readonly rest: Stream.Stream<Uint8Array, SubscribeFailure>
}

const unsupported = new SubscriptionFailed({
  reason: "Unsupported",
  message: "this connection has no subscriptions"
})

/**
 * Subscribes at one server and waits for its first messages. That wait has no time limit, because
 * the server may have nothing to send for days.
 */
const begin = Effect.fnUntraced(function*(
  { connect, limits, onAnswer }: Parts,
  url: string,
  request: Uint8Array
): Effect.fn.Return<Begun, SubscribeFailure | Unreachable, Scope.Scope> {
  const connection = yield* opened(connect, url, limits.attemptMs)
  const messages = connection.subscribe?.(request)
  if (messages === undefined) return yield* unsupported
  const scope = yield* Scope.fork(yield* Effect.scope)
  const pull = yield* Scope.provide(Stream.toPull(messages), scope)
  const first = yield* Pull.catchDone(pull, () => Effect.succeed([])).pipe(
    Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
  )
  if (first.length === 0) return { first, rest: Stream.empty }
  yield* onAnswer(connection)
  return { first, rest: Stream.fromPull(Effect.succeed(pull)) }
})

/**
 * Failures that don't go away by themselves. If every reachable server fails for the same one of
 * these reasons, the caller gets that reason. A retry could then succeed only at a server that is
 * unreachable at the moment.
 */
const lasting: ReadonlyArray<{
  readonly reason: SubscriptionFailed["reason"]
  readonly text: (failures: ReadonlyArray<Explanation>) => string
  readonly is: (failure: Failure) => boolean
}> = [
  {
    reason: "Unauthorized",
    text: describeRefusals,
    is: isAccessRefused
  },
  {
    reason: "Unsupported",
    text: () => "no server offers this subscription",
    is: (failure) => failure._tag === "SubscriptionFailed" && failure.reason === "Unsupported"
  },
  {
    reason: "TooMany",
    text: () => "the servers have too many subscriptions; end some, or add servers",
    is: (failure) => failure._tag === "SubscriptionFailed" && failure.reason === "TooMany"
  }
]

const toError = (failures: Failures, deadlineMs: number): SubscriptionFailed => {
  const { all, attempts } = failures
  const found = lasting.find(({ is }) =>
    all.some(is) && all.every((failure) => is(failure) || failure._tag === "Unreachable")
  )
  const { reason, text } = found
    ?? { reason: "Unavailable", text: () => `no server could serve the subscription within ${deadlineMs} ms` }
  const message = [
    text(attempts),
    ...attempts.map((attempt) => `${attempt.url}: ${attempt.reason}`)
  ].join("; ")
  return new SubscriptionFailed({ reason, message })
}

/** Returns whether no server can serve the subscription, even if the client keeps trying. */
const areLasting = ({ all }: Failures): boolean => lasting.some(({ is }) => all.length > 0 && all.every(is))

/**
 * Returns true if the request would fail on every server, for example because the state machine
 * refuses it, or because a message is too large to send.
 */
const isRefused = (failure: Failure): failure is SubscriptionFailed =>
  failure._tag === "SubscriptionFailed" && failure.reason === "Refused"

/** Asks the servers in rounds until one of them sends a message. */
const beginAnywhere = Effect.fnUntraced(function*(
  parts: Parts,
  request: Uint8Array,
  options: SubscribeOptions
): Effect.fn.Return<Begun, SubscriptionFailed, Scope.Scope> {
  const { deadlineMs, attemptMs } = parts.limits
  const clock = yield* Clock.Clock
  const route = parts.route(options)
  const failures = new Failures()
  let untilMs = nowMs(clock) + deadlineMs
  for (let round = 0;; round++) {
    const tried = new Set<string>()
    for (let url = route.next(tried); url !== undefined; url = route.next(tried)) {
      tried.add(url)
      const startedMs = nowMs(clock)
      const begun = yield* Effect.result(begin(parts, url, request))
      if (Result.isSuccess(begun)) return begun.success
      if (isRefused(begun.failure)) return yield* begun.failure
      const part = beyondRights(url, begun.failure)?.part
      if (part !== undefined) {
        return yield* new SubscriptionFailed({ reason: "Unauthorized", message: describeFailure(begun.failure), part })
      }
      // This server kept the subscription open for some time, although it had no message to send.
      // So it was working, and the failures before that no longer matter.
      if (nowMs(clock) - startedMs > 2 * attemptMs) {
        failures.clear()
        round = 0
        untilMs = nowMs(clock) + deadlineMs
      }
      failures.add(url, begun.failure)
      if (nowMs(clock) >= untilMs) return yield* toError(failures, deadlineMs)
    }
    const ms = yield* pauseMs(round, parts.limits)
    if (areLasting(failures) || nowMs(clock) + ms >= untilMs) return yield* toError(failures, deadlineMs)
    yield* Effect.sleep(ms)
  }
})

/** Returns the error for a subscription that breaks after it has delivered messages. */
const interrupted = (failure: SubscribeFailure): SubscriptionFailed => {
  if (failure._tag === "SubscriptionFailed") return failure
  const problem = `the connection has ended (${describeFailure(failure)})`
  const message = `${problem}${phrases.subscribe}again, from the last position that you received`
  return new SubscriptionFailed({ reason: "Interrupted", message, problem })
}

/** See `RaftClient.subscribe`. */
export const make =
  (parts: Parts) =>
  (request: Uint8Array, options: SubscribeOptions = {}): Stream.Stream<Uint8Array, SubscriptionFailed> =>
    Stream.unwrap(
      Effect.map(
        beginAnywhere(parts, request, options),
        ({ first, rest }) => Stream.concat(Stream.fromArray(first), Stream.mapError(rest, interrupted))
      )
    )
