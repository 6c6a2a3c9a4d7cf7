/** The flags for the settings of a server, generated from the table in `ServerSettings.ts`. */
import * as Flag from "effect/cli/Flag"
import * as Option from "effect/Option"
import { deploymentKeys } from "../../server/settings/OptionNames.ts"
import { describe, groups, type Key, keys, type Values } from "../../server/settings/ServerSettings.ts"
import * as SettingNames from "../../server/settings/SettingNames.ts"
import * as Sources from "../settings/Sources.ts"

const required = (key: Key): Flag.Flag<unknown> => {
  const { flag, plural = flag, type, ...about } = describe(key)
  switch (type) {
    case "text":
      return Sources.text(flag, about)
    case "number":
      return Sources.int(flag, about)
    case "size":
      return Sources.size(flag, about)
    case "switch":
      return Sources.boolean(flag, about)
    case "file":
      return Sources.file(flag, about)
    case "directory":
      return Sources.directory(flag, about)
    case "list":
      return Sources.list(flag, plural, about)
    default:
      return Sources.word(flag, type, about)
  }
}

type Flags = { readonly [K in Key]: Flag.Flag<NonNullable<Values[K]>> }

/**
 * A required flag for each setting. Parsing it fails unless the command line, the environment or
 * the settings file has a value.
 */
export const given = Object.fromEntries(keys.map((key) => [key, required(key)])) as Flags

type Optional<K extends Key> = { readonly [One in K]: Flag.Flag<Values[One]> }

/**
 * Returns optional flags for these settings. Such a flag is `undefined` if its setting isn't set
 * anywhere.
 */
const optional = <K extends Key>(chosen: ReadonlyArray<K>): Optional<K> =>
  Object.fromEntries(
    chosen.map((key) => [key, Flag.map(Flag.optional<unknown>(given[key]), Option.getOrUndefined)])
  ) as Optional<K>

/** The flags of `titan serve` for the settings of its server. */
export const flags = { ...optional(keys), id: given.id }

/**
 * The settings for which `titan dev` has no flags, because they differ between its servers or it
 * chooses them itself.
 */
const ofOne: ReadonlySet<Key> = new Set<Key>([...deploymentKeys, "valueBytesMax", "logSegmentBytes", "leaderPriority"])

/** The flags that `titan dev` passes on to each of its servers. */
export const shared = optional(keys.filter((key) => !ofOne.has(key)))

/** Returns the title of a flag's section in the help and the reference. */
export const sectionOf = (name: string): string =>
  Object.entries(groups).find(([, group]) => Object.values(group).some(({ flag }) => flag === name))?.[0] ?? "General"

/** Returns the command-line flags for these values. */
export const toArguments = (values: Values): ReadonlyArray<string> =>
  keys.flatMap((key) => {
    const { flag } = describe(key)
    const value = values[key]
    if (value === undefined) return []
    if (typeof value === "boolean") return [value ? `--${flag}` : `--no-${flag}`]
    return [value].flat().flatMap((one) => [`--${flag}`, String(one)])
  })

/** Returns the variables from which `Server.layerConfig` reads these values. */
export const toVariables = (values: Values): Readonly<Record<string, string>> =>
  Object.fromEntries(keys.flatMap((key) => {
    const text = [values[key] ?? []].flat().join(",")
    return text === "" ? [] : [[SettingNames.variable(key), text]]
  }))
