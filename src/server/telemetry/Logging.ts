/**
 * Writes log lines to stderr, as `pretty` text, JSON or logfmt. Unhandled errors of request
 * handlers are logged too.
 */
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import { styleText } from "node:util"
import * as DefectReporter from "../../layers/http/DefectReporter.ts"
import * as LogLevel from "../../layers/http/LogLevel.ts"

export const formats = ["auto", "json", "logfmt", "pretty"] as const
export type Format = (typeof formats)[number]

/** Resolves `auto` to `pretty` on a terminal, otherwise to `json`. */
export const resolveFormat = (format: Format, isTerminal = process.stderr.isTTY): Exclude<Format, "auto"> => {
  if (format !== "auto") return format
  return isTerminal ? "pretty" : "json"
}

type Style = Parameters<typeof styleText>[0]

/** Adds colors if the terminal has them and NO_COLOR isn't set. */
const styled = (style: Style, text: string): string => styleText(style, text, { stream: process.stderr })

const styles: Readonly<Record<string, Style>> = { WARN: "yellow", ERROR: "red", FATAL: "red", INFO: "green" }

const inWords = (value: unknown): string => {
  const text = typeof value === "string" ? value : JSON.stringify(value)
  return text === "" || /[\s"]/.test(text) ? JSON.stringify(text) : text
}

/**
 * Formats a message as one line: time, level, message and fields. Only a logged `Cause` adds
 * further lines.
 */
export const pretty = Logger.make<unknown, string>((options) => {
  const { annotations, cause, level, message, timestamp } = Logger.formatStructured.log(options)
  const fields = Object.entries(annotations).map(([name, value]) => `${styled("dim", `${name}=`)}${inWords(value)}`)
  const words = [message].flat().map((one) => typeof one === "string" ? one : JSON.stringify(one)).join(" ")
  const line = [
    styled("dim", timestamp.slice(11)),
    styled(styles[level] ?? "dim", level.padEnd(5)),
    styled("bold", words),
    ...fields
  ].join(" ")
  return cause === undefined ? line : `${line}\n${cause}`
})

const formatters = { json: Logger.formatJson, logfmt: Logger.formatLogFmt, pretty }

/** Returns a logger that prints on stderr. */
export const printing = (format: Format): Logger.Logger<unknown, void> =>
  Logger.withConsoleError(formatters[resolveFormat(format)])

export const layer = (format: Format, level: LogLevel.Name = "info"): Layer.Layer<never> =>
  Layer.merge(
    LogLevel.layerLogger(printing(format), level),
    DefectReporter.layer
  )
