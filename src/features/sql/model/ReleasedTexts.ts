/**
 * Recognizes the reason for a database error by its message, because servers of released versions
 * send no code for these reasons.
 */
import { phrases as ofEngine } from "../../../services/errors/ReleasedTexts.ts"

/** Parts of error messages. Never change one, because released clients search for them. */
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
}

export type Reason = "NoDatabase" | "UnusableFile" | "OverLimit" | "NeedsWriter" | "ReadOnly" | "LargeCommit"

/** Returns the reason for an error or outcome that a server has sent, if it is a `Reason`. */
export const databaseReason = ({ _tag, message = "", reason }: Received): Reason | undefined => {
  switch (_tag) {
    case "Malformed":
      if (reason === "TooNew") return message.includes(ofEngine.levelTooLow) ? undefined : "NoDatabase"
      return message.includes(phrases.unusableFile) ? "UnusableFile" : undefined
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
