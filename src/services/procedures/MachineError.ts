/** The one error that the client of a `Machine` adds to those of its procedures. */
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as ErrorIdentity from "../errors/ErrorIdentity.ts"
import { rows } from "../errors/ErrorTable.ts"
import { prefixes } from "../errors/OutcomePrefix.ts"

const afterUnknown = "it may still be applied, even after a read that doesn't show it, so repeat it only with a key"

const needsChange = "check the request, the token and the versions of the programs"

const adviceByReason: Readonly<Record<string, string>> = {
  KeyReused: "a command with this key and another payload has run already, and a new key would run it a second time",
  Malformed: needsChange,
  TooLarge: needsChange,
  Unauthorized: needsChange
}

/**
 * A call has failed without a reply from its procedure, for example because there is no leader. If
 * `outcome` is "unknown", the command may have been applied all the same.
 *
 * **Details**
 *
 * `cause` is Titan's original error, and `reason` is its tag. The schema leaves `cause` out,
 * because it names the servers. So an `HttpApi` can return this error without revealing them.
 *
 * The reason `KeyReused` says that a command with the same key and another payload has run. Other
 * errors describe only this call, so an earlier call with its key may have been applied.
 *
 * @category errors
 * @since 0.5.0
 */
export class MachineError extends Schema.TaggedError<MachineError>()(
  "MachineError",
  {
    reason: Schema.Literals([
      "Compacted",
      "DeadlineExceeded",
      "DiskFull",
      "KeyReused",
      "Malformed",
      "NoLeader",
      "OutcomeUnknown",
      "Overloaded",
      "SessionExpired",
      "SubscriptionFailed",
      "TooLarge",
      "Unauthorized"
    ]),
    outcome: Schema.Literals(["not-applied", "unknown"])
  },
  { httpApiStatus: rows.MachineError.status }
) {
  override get message(): string {
    // Test for a property instead of using `instanceof Error`, because Vitest replaces the cause
    // with a plain copy before it prints the message.
    if (Predicate.hasProperty(this.cause, "message")) return String(this.cause.message)
    const advice = this.outcome === "unknown"
      ? afterUnknown
      : adviceByReason[this.reason] ?? "it is safe to send it again"
    return `${prefixes[this.outcome]}the request has failed with ${this.reason}; ${advice}`
  }
}

ErrorIdentity.share({ MachineError })

export interface Original {
  readonly _tag: MachineError["reason"]
  /** The errors of subscriptions have no outcome, because a subscription changes nothing. */
  readonly outcome?: MachineError["outcome"]
}

export const wrap = (cause: Original): MachineError => {
  const reason = Reflect.get(cause, "reason") === "KeyReused" ? "KeyReused" : cause._tag
  const error = new MachineError({ reason, outcome: cause.outcome ?? "not-applied" })
  return Object.defineProperty(error, "cause", { value: cause, configurable: true, writable: true })
}
