/**
 * Finds a server's settings among the options of a program that embeds Titan. A setting can have
 * several option names: its flag in camel case, its key in `ServerSettings.ts`, or a field of the
 * option `tls` or `settings`.
 */
import * as Raft from "../../domain/Settings.ts"
import { shown } from "../../layers/kv/Arguments.ts"
import * as Durations from "../../services/options/Durations.ts"
import * as ByteSize from "../../support/ByteSize.ts"
import type { Names } from "../../support/KnownOptions.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { describe, type Key, keys, type settings, type Values } from "./ServerSettings.ts"
import * as ValidValues from "./ValidValues.ts"

type Table = typeof settings

type CamelCase<Flag> = Flag extends `${infer First}-${infer Rest}` ? `${First}${Capitalize<CamelCase<Rest>>}`
  : Flag & string

type NamesOf<K extends Key> =
  | CamelCase<Table[K]["flag"]>
  | (Table[K] extends { readonly plural: infer Plural } ? CamelCase<Plural> : never)
  | (Table[K] extends { readonly option: string } ? never : K)

/**
 * The options of a program that correspond to the settings in `ServerSettings.ts`. An option that
 * is a list or a size also accepts a string.
 */
export type FlagOptions = Durations.WithUnits<
  {
    readonly [K in Key as NamesOf<K>]?: Values[K] | (Table[K]["type"] extends "list" | "size" ? string : never)
  }
>

/** The settings for addresses, files and credentials. */
export const deploymentKeys = [
  "id",
  "listen",
  "etcdListen",
  "peers",
  "directory",
  "backupDir",
  "backupEvery",
  "backupKeep",
  "archive",
  "archiveKeep",
  "join",
  "learner",
  "allowedHosts",
  "forwardAll",
  "cluster",
  "certificate",
  "key",
  "ca",
  "tokens",
  "allowPlaintext"
] as const satisfies ReadonlyArray<Key>

/** The settings that a real server takes but a test cluster doesn't. */
const realKeys = [...deploymentKeys, "peerProtocol"] as const

/** The options that test clusters take too. */
export type SharedFlagOptions = Omit<FlagOptions, NamesOf<typeof realKeys[number]>>

const camelCase = (flag: string): string => flag.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase())

/**
 * Maps each setting that is given as text, such as "150-300", to the numeric Raft settings that are
 * parsed from that text.
 */
const parsedAs: { readonly [K in Key]?: ReadonlyArray<keyof Raft.Settings> } = {
  electionTimeoutMs: ["electionTimeoutMsMin", "electionTimeoutMsMax"],
  replaceAfter: ["replaceAfterMs"]
}

/**
 * Returns all option names of a setting. A name with a dot is a field of another option, such as
 * `tls` or `settings`.
 */
const namesOf = (key: Key): ReadonlyArray<string> => {
  const { flag, option = key, plural = flag } = describe(key)
  const inSettings = parsedAs[key] ?? [key]
  const nested = inSettings.filter((name) => Object.hasOwn(Raft.defaults, name)).map((name) => `settings.${name}`)
  return [...new Set([option, camelCase(flag), camelCase(plural), ...nested])]
}

const outerNames = (some: ReadonlyArray<Key>): Readonly<Record<string, true>> =>
  Object.fromEntries(some.flatMap(namesOf).filter((name) => !name.includes(".")).map((name) => [name, true]))

/** The names of all `FlagOptions`. */
export const names = outerNames(keys)

export const sharedNames = outerNames(keys.filter((key) => !realKeys.some((one) => one === key))) as Names<
  SharedFlagOptions
>

const valueAt = (options: object, name: string): unknown =>
  name.split(".").reduce<unknown>((outer, part) => propertiesOf(outer)[part], options)

/**
 * Options whose type is not checked, because existing programs may pass other types, such as 1 for
 * true.
 */
const untyped: ReadonlySet<string> = new Set(["learner", "allowPlaintext", "cluster"])

/** Examples for error messages about settings that are text, where programs often try a number. */
const examples: { readonly [K in Key]?: string } = {
  id: "n1",
  listen: "127.0.0.1:7101",
  etcdListen: "127.0.0.1:2379",
  backupEvery: "6h",
  archive: "s3://bucket/prefix",
  archiveKeep: "30d",
  replaceAfter: "5min",
  electionTimeoutMs: "1000-2000"
}

/** Describes the valid values of a setting if `value` is invalid. */
const expected = (key: Key, value: unknown): string | undefined => {
  const { flag, type } = describe(key)
  if (typeof type !== "string") return type.includes(value as string) ? undefined : ValidValues.oneOf(type)
  if (type === "number") return typeof value === "number" ? undefined : ValidValues.wholeNumberOf(flag)
  if (type === "size") return typeof value === "number" ? undefined : ByteSize.expected
  if (type === "switch") return typeof value === "boolean" ? undefined : ValidValues.trueOrFalse
  if (type === "list") return [value].flat().every((one) => typeof one === "string") ? undefined : "a list of texts"
  if (typeof value === "string") return undefined
  return Object.hasOwn(examples, key) ? `text, such as "${examples[key]}"` : "text"
}

/**
 * Converts sizes with units and durations to the form that flags have, and drops `undefined` host
 * names.
 */
const normalized = (key: Key, value: unknown): unknown => {
  if (describe(key).type === "size") return ByteSize.normalized(value)
  if (describe(key).type === "number" && namesOf(key).some(Durations.isTimeName)) return Durations.normalized(value)
  if ((key === "backupEvery" || key === "archiveKeep" || key === "replaceAfter") && typeof value !== "string") {
    const ms = Durations.normalized(value)
    return typeof ms === "number" ? `${ms}ms` : value
  }
  return key === "allowedHosts" && Array.isArray(value) ? value.filter((one) => one !== undefined) : value
}

/** The settings among the options of a program, and the name under which each was given. */
export interface Found {
  readonly values: Values
  readonly givenAs: ReadonlyMap<string, string>
}

/**
 * Finds the settings in `options`, and checks their types. The fields of the option `settings` are
 * left for a later check of all Raft settings together.
 */
export const find = (options: object): Found | { readonly problem: string } => {
  const values = new Map<Key, unknown>()
  const givenAs = new Map<string, string>()
  for (const key of keys) {
    const [name, other] = namesOf(key).filter((one) => (valueAt(options, one) ?? undefined) !== undefined)
    if (name === undefined || name.startsWith("settings.")) continue
    if (other !== undefined) return { problem: `${name} and ${other} set the same thing; give only one of them` }
    const value = normalized(key, valueAt(options, name))
    // Skip this check for `tls`, because the message shows the value, which may be a private key.
    const wanted = untyped.has(name) || name.startsWith("tls.") ? undefined : expected(key, value)
    if (wanted !== undefined) return { problem: `${name}: expected ${wanted}, but it is ${shown(value)}` }
    values.set(key, describe(key).type === "list" ? [value].flat() : value)
    givenAs.set(key, name)
  }
  return { values: Object.fromEntries(values), givenAs }
}
