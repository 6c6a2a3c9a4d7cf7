/** The error for a read of discarded history: of keys, of rows, or of a state machine's events. */
import * as Schema from "effect/Schema"
import * as ErrorIdentity from "./ErrorIdentity.ts"
import * as ErrorResponse from "./ErrorResponse.ts"

/**
 * The history up to and including `revision` no longer exists, so the store can't answer from it.
 *
 * **Details**
 *
 * A read at an earlier revision fails with this error. A watch that would miss changes ends with
 * this error: read the keys again, and watch from the revision of that answer.
 *
 * @category errors
 * @since 0.2.0
 */
export class Compacted extends Schema.TaggedError<Compacted>()("Compacted", {
  revision: Schema.Int.check(Schema.isGreaterThanOrEqualTo(0)),
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `the history up to revision ${this.revision} no longer exists; read the present keys, rows or state, and go on from there`
  }

  [ErrorResponse.symbol]() {
    return ErrorResponse.respondWith(this, "message", "revision")
  }
}

ErrorIdentity.share({ Compacted })
