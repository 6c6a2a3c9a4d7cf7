/** Checks the limits and times among the settings of a server. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Raft from "../../domain/Settings.ts"
import type { Archive, ArchiveError } from "../../features/archive/Archive.ts"
import type { Databases } from "../../features/sql/model/Options.ts"
import * as Quota from "../../layers/kv/rights/Quota.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as Durations from "../../services/options/Durations.ts"
import { invalid } from "../ServerError.ts"
import { describe, givenIn, keys, type Values } from "./ServerSettings.ts"
import { type Name, SettingNames } from "./SettingNames.ts"

/** A server as its flags, variables or options describe it. */
export interface Description {
  readonly values: Values
  /** Raft settings that an embedding program has given. Not all of them exist as flags. */
  readonly raft?: Partial<Raft.Settings> | undefined
  /** The databases that an embedding program has given. Some of their options exist only there. */
  readonly databases?: Databases | undefined
  /** The archive that an embedding program has given. It replaces the setting `values.archive`. */
  readonly archive?: Layer.Layer<Archive, ArchiveError> | undefined
}

const rangeProblem = (values: Values, name: Name): string | undefined => {
  for (const key of keys) {
    const { max, min } = describe(key)
    const value = values[key]
    if (value === undefined || min === undefined) continue
    if (Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= (max ?? Infinity)) continue
    return `${name(key)} ${value}: expected ${max === undefined ? "a whole number above 0" : `${min} to ${max}`}`
  }
  const { historyBytesMax: history, storeBytesMax: most } = values
  return most !== undefined && history !== undefined && history >= most
    ? `${name("historyBytesMax")} ${history}: expected less than ${
      name("storeBytesMax")
    } ${most}, which includes the history`
    : undefined
}

const electionTimeout = (text: string, name: Name): Effect.Effect<Partial<Raft.Settings>, SettingsError> => {
  const [, min, max] = /^(\d{1,9})-(\d{1,9})$/.exec(text) ?? []
  return min === undefined
    ? Effect.fail(
      invalid(`${name("electionTimeoutMs")} ${text}: expected MIN-MAX in milliseconds, such as 150-300`)
    )
    : Effect.succeed({ electionTimeoutMsMin: Number(min), electionTimeoutMsMax: Number(max) })
}

const replacementTime = (text: string, name: Name): Effect.Effect<Partial<Raft.Settings>, SettingsError> => {
  const replaceAfterMs = Math.ceil(Durations.toMs(text))
  return Number.isSafeInteger(replaceAfterMs) && replaceAfterMs > 0
    ? Effect.succeed({ replaceAfterMs })
    : Effect.fail(invalid(`${name("replaceAfter")} ${text}: expected a duration, such as 90s, 15min or 1h`))
}

/**
 * Checks the numeric settings, each alone and the Raft settings together. Returns the Raft settings
 * that were given, without filling in defaults.
 */
export const checkNumbers = Effect.fnUntraced(function*({ raft, values }: Description) {
  const name = yield* SettingNames
  const problem = rangeProblem(values, name)
  if (problem !== undefined) return yield* invalid(problem)
  const quotas = Quota.parseAll(values.quotas ?? [])
  if ("problem" in quotas) return yield* invalid(`${name("quotas")} ${quotas.problem}`)
  const { electionTimeoutMs, replaceAfter } = values
  const overrides: Partial<Raft.Settings> = {
    ...Object.fromEntries(Object.entries(givenIn(values)).filter(([key]) => Object.hasOwn(Raft.defaults, key))),
    ...(electionTimeoutMs === undefined ? {} : yield* electionTimeout(electionTimeoutMs, name)),
    ...(replaceAfter === undefined ? {} : yield* replacementTime(replaceAfter, name)),
    ...raft
  }
  const made = Raft.make(
    overrides,
    (setting) => name(setting === "replaceAfterMs" && raft?.replaceAfterMs === undefined ? "replaceAfter" : setting)
  )
  return "problems" in made ? yield* invalid(made.problems.join("; ")) : overrides
})
