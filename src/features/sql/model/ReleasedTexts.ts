/** Recognizes the reasons of database errors that released servers send only as text. */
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

/** Decodes the reason of an error or outcome with which a server has answered for a database. */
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
