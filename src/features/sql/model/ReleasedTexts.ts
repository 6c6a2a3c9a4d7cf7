/**
 * Recognizes the reason for a database error. Servers name it in a field of the error. Servers of
 * 0.7.0 don't, so this module also searches the message.
 */
import type { FailureKind } from "./Messages.ts"

/** Parts of error messages. Never change one, because clients of 0.7.0 search for them. */
export const phrases = {
  noDatabase: "has no database",
  unusableFile: "this server cannot use its database",
  overLimit: "",
  largeResult: "the result has more than",
  ofConnection: "belongs",
  readOnly: "titan-read-only"
} as const

interface Received {
  readonly _tag: string
  readonly reason?: string
  readonly message?: string
  /** See `Failure`. */
  readonly kind?: FailureKind
  /** See `SubscriptionFailed`. */
  readonly isMachineMissing?: boolean
  /** See `Forbidden` of the HTTP API. */
  readonly header?: string | undefined
}

export type Reason = FailureKind | "NoDatabase" | "ReadOnly"

const fromFields = ({ header, isMachineMissing, kind }: Received): Reason | undefined => {
  if (isMachineMissing === true) return "NoDatabase"
  return header === phrases.readOnly ? "ReadOnly" : kind
}

const fromMessage = ({ _tag, message = "", reason }: Received): Reason | undefined => {
  switch (_tag) {
    case "SubscriptionFailed":
      return message.includes(phrases.noDatabase) ? "NoDatabase" : undefined
    case "Failed":
      if (reason === "Full") return message === phrases.overLimit ? "OverLimit" : undefined
      if (reason === "Limit" && message.startsWith(`${phrases.largeResult} 1048576 bytes`)) return "LargeCommit"
      return ` ${message}`.includes(` changes() ${phrases.ofConnection}`) ? "NeedsWriter" : undefined
    case "Forbidden":
      return message.includes(phrases.readOnly) ? "ReadOnly" : undefined
    default:
      return undefined
  }
}

/** Returns the reason for an error or outcome that a server has sent, if it is a `Reason`. */
export const databaseReason = (received: Received): Reason | undefined => fromFields(received) ?? fromMessage(received)
