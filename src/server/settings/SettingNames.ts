/**
 * The names of settings in messages. An operator knows the flags of `titan serve`, and a programmer
 * the options of `Server.layer`.
 */
import * as Context from "effect/Context"
import type * as Raft from "../../domain/Settings.ts"
import { describe, type Key, settings } from "./ServerSettings.ts"
import { variableName } from "./VariableName.ts"

/** Returns the name of a setting for a message. */
export type Name = (setting: Key | keyof Raft.Settings) => string

const isKey = (setting: string): setting is Key => Object.hasOwn(settings, setting)

/**
 * Extends `nameOf` to the settings of Raft. The two ends of the election timeout's range share one
 * flag. A setting without a flag keeps its own name.
 */
const named = (nameOf: (key: Key) => string): Name => (setting) => {
  if (setting === "electionTimeoutMsMin") return `the MIN of ${nameOf("electionTimeoutMs")}`
  if (setting === "electionTimeoutMsMax") return `the MAX of ${nameOf("electionTimeoutMs")}`
  return isKey(setting) ? nameOf(setting) : setting
}

export const flag: Name = named((key) => `--${describe(key).flag}`)

export const variable: Name = named((key) => {
  const { flag, plural = flag } = describe(key)
  return variableName(plural)
})

export const option: Name = (setting) => isKey(setting) ? describe(setting).option ?? setting : setting

/**
 * Returns the name under which the program has given a setting (`givenAs`), or else the name of its
 * option.
 */
export const asGiven = (givenAs: ReadonlyMap<string, string>): Name => {
  const given = named((key) => givenAs.get(key) ?? option(key))
  return (setting) => isKey(setting) || givenAs.has("electionTimeoutMs") ? given(setting) : setting
}

/** Says how this server's messages name settings: as flags, variables or options. */
export class SettingNames extends Context.Reference<Name>("titan/layers/server/SettingNames", {
  defaultValue: () => flag
}) {}
