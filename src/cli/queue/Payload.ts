/**
 * Payloads and results of jobs as text, as shells and commands read and write them.
 *
 * They stay JSON text in this program, so that no digits of large numbers are lost.
 */
import * as Result from "effect/Result"
import { inOneLine } from "../../features/queue/client/QueueApi.ts"
import * as JsonText from "../../services/text/JsonText.ts"

const withoutLineBreak = (text: string): string => text.replace(/\r?\n$/, "")

/**
 * Returns the JSON of a payload. Text that is not JSON becomes a JSON string. But invalid JSON that
 * begins with `{`, `[` or `"` is an error, because it was probably meant as JSON, and the shell may
 * have removed its quotes.
 */
export const toJson = (text: string): Result.Result<string, string> => {
  const trimmed = text.trim()
  const parsed = JsonText.parse(trimmed)
  if (Result.isSuccess(parsed)) return Result.succeed(inOneLine(trimmed))
  return /^[[{"]/.test(trimmed) ? Result.fail(parsed.failure) : Result.succeed(JSON.stringify(withoutLineBreak(text)))
}

/** Returns the JSON of what a command has printed. */
export const resultToJson = (text: string): string =>
  text.trim() === "" ? "null" : Result.getOrElse(toJson(text), () => JSON.stringify(withoutLineBreak(text)))

/** Returns the value of JSON that a queue has stored. */
export const parse = (json: string | undefined): unknown => json === undefined || json === "" ? null : JSON.parse(json)

/** Converts JSON to plain text: a JSON string loses its quotes, and any other value stays JSON. */
export const toText = (json: string): string => {
  const value = parse(json)
  return typeof value === "string" ? value : json
}
