/**
 * Reports the settings in force and the source of each: in the log, with `--print-config`, and in
 * errors that mention them.
 */
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import type * as Logging from "../../server/telemetry/Logging.ts"
import * as Setting from "../settings/Setting.ts"
import { type Found, type Opened, Sources } from "../settings/Sources.ts"

/**
 * Settings that only the environment may contain. The output shows that they are set, never their
 * values.
 */
const secrets = ({ environment }: Opened): ReadonlyArray<Found> =>
  Setting.all().flatMap((setting): ReadonlyArray<Found> => {
    const value = environment[setting.variable]
    return setting.type.kind !== "secret" || value === undefined
      ? []
      : [{ setting, value: Redacted.make(value), source: "variable", from: setting.variable }]
  })

/**
 * Matches secrets that a user has put into an ordinary setting, so that the output can hide them:
 * passwords in URLs, and tokens (`Tokens.ts`) given instead of the name of their file. `s3://` has
 * a pattern of its own, because an S3 secret key may contain slashes.
 */
const secretPattern = /(?<=s3:\/\/)\S+(?=@)|(?<=:\/\/)[^/@\s]+(?=@)|titan_[\w-]{43}/g

const redact = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(redact)
  return typeof value === "string" ? value.replaceAll(secretPattern, "<redacted>") : value
}

const all = (opened: Opened): ReadonlyArray<Found> => [
  ...Array.from(opened.found.values(), (found) => ({ ...found, value: redact(found.value) })),
  ...secrets(opened)
]

const settingKey = ({ setting: { key, name } }: Found): string => key ?? name

const inWords = (value: unknown): string => Array.isArray(value) ? value.join(",") : String(value)

/** The settings as fields of one log line. In JSON, the value and its source are separate. */
const logFields = (
  found: ReadonlyArray<Found>,
  format: ReturnType<typeof Logging.resolveFormat>
): Record<string, unknown> =>
  Object.fromEntries(found.map((one) => {
    const value = Redacted.isRedacted(one.value) ? String(one.value) : one.value
    return [settingKey(one), format === "json" ? { value, from: one.from } : `${inWords(value)} (${one.from})`]
  }))

/**
 * Logs the settings that aren't defaults, the defaults at level `debug`, and a warning for each
 * unknown `TITAN_` variable.
 */
export const log = Effect.fnUntraced(function*(node: string, format: ReturnType<typeof Logging.resolveFormat>) {
  const opened = yield* Sources
  const found = all(opened)
  const given = logFields(found.filter(({ source }) => source !== "default"), format)
  const defaults = found.flatMap((one) =>
    one.source === "default" && one.value !== undefined ? [[settingKey(one), inWords(one.value)] as const] : []
  )
  yield* Effect.annotateLogs(Effect.logInfo("settings"), { node, ...given })
  yield* Effect.annotateLogs(Effect.logDebug("default settings"), { node, ...Object.fromEntries(defaults) })
  for (const problem of opened.unread.splice(0)) yield* Effect.annotateLogs(Effect.logWarning(problem), { node })
})

/** Formats a value as TOML. JSON is valid TOML here, except that TOML needs DEL to be escaped. */
const toml = (value: unknown): string => JSON.stringify(value).replaceAll("\u007f", "\\u007f")

const settingLine = ({ from, setting, value }: Found): readonly [setting: string, from: string] => {
  if (setting.key === undefined) return [`# ${setting.variable}: ${inWords(value)}`, from]
  return value === undefined
    ? [`# ${setting.key}`, Setting.describeDefault(setting) ?? "not set"]
    : [`${setting.key} = ${toml(value)}`, from]
}

/** Formats all settings of the command as a file for `--config`. */
export const print = (opened: Opened): string => {
  const lines = all(opened).filter(({ setting: { key, type } }) => key !== undefined || type.kind === "secret").map(
    settingLine
  )
  const width = Math.min(60, Math.max(...lines.map(([setting]) => setting.length)))
  return lines.map(([setting, from]) => `${setting.padEnd(width)}  # ${from}`).join("\n")
}

/**
 * Appends the origin of each setting that the message names, such as "--id comes from TITAN_ID".
 * Settings from the command line are left out.
 */
export const withOrigins = (message: string, { found }: Pick<Opened, "found">): string => {
  const names = new Set(Array.from(message.matchAll(/--([a-z][a-z-]*)/g), ([, name = ""]) => name))
  const origins = [...names].flatMap((name) => {
    const one = found.get(name)
    if (one === undefined || one.source === "flag") return []
    if (one.source !== "default") return [`--${name} comes from ${one.from}`]
    // Mention a default only if it is a number, because a message may complain about its value.
    // Other unset flags appear in messages as missing or as advice, and "is the default" would
    // explain nothing there.
    return /^\d/.test(String(one.value)) ? [`--${name} is the default`] : []
  })
  return origins.length === 0 ? message : `${message} (${origins.join("; ")})`
}

/** Lists the other ways to give a missing flag, for users who can't edit the command line. */
export const describePlaces = (name: string): string => {
  const setting = Setting.named(name)
  if (setting === undefined) return ""
  return `; or ${setting.variable}${setting.key === undefined ? "" : `, or ${setting.key} in the file of --config`}`
}
