/**
 * Reads the file of `--config`: TOML, YAML or JSON by its extension, and TOML with any other. Every
 * command checks the whole file, so that a misspelt or duplicate setting, or one of the wrong type,
 * is an error and never silently the default.
 */
import * as Effect from "effect/Effect"
import * as Toml from "effect/encoding/Toml"
import * as Yaml from "effect/encoding/Yaml"
import * as Result from "effect/Result"
import { readFileSync } from "node:fs"
import * as TextFile from "../../layers/wire/TextFile.ts"
import { nearest } from "../../support/KnownOptions.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as Setting from "./Setting.ts"

export interface SettingsFile {
  readonly path: string
  readonly settings: Readonly<Record<string, unknown>>
}

/**
 * Finds a duplicate name, because `JSON.parse` silently keeps the last value. Settings contain no
 * objects, so every name in the file names a setting.
 */
const duplicateInJson = (text: string): string | undefined => {
  const strings = text.matchAll(/("(?:[^"\\]|\\.)*")(\s*:)?/g)
  const names = Array.from(strings).flatMap(([, name = "", colon]) => colon === undefined ? [] : [name])
  return names.find((name, i) => names.indexOf(name) !== i)
}

const parseJson = (text: string): unknown => {
  const parsed: unknown = JSON.parse(text)
  const duplicate = duplicateInJson(text)
  if (duplicate !== undefined) throw new Error(`${duplicate} occurs twice`)
  return parsed
}

/** Parses YAML. A file that has only comments gives no settings. */
const parseYaml = (text: string): unknown => Result.getOrThrow(Yaml.parse(text)) ?? {}

interface Format {
  readonly name: string
  readonly parse: (text: string) => unknown
}

const toml: Format = { name: "TOML", parse: (text) => Result.getOrThrow(Toml.parse(text)) }

/** Returns the format for a known extension. */
const formatByExtension = (path: string): Format | undefined => {
  if (/\.json$/i.test(path)) return { name: "JSON", parse: parseJson }
  if (/\.ya?ml$/i.test(path)) return { name: "YAML", parse: parseYaml }
  return /\.toml$/i.test(path) ? toml : undefined
}

/** Formats a value for an error message. It uses JSON, because TOML tables have no `toString`. */
const inWords = (value: unknown): string =>
  value instanceof Date ? value.toISOString() : JSON.stringify(value) ?? String(value)

const quoted = (value: unknown): string => {
  const text = inWords(value)
  return text.length > 60 ? `${text.slice(0, 60)}…` : text
}

const isScalar = (value: unknown): boolean =>
  typeof value === "number" || typeof value === "boolean" || value instanceof Date

/**
 * Advises quotes for text that the format reads as a number, a boolean or a date, such as `id: 1`
 * in YAML.
 */
const quotesAdvice = ({ type }: Setting.Setting, value: unknown): string => {
  const asText = (one: unknown): unknown => isScalar(one) ? String(one) : one
  if (Array.isArray(value)) {
    return type.ofFile(value.map(asText)) === undefined ? "" : "; put quotes around each item"
  }
  return isScalar(value) && type.ofFile(asText(value)) !== undefined ? "; put quotes around it" : ""
}

const settingProblem = (key: string, value: unknown): string | undefined => {
  const setting = Setting.inFiles(key)
  if (setting !== undefined) {
    return setting.type.ofFile(value) === undefined
      ? `${key}: expected ${Setting.expected(setting)}, found ${quoted(value)}${quotesAdvice(setting, value)}`
      : undefined
  }
  const elsewhere = Setting.named(key)
  if (elsewhere !== undefined && elsewhere.key === undefined) {
    return `${key}: cannot be set in a file; set the variable ${elsewhere.variable}`
  }
  const near = nearest(key, Setting.all().flatMap((one) => one.key ?? []))
  return near === undefined
    ? `${key}: no such setting; docs/reference/settings.md lists all settings`
    : `${key}: no such setting; did you mean ${near}?`
}

const isTable = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value)

const parse = (path: string, text: string): Record<string, unknown> => {
  const format = formatByExtension(path)
  let parsed: unknown
  try {
    parsed = (format ?? toml).parse(text)
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error)
    const message = format === undefined
      ? `not TOML, which is assumed because the name does not end with .toml, .yaml, .yml or .json: ${reason}. Give the file the extension of its format`
      : `not ${format.name}, although its extension says so: ${reason}`
    throw new Error(message, { cause: error })
  }
  if (!isTable(parsed)) throw new Error("expected named settings at the top level")
  const problems = Object.entries(parsed).flatMap(([key, value]) => settingProblem(key, value) ?? [])
  if (problems.length > 0) throw new Error([...(problems.length > 1 ? [""] : []), ...problems].join("\n  "))
  return parsed
}

export const read = (path: string): Effect.Effect<SettingsFile, CommandFailed> =>
  Effect.try({
    try: () => {
      const text = TextFile.decode(readFileSync(path))
      if (text === undefined) throw new Error(TextFile.notUtf8)
      return { path, settings: parse(path, text) }
    },
    catch: (error) => usageError(`--config ${path}: ${error instanceof Error ? error.message : String(error)}`)
  })
