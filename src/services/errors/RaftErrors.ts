/**
 * Errors of a server. Each says what happened to the command: `outcome` is "not-applied" or
 * "unknown" (rule R4 in `docs/PROOF.md`), and `message` says what to do.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as EntryLimit from "../../domain/EntryLimit.ts"
import * as ErrorIdentity from "./ErrorIdentity.ts"
import * as ErrorResponse from "./ErrorResponse.ts"
import { safeRepeat, unconfirmedAdvice, withoutOutcome } from "./OutcomePrefix.ts"
import * as Refusal from "./Refusal.ts"

/**
 * This server does not lead. The request had no effect: send it to `leader`, or try again soon if
 * no leader is known.
 *
 * @category errors
 * @since 0.1.0
 */
export class NotLeader extends Schema.TaggedError<NotLeader>()("NotLeader", {
  leader: Schema.optionalKey(Schema.String),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return this.leader === undefined
      ? "not applied: this server does not lead, and knows no leader; try again, or ask another server"
      : `not applied: this server does not lead; ask ${this.leader}`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.redirect(this.leader)
  }
}

/**
 * Too much work is waiting on the server. The request had no effect: try again later.
 *
 * **Details**
 *
 * `Options` limits the requests and bytes that wait at a node, `Settings.uncommittedBytesMax` the
 * uncommitted bytes of a leader, and the options of a `RaftClient` the requests that wait there. A
 * leader also refuses to open a session while `Settings.sessionsMax` others are active. A token
 * whose rights cover only some data gets only a share of these limits.
 *
 * @category errors
 * @since 0.1.0
 */
export class Overloaded extends Schema.TaggedError<Overloaded>()("Overloaded", {
  /** A text for people. It is present if the refusals may last until an operator acts. */
  detail: Schema.optionalKey(Schema.String),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    if (this.detail !== undefined) return `not applied: ${this.detail}`
    return "not applied: too many requests are waiting, or too many clients have sessions; try again later"
  }

  [ErrorResponse.symbol]() {
    return Refusal.respond(this)
  }
}

/**
 * The leader has no room for the command. The command had no effect.
 *
 * **Details**
 *
 * Usually the leader's disk is full. Try again soon, because another server may lead by then, or
 * the disk may have room again.
 *
 * If `isStoreFull` is true, the command would exceed the size limit of the replicated state, or the
 * servers' memory. Clients don't retry such a command. Commands that free space still work. If only
 * a part of the store is full, `quota` names it, such as `shop/` or `queue:emails`.
 *
 * **Example** (Telling the two apart)
 *
 * ```ts
 * import type { RaftClient } from "titan-raft"
 *
 * const advice = (error: RaftClient.ProposeError): string =>
 *   error._tag === "DiskFull" && error.isStoreFull === true ? "delete something first" : error.message
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export class DiskFull extends Schema.TaggedError<DiskFull>()("DiskFull", {
  isStoreFull: Schema.optionalKey(Schema.Boolean),
  quota: Schema.optionalKey(Schema.String),
  /** A text for people that says which memory is full and what uses it up. */
  detail: Schema.optionalKey(Schema.String),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    if (this.quota === Refusal.leasesQuota) {
      return "not applied: this token has as many leases as a limited token may have; revoke some, or let keys share a lease"
    }
    if (this.quota !== undefined) {
      return `not applied: the command needs more room than the quota of ${this.quota} leaves; delete keys or jobs there first, or raise its --quota on every server`
    }
    if (this.detail !== undefined) return `not applied: ${this.detail}`
    return this.isStoreFull === true
      ? `not applied: ${Refusal.storeFullText}`
      : "not applied: the disk of the server that leads is full, and it takes no more data; delete data, or free space there"
  }

  [ErrorResponse.symbol]() {
    return Refusal.respond(this)
  }
}

/**
 * The command is larger than an entry may be. It had no effect: split it, or raise
 * `Options.commandBytesMax` on every server.
 *
 * **Details**
 *
 * If `isAnswer` is true, the answer to a query was too large to be sent to a client. Ask for less
 * at a time.
 *
 * @category errors
 * @since 0.1.0
 */
export class TooLarge extends Schema.TaggedError<TooLarge>()("TooLarge", {
  sizeBytes: Schema.Int,
  limitBytes: Schema.Int,
  isAnswer: Schema.optionalKey(Schema.Boolean),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    if (this.isAnswer === true) {
      return `not applied: the answer to this query has ${this.sizeBytes} bytes, and a server sends at most ${this.limitBytes}; ask for less at a time, such as one page of a list`
    }
    const advice = this.limitBytes === EntryLimit.commandBytesMax
      ? "servers can't replicate a larger entry, so split the command"
      : "for the store, that is a little more than --value-bytes-max (valueBytesMax) of the servers, and for SQL it is --statement-bytes-max"
    return `not applied: the whole command has ${this.sizeBytes} bytes, and ${this.limitBytes} are allowed; ${advice}`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this, "message", "limitBytes")
  }
}

/**
 * The message of `OutcomeUnknown` over HTTP. It has no details, because a program's own routes send
 * it to their clients too.
 */
const unconfirmed = `the request was not confirmed in time${unconfirmedAdvice}`

/**
 * The server accepted the command, but its outcome is unknown: it may have been applied, may still
 * be applied, or may never be.
 *
 * **Details**
 *
 * A server may refuse a command in a session although an earlier attempt may have been applied. It
 * then fails with this error, and `cause` is the refusal, such as `Overloaded`.
 *
 * **When to use**
 *
 * Catch this error where a command must not be applied twice. The command can still be applied
 * after a read that doesn't show it. So repeat it only if it has an idempotency key, a condition or
 * a unique id. By default, a `RaftClient` uses a session: it sends the command again by itself, and
 * the command is applied once. Such a client fails with this error only at the deadline.
 *
 * **Example** (Checking whether a command was applied)
 *
 * ```ts
 * import { Effect, Schema } from "effect"
 * import { RaftClient, StateMachine } from "titan-raft"
 *
 * const Paid = StateMachine.protocol({
 *   command: Schema.String,
 *   result: Schema.Boolean,
 *   query: Schema.String,
 *   answer: Schema.Boolean
 * })
 *
 * const pay = Effect.fnUntraced(function*(invoice: string) {
 *   const paid = Paid.on(yield* RaftClient.RaftClient)
 *   return yield* Effect.catchTag(paid.propose(invoice), "OutcomeUnknown", (error) =>
 *     // An unpaid invoice may still be paid a moment later.
 *     Effect.flatMap(paid.read(invoice), (isPaid) => isPaid ? Effect.succeed(true) : Effect.fail(error)))
 * })
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export class OutcomeUnknown extends Schema.TaggedError<OutcomeUnknown>()("OutcomeUnknown", {
  outcome: Schema.tag("unknown")
}) {
  override get message(): string {
    const { cause } = this
    return cause instanceof Error
      ? `unknown: an earlier attempt may have been applied, or may still be; this one was refused (${
        withoutOutcome(cause.message)
      }); send it again with the same number`
      : `unknown: it was not confirmed in time that the command was applied; it may still take effect, even after a read that doesn't show it, so ${safeRepeat}`
  }

  [ErrorResponse.symbol]() {
    const { _tag, cause, message, outcome } = this
    return Refusal.isRefusal(cause)
      ? Refusal.respond(cause, outcome, message)
      : ErrorResponse.respond({ _tag, message: unconfirmed, outcome })
  }
}

/**
 * No majority confirmed in time that this server still leads, so its answer could have been stale.
 *
 * **Details**
 *
 * The request changed nothing. Try again, or ask another server. This happens while a leader is cut
 * off or being replaced.
 *
 * @category errors
 * @since 0.1.0
 */
export class ReadUnconfirmed extends Schema.TaggedError<ReadUnconfirmed>()("ReadUnconfirmed", {
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return "not answered: no majority confirmed in time that this server leads; try again, or ask another server"
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this)
  }
}

/**
 * The roles that a token can have. Each role includes those before it.
 *
 * @category constants
 * @since 0.1.0
 */
export const roles = ["read", "write", "admin"] as const

/**
 * The role of a token.
 *
 * @category models
 * @since 0.1.0
 */
export type Role = (typeof roles)[number]

/**
 * The client's token does not have the role that the request needs. The request had no effect: use
 * another token.
 *
 * @category errors
 * @since 0.1.0
 */
export class Forbidden extends Schema.TaggedError<Forbidden>()("Forbidden", {
  needed: Schema.Literals(roles),
  /** Names the data that the request needs, if the token has rights only to other data. */
  part: Schema.optionalKey(Schema.String),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: ${Refusal.missingRoleText(this)}`
  }
}

/**
 * The server was stopping, or had stopped, before it took the request. The request had no effect:
 * ask another server.
 *
 * @category errors
 * @since 0.1.0
 */
export class Stopped extends Schema.TaggedError<Stopped>()("Stopped", {
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return "not applied: this server is stopping; ask another one"
  }

  [ErrorResponse.symbol]() {
    return Refusal.respond(this)
  }
}

/**
 * This server did not apply the requested index in time, or its state has diverged. It gave no
 * answer: try again later, or ask another server.
 *
 * @category errors
 * @since 0.1.0
 */
export class Behind extends Schema.TaggedError<Behind>()("Behind", {
  minIndex: Schema.Int,
  /** True if this server's state differs from the majority's. */
  hasDiverged: Schema.optionalKey(Schema.Boolean),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    if (this.hasDiverged) {
      return "not answered: this server's state differs from the majority; ask another server"
    }
    return `not answered: this server has not applied index ${this.minIndex} in time; try again, or ask another server`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this, "minIndex")
  }
}

/**
 * The session is not in the replicated state, or no longer is, or its client has already confirmed
 * the answer to this command.
 *
 * **Details**
 *
 * The command was not executed this time. An earlier attempt may have been executed, and no server
 * can tell any more. `outcome` is "not-applied" only if this was the first attempt.
 *
 * A `RaftClient` opens another session by itself. It fails with this error only if an earlier
 * attempt may have been applied. Then repeat the command only if it has an idempotency key, a
 * condition or a unique id.
 *
 * @category errors
 * @since 0.1.0
 */
export class SessionExpired extends Schema.TaggedError<SessionExpired>()("SessionExpired", {
  outcome: Schema.Literals(["not-applied", "unknown"]).pipe(
    Schema.withConstructorDefault(Effect.succeed("unknown" as const))
  )
}) {
  override get message(): string {
    return this.outcome === "not-applied"
      ? "not applied: the session has expired; open another one"
      : `unknown: the session has expired or no longer holds the answer (its client had confirmed it, or was too many commands ahead), so an earlier attempt may have been applied; in a new session, ${safeRepeat}`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this, "message")
  }
}

/**
 * The answer did not fit into one message with the other answers of its batch. A query can simply
 * be repeated. A command may have been applied.
 *
 * **Details**
 *
 * Only `readAll` of a node and the connections between clients and servers use this error. A
 * `RaftClient` never fails with it.
 *
 * @category errors
 * @since 0.1.0
 */
export class Cut extends Schema.TaggedError<Cut>()("Cut", {
  /** The size of an answer that fits into no message, so that asking again is useless. */
  oversizedBytes: Schema.optionalKey(Schema.Int)
}) {
  override get message(): string {
    if (this.oversizedBytes !== undefined) return `an answer of ${this.oversizedBytes} bytes fits into no message`
    return "the answer did not fit into a message with others; ask again"
  }
}

/**
 * The server refused to change the configuration or to transfer leadership; `message` says why.
 *
 * **Details**
 *
 * The request changed nothing. "NotReady", "Pending" and "NotCaughtUp" are temporary: try again.
 *
 * - `NotReady`: the leader was elected only just now, or a server other than the requested one has
 *   become the leader.
 * - `Pending`: another change is in progress.
 * - `NotCaughtUp`: the server that is to vote or to lead does not have enough of the log yet.
 * - `QuorumLost`: too few voters respond. Start or replace the silent ones first.
 * - `Invalid`: the change itself is wrong. Trying again does not help.
 *
 * @category errors
 * @since 0.1.0
 */
export class ChangeRefused extends Schema.TaggedError<ChangeRefused>()("ChangeRefused", {
  reason: Schema.Literals(["NotReady", "Pending", "NotCaughtUp", "QuorumLost", "Invalid"]),
  message: Schema.String,
  outcome: Schema.tag("not-applied")
}) {
  [ErrorResponse.symbol]() {
    const { _tag, message, outcome, reason } = this
    return ErrorResponse.respond({ _tag, reason, message, outcome }, isPassing(reason) ? ErrorResponse.retryAfter : {})
  }
}

/**
 * Returns whether a refusal is temporary, so that the change may be accepted a moment later.
 *
 * **Example** (Retrying while the refusal is temporary)
 *
 * ```ts
 * import { Effect, Schedule } from "effect"
 * import { RaftNode } from "titan-raft"
 *
 * const removed = (id: string) =>
 *   Effect.flatMap(RaftNode.RaftNode, (node) => node.reconfigure([{ _tag: "Remove", id }])).pipe(
 *     Effect.retry({
 *       schedule: Schedule.spaced("100 millis"),
 *       while: (error) => error._tag === "ChangeRefused" && RaftNode.isPassing(error.reason)
 *     })
 *   )
 * ```
 *
 * @category predicates
 * @since 0.1.0
 */
export const isPassing = (reason: ChangeRefused["reason"]): boolean =>
  reason === "NotReady" || reason === "Pending" || reason === "NotCaughtUp"

/**
 * The server could not write a snapshot; `message` says why. The previous snapshot is still there.
 *
 * **Details**
 *
 * A node with a full disk keeps running and tries again by itself. After any other disk failure it
 * stops.
 *
 * @category errors
 * @since 0.1.0
 */
export class SnapshotFailed extends Schema.TaggedError<SnapshotFailed>()("SnapshotFailed", {
  message: Schema.String
}) {
  [ErrorResponse.symbol]() {
    const { _tag, message } = this
    return ErrorResponse.respond({ _tag, message, outcome: "not-applied" })
  }
}

/**
 * A subscription could not begin, or has ended too early; `message` says why.
 *
 * **Details**
 *
 * If `canRetry` is true, a new subscription can succeed:
 *
 * - `Interrupted`: the server stopped or lost the leader, or the connection broke. Subscribe again,
 *   from the last position that was received.
 * - `Unavailable`: no server could be reached, or none could serve the subscription. Try again
 *   later.
 *
 * Otherwise something must change first:
 *
 * - `Refused`: the state machine does not accept the request, or failed on it.
 * - `TooMany`: every server has as many subscriptions as it allows.
 * - `Unsupported`: the state machine has no subscriptions.
 * - `Unauthorized`: no server accepts this client or its token, or the servers are too old for it.
 *
 * @see `RaftClient.subscribe` for an example
 * @category errors
 * @since 0.2.0
 */
export class SubscriptionFailed extends Schema.TaggedError<SubscriptionFailed>()("SubscriptionFailed", {
  reason: Schema.Literals(["Interrupted", "Unavailable", "Refused", "TooMany", "Unsupported", "Unauthorized"]),
  message: Schema.String,
  /** Names the data that the subscription needs, if the token has rights only to other data. */
  part: Schema.optionalKey(Schema.String),
  /**
   * For the reason `Interrupted`: what has happened, without the advice that `message` adds.
   * Not every server sends it.
   */
  problem: Schema.optionalKey(Schema.String),
  /**
   * For the reason `Refused`: true if the server has no machine or database with the requested
   * name. Not every server sends it.
   */
  isMachineMissing: Schema.optionalKey(Schema.Boolean)
}) {
  /** True if a new subscription can succeed although nothing else changes. */
  get canRetry(): boolean {
    return this.reason === "Interrupted" || this.reason === "Unavailable"
  }
}

/**
 * The errors with which a command can fail.
 *
 * @category errors
 * @since 0.1.0
 */
export type ProposeError = NotLeader | Overloaded | DiskFull | TooLarge | OutcomeUnknown | Stopped

/**
 * The errors with which a membership change or a leadership transfer can fail.
 *
 * @category errors
 * @since 0.1.0
 */
export type ChangeError = NotLeader | Overloaded | ChangeRefused | OutcomeUnknown | Stopped

/**
 * The errors with which opening a session can fail. After `OutcomeUnknown`, the session may exist;
 * it then expires by itself.
 *
 * @category errors
 * @since 0.1.0
 */
export type OpenError = NotLeader | Overloaded | DiskFull | OutcomeUnknown | Stopped

/**
 * The errors with which a linearizable read can fail. A read changes nothing and can always be
 * repeated.
 *
 * @category errors
 * @since 0.1.0
 */
export type ReadError = NotLeader | Overloaded | ReadUnconfirmed | Stopped

/**
 * The errors with which a stale read can fail.
 *
 * @category errors
 * @since 0.1.0
 */
export type StaleReadError = Overloaded | Behind | Stopped

/**
 * The options or settings are invalid or contradict each other; `message` names the values.
 *
 * @category errors
 * @since 0.1.0
 */
export class SettingsError extends Schema.TaggedError<SettingsError>()("SettingsError", {
  message: Schema.String
}) {}

ErrorIdentity.share({
  Behind,
  ChangeRefused,
  Cut,
  DiskFull,
  Forbidden,
  NotLeader,
  OutcomeUnknown,
  Overloaded,
  ReadUnconfirmed,
  SessionExpired,
  SettingsError,
  SnapshotFailed,
  Stopped,
  SubscriptionFailed,
  TooLarge
})
