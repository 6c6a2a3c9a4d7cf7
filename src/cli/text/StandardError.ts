/** Prints messages on stderr: as text, or with `--json` as one line of JSON each. */
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"

/** True if the command was called with `--json`. */
export class IsJson extends Context.Reference<boolean>("titan/cli/IsJson", { defaultValue: () => false }) {}

/** Prints `text`, or `value` with `--json`. */
export const print = (value: object, text: string): Effect.Effect<void> =>
  Effect.flatMap(IsJson, (isJson) => Console.error(isJson ? JSON.stringify(value) : text))

export const warn = (message: string): Effect.Effect<void> =>
  print({ _tag: "Warning", message }, `titan: warning: ${message}`)

/**
 * The logger for `--json`. It prints each log line as a JSON object, in the same form as `warn`.
 */
export const jsonLogger = Logger.withConsoleError(Logger.make<unknown, string>((options) => {
  const { cause, message } = Logger.formatStructured.log(options)
  const words = [message].flat().map((one) => typeof one === "string" ? one : JSON.stringify(one))
  const { logLevel } = options
  return JSON.stringify({ _tag: logLevel === "Warn" ? "Warning" : logLevel, message: words.join(" "), cause })
}))
