/** The errors with which operations of the store fail. */
import * as Base64 from "effect/encoding/Base64"
import * as Schema from "effect/Schema"
import type { Compacted } from "../../../services/errors/Compacted.ts"
import * as ErrorIdentity from "../../../services/errors/ErrorIdentity.ts"
import * as ErrorResponse from "../../../services/errors/ErrorResponse.ts"
import type { ProposeError, ReadError } from "../../../services/RaftClient.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import { Revision } from "../model/Limits.ts"
import { decodeKey } from "./KeyRange.ts"
import { LeaseId } from "./LeaseId.ts"

export { Compacted } from "../../../services/errors/Compacted.ts"

const outcome = Schema.tag("not-applied")

/**
 * The key does not have the requested revision, so nothing changed. `revision` is its actual
 * revision, or 0 if the key does not exist.
 *
 * **Example** (Incrementing a counter safely, even with concurrent writers)
 *
 * ```ts
 * import { Effect, Option } from "effect"
 * import { KeyValueClient } from "titan-raft"
 *
 * const increment = Effect.gen(function*() {
 *   const store = yield* KeyValueClient.KeyValueClient
 *   const found = Option.getOrUndefined(yield* store.get("visits"))
 *   const count = Number(found?.text() ?? 0) + 1
 *   yield* store.put("visits", String(count), { ifRevision: found?.revision ?? 0 })
 * }).pipe(Effect.retry({ while: (error) => error._tag === "RevisionMismatch" }))
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export class RevisionMismatch extends Schema.TaggedError<RevisionMismatch>()("RevisionMismatch", {
  key: Schema.String,
  revision: Revision,
  outcome
}) {
  override get message(): string {
    const is = this.revision === 0 ? "does not exist" : `has revision ${this.revision}`
    return `not applied: ${this.key} ${is}; read it, and decide again`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this, "revision")
  }
}

/**
 * The requested revision is later than the store's last one, which is `revision`.
 *
 * @category errors
 * @since 0.2.0
 */
export class FutureRevision extends Schema.TaggedError<FutureRevision>()("FutureRevision", {
  revision: Revision,
  outcome
}) {
  override get message(): string {
    return `the store is at revision ${this.revision}, and has not reached the requested one; check where that comes from`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this, "message", "revision")
  }
}

/**
 * There is no lease with this id: it has ended or was revoked.
 *
 * @category errors
 * @since 0.2.0
 */
export class LeaseNotFound extends Schema.TaggedError<LeaseNotFound>()("LeaseNotFound", { lease: LeaseId, outcome }) {
  override get message(): string {
    return `not applied: there is no lease ${this.lease}; it has ended, so grant another one`
  }

  [ErrorResponse.symbol]() {
    const { _tag, lease, message, outcome } = this
    return ErrorResponse.respond({ _tag, message, lease: String(lease), outcome })
  }
}

/**
 * Another lease has the requested id.
 *
 * @category errors
 * @since 0.2.0
 */
export class LeaseExists extends Schema.TaggedError<LeaseExists>()("LeaseExists", { lease: LeaseId, outcome }) {
  override get message(): string {
    return `not applied: lease ${this.lease} exists already; choose another id, or let the store choose one`
  }

  [ErrorResponse.symbol]() {
    const { _tag, lease, message, outcome } = this
    return ErrorResponse.respond({ _tag, message, lease: String(lease), outcome })
  }
}

/**
 * A put asked to keep the current value or lease of a key, but the key does not exist.
 *
 * @category errors
 * @since 0.2.0
 */
export class KeyNotFound extends Schema.TaggedError<KeyNotFound>()("KeyNotFound", {
  key: Schema.Uint8Array,
  outcome
}) {
  override get message(): string {
    const text = decodeKey(this.key) || Base64.encode(this.key)
    return `not applied: the key ${JSON.stringify(text)} does not exist, so there is nothing to keep`
  }

  [ErrorResponse.symbol]() {
    const { message, outcome } = this
    return ErrorResponse.respond({ _tag: "PreconditionFailed", message, revision: 0, outcome })
  }
}

const losses = {
  Deleted: "its key was deleted or its lease has ended, so others may hold it already",
  NotRenewed: "no server confirmed its lease in time",
  Refused:
    "no server accepts this client any more, or none can be trusted; check its token, its CA and the servers' certificates"
}

/**
 * The program no longer holds a lock, a leadership or a permit.
 *
 * **Details**
 *
 * - A write through the lock's own `store` property fails with this error. The write was not
 *   applied, unless the lease ended before the cluster answered. Then `outcome` is "unknown".
 * - A function that runs work under the lock interrupts that work, and then fails with this error.
 *   Then `outcome` is "unknown", because a part of the work may be done.
 *
 * Other writes never fail with this error.
 *
 * @category errors
 * @since 0.2.0
 */
export class LockLost extends Schema.TaggedError<LockLost>()("LockLost", {
  name: Schema.String,
  /** The fencing token of the holder that has lost the lock. */
  token: Revision,
  reason: Schema.Literals(["Deleted", "NotRenewed"]),
  /** True if the lease was not renewed because no server accepts this client any more. */
  isRefused: Schema.optionalKey(Schema.Boolean),
  outcome: Schema.Literals(["not-applied", "unknown"])
}) {
  override get message(): string {
    const lost = `${JSON.stringify(this.name)} is no longer held, because ${
      losses[this.isRefused ? "Refused" : this.reason]
    }`
    return this.outcome === "not-applied"
      ? `not applied: ${lost}; stop the work that needs it, and begin anew`
      : `unknown: ${lost}; a part of the work may be done or may still apply, so begin anew only with writes that are safe to repeat`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this)
  }
}

/**
 * The errors with which the store itself answers.
 *
 * @category errors
 * @since 0.2.0
 */
export type StoreError = Compacted | FutureRevision | LeaseNotFound | LeaseExists | KeyNotFound | LockLost

/**
 * The error of a put or a delete that was not confirmed.
 *
 * **Details**
 *
 * `outcome` says whether the write was certainly not applied or its outcome is unknown. `message`
 * says what to do.
 *
 * **Example** (Deciding whether to write again)
 *
 * ```ts
 * import type { KeyValueClient } from "titan-raft"
 *
 * const advice = ({ message, outcome }: KeyValueClient.WriteError): string =>
 *   outcome === "unknown" ? `repeat it only with the same ifRevision: ${message}` : message
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export type WriteError = ProposeError | RevisionMismatch | StoreError | Malformed

/**
 * The error of a read that may ask for an earlier revision.
 *
 * @category errors
 * @since 0.2.0
 */
export type RangeError = ReadError | StoreError | Malformed

/**
 * The value of a key is not of the requested type. `message` names the key and the problem.
 *
 * @category errors
 * @since 0.2.0
 */
export class InvalidValue extends Schema.TaggedError<InvalidValue>()("InvalidValue", {
  key: Schema.String,
  revision: Schema.Int,
  message: Schema.String
}) {}

ErrorIdentity.share({
  FutureRevision,
  InvalidValue,
  KeyNotFound,
  LeaseExists,
  LeaseNotFound,
  LockLost,
  RevisionMismatch
})
