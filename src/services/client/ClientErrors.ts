/**
 * Errors that a client adds to those of the servers (`RaftErrors.ts`). Each says what happened to
 * the command, and `message` says what to do.
 */
import * as Schema from "effect/Schema"
import { describeRefusals } from "../errors/CertificateProblems.ts"
import * as ErrorIdentity from "../errors/ErrorIdentity.ts"
import * as ErrorResponse from "../errors/ErrorResponse.ts"
import { obstacles } from "../errors/Obstacle.ts"
import type {
  ChangeRefused,
  DiskFull,
  OutcomeUnknown,
  Overloaded,
  SessionExpired,
  TooLarge
} from "../errors/RaftErrors.ts"

const explanation = {
  reason: Schema.String,
  /** The kind of the failure, if it is known. Later versions may add kinds. */
  obstacle: Schema.optionalKey(Schema.Literals(obstacles))
}

const attempts = Schema.Array(Schema.Struct({ url: Schema.String, ...explanation }))

/**
 * The last failure at each server that was asked.
 *
 * @category models
 * @since 0.1.0
 */
export type Attempts = typeof attempts.Type

const inWords = (all: Attempts): string => all.map(({ reason, url }) => `; ${url}: ${reason}`).join("")

/**
 * The client found no leader before the deadline. The request had no effect.
 *
 * **Details**
 *
 * Check that a majority of the voters is running. `attempts` has the last failure at each server
 * that the client asked.
 *
 * @category errors
 * @since 0.1.0
 */
export class NoLeader extends Schema.TaggedError<NoLeader>()("NoLeader", {
  deadlineMs: Schema.Int,
  attempts,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    // If a proxy is the obstacle, the servers may well be running, so don't advise checking them.
    const isAtProxy = this.attempts.some(({ obstacle }) => obstacle === "Proxy")
    const advice = isAtProxy
      ? ""
      : "; check that a majority of the servers is running, or all if the cluster is new; titan status shows the cause"
    return `not applied: no server that leads was found within ${this.deadlineMs} ms${inWords(this.attempts)}${advice}`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this)
  }
}

/**
 * No server answered before the deadline, and none can have applied the request. Try again, or
 * allow more time.
 *
 * @category errors
 * @since 0.1.0
 */
export class DeadlineExceeded extends Schema.TaggedError<DeadlineExceeded>()("DeadlineExceeded", {
  deadlineMs: Schema.Int,
  attempts,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: no server could answer within ${this.deadlineMs} ms${inWords(this.attempts)}`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this)
  }
}

/**
 * No server accepts this client or permits the request, or the client trusts none of them. The
 * request had no effect.
 *
 * **Details**
 *
 * Check the client's token, the CA that it trusts, and the servers' certificates. `attempts` has
 * the answer of each server, or of a proxy in front of that server. If the error has a `part`, the
 * token is valid but has no right to that part of the data. The client's requests for other data
 * are then not affected. If an attempt has the obstacle `OldRelease`, that server is too old
 * for this client, and must be upgraded.
 *
 * @category errors
 * @since 0.1.0
 */
export class Unauthorized extends Schema.TaggedError<Unauthorized>()("Unauthorized", {
  attempts,
  /**
   * Names the data that the request needs, if the token is valid but has rights only to other data.
   */
  part: Schema.optionalKey(Schema.String),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    if (this.part !== undefined) return `not applied: ${this.attempts.at(-1)?.reason ?? `no right to ${this.part}`}`
    return `not applied: ${describeRefusals(this.attempts)}${inWords(this.attempts)}`
  }
}

/**
 * A server's answer that it does not lead, with the name and base URL of the leader if it knows
 * them.
 *
 * **When to use**
 *
 * Use in a `Connection` of your own whose server does not lead. The client then asks the server at
 * `url`, and never reports this error to its caller.
 *
 * @category errors
 * @since 0.1.0
 */
export class Redirected extends Schema.TaggedError<Redirected>()("NotLeader", {
  leader: Schema.optionalKey(Schema.String),
  url: Schema.optionalKey(Schema.String),
  outcome: Schema.tag("not-applied")
}) {}

/**
 * There is no connection to the server, so nothing was sent.
 *
 * **When to use**
 *
 * Use in a `Connect` of your own that cannot connect. The client then asks another server, and
 * never reports this error to its caller.
 *
 * @category errors
 * @since 0.1.0
 */
export class Unreachable extends Schema.TaggedError<Unreachable>()("Unreachable", {
  ...explanation,
  /**
   * The server answers but refuses this client (401 or 403), its certificate cannot be trusted,
   * or its release is too old.
   */
  isUnauthorized: Schema.optionalKey(Schema.Boolean)
}) {}

/**
 * The connection broke after the request was sent and before an answer arrived.
 *
 * **When to use**
 *
 * Use in a `Connection` of your own. The client repeats the request if that is safe; any other
 * command fails with `OutcomeUnknown`.
 *
 * @category errors
 * @since 0.1.0
 */
export class Lost extends Schema.TaggedError<Lost>()("Lost", explanation) {}

ErrorIdentity.share({ DeadlineExceeded, Lost, NoLeader, Redirected, Unauthorized, Unreachable })

/**
 * The errors of a request that no server answered before the deadline. The request had no effect.
 *
 * @category errors
 * @since 0.1.0
 */
export type Unanswered = NoLeader | DeadlineExceeded | Overloaded | DiskFull | Unauthorized

/**
 * The errors with which a command can fail.
 *
 * **Details**
 *
 * `outcome` is "not-applied" or "unknown". Only `OutcomeUnknown` and `SessionExpired` can be
 * "unknown".
 *
 * **Example** (Choosing the next step)
 *
 * ```ts
 * import { RaftClient } from "titan-raft"
 *
 * const advice = ({ outcome }: RaftClient.ProposeError) =>
 *   outcome === "unknown" ? "repeat it only if it can't apply twice" : "nothing happened"
 *
 * advice(new RaftClient.NoLeader({ deadlineMs: 5000, attempts: [] })) // => "nothing happened"
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export type ProposeError = Unanswered | TooLarge | OutcomeUnknown | SessionExpired

/**
 * The errors with which a read can fail. A read changes nothing and can always be repeated.
 * After `TooLarge`, ask for less at a time.
 *
 * @category errors
 * @since 0.1.0
 */
export type ReadError = Unanswered | TooLarge

/**
 * The errors with which a membership change or a leadership transfer can fail.
 *
 * @category errors
 * @since 0.1.0
 */
export type ChangeError = Unanswered | ChangeRefused | OutcomeUnknown
