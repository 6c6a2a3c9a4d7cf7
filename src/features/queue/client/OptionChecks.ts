/** Checks the options of jobs, and converts them into what a queue stores. */
import * as Arguments from "../../../layers/kv/Arguments.ts"
import * as Durations from "../../../services/options/Durations.ts"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import type { Backoff, StoredOptions } from "../model/Job.ts"
import type { AddOptions, GrowingPauses, JobOptions, Limit, Row, Taker, Values } from "../model/JobOptions.ts"
import { rowsOf, table } from "../model/JobOptions.ts"
import {
  backoffDefault,
  backoffFactorMax,
  groupLimitDefault,
  keepMsDefault,
  nameMax,
  timeMax
} from "../model/Limits.ts"

/** Returns a duration in milliseconds, capped at `timeMax` because JSON can't hold `Infinity`. */
export const toMs = (input: Durations.Input): number => Math.min(Durations.toMs(input), timeMax)

const isGrowing = (given: unknown): given is GrowingPauses =>
  typeof given === "object" && given !== null && "first" in given

const backoffNames: KnownOptions.Names<GrowingPauses> = { first: true, factor: true, longest: true }

const backoffProblem = (given: unknown): string | undefined => {
  if (!isGrowing(given)) {
    return Arguments.duration("backoff", given, "10 seconds")?.concat(
      "; for pauses that grow, write { first: \"1 second\", factor: 2 }"
    )
  }
  const { factor = 1, first, longest } = given
  return KnownOptions.problem(given, backoffNames, "backoff")
    ?? Arguments.duration("backoff.first", first, "1 second")
    ?? Arguments.duration("backoff.longest", longest, "5 minutes")
    ?? (factor >= 1 && factor <= backoffFactorMax
      ? undefined
      : `backoff.factor must be a number from 1 to ${backoffFactorMax}`)
}

const toBackoff = (given: NonNullable<JobOptions["backoff"]>): Backoff => {
  if (!isGrowing(given)) return { firstMs: toMs(given), factor: 1, longestMs: toMs(given) }
  const firstMs = toMs(given.first)
  const longestMs = given.longest === undefined ? Math.max(firstMs, backoffDefault.longestMs) : toMs(given.longest)
  // A factor given as text, such as "2", passes the check. Convert it, because workers would
  // otherwise ignore all stored options of the job.
  return { firstMs, factor: Number(given.factor ?? backoffDefault.factor), longestMs }
}

/** Returns the problem with an option that must be a whole number. */
export const wholeProblem = (name: string, given: unknown, min: number = 1, max: number = Infinity) =>
  Number.isSafeInteger(given) && Number(given) >= min && Number(given) <= max
    ? undefined
    : `${name} must be a whole number from ${min}${max === Infinity ? "" : ` to ${max}`}`

const positiveProblem = (name: string, given: unknown, example: string): string | undefined =>
  Durations.toMs(given) > 0
    ? undefined
    : `${name} must be a duration longer than 0, such as "${example}"`

const valueProblem = (row: Row, given: unknown): string | undefined => {
  const { choices = [], example = "1 minute", max, min, name, type } = row
  if (type === "rate") return limitProblem(given as Limit, name)
  if (type === "choice") {
    return choices.includes(given as string)
      ? undefined
      : `${name} must be one of ${choices.join(", ")}, but is ${Arguments.shown(given)}`
  }
  if (type === "integer") return wholeProblem(name, given, min, max)
  if (row.fractionOf !== undefined && typeof given === "number" && given > 0 && given <= 1) {
    return `${name} is a time above 1 ms, such as "${example}", not a fraction of ${row.fractionOf}`
  }
  if (type === "duration") return (min ? positiveProblem : Arguments.duration)(name, given, example)
  if (type === "backoff") return backoffProblem(given)
  return typeof given === "string" && given !== "" && given.isWellFormed()
    ? undefined
    : `${name} must be text that is not empty, but is ${Arguments.shown(given)}${row.advice ?? ""}`
}

/** Returns the first problem with the values of the options. */
export const problem = (given: Values): string | undefined => {
  const row = table.find((one) => given[one.name] !== undefined && valueProblem(one, given[one.name]) !== undefined)
  return row && valueProblem(row, given[row.name])
}

export const namesOf = (taker: Taker) =>
  Object.fromEntries(rowsOf(taker).map(({ name }) => [name, true])) as KnownOptions.Names<Values>

export const limitProblem = (given: Limit | undefined, name: string = "limit"): string | undefined => {
  if (given === undefined) return undefined
  if (Arguments.options(given) !== undefined) return `${name} must be an object, such as { jobs: 10, per: "1 second" }`
  return KnownOptions.problem(given, { jobs: true, per: true }, name)
    ?? wholeProblem(`${name}.jobs`, given.jobs) ?? positiveProblem(`${name}.per`, given.per, "1 second")
}

export const shortTextProblem = (what: string, given: unknown): string | undefined =>
  typeof given === "string" && given !== "" && given.length <= nameMax && given.isWellFormed()
    ? undefined
    : `${what} must be text of 1 to ${nameMax} characters, but is ${Arguments.shown(given)}`

/** Returns the problem with the name of a step, a message or a schedule. */
export const nameProblem = (what: string, given: unknown): string | undefined =>
  shortTextProblem(`the name of ${what}`, given)

const addNames = { ...namesOf("job"), children: true } as const

/**
 * Checks the option `debounce`, which is a key, such as a user's id, and not a duration. A value
 * that looks like a duration is probably a mistake, so it is refused. A real key such as a hash can
 * look like one too, so the value is accepted if the caller also gives `delay`.
 */
const debounceProblem = ({ debounce, delay, id, maxDelay }: AddOptions): string | undefined => {
  if (debounce === undefined) return maxDelay === undefined ? undefined : "maxDelay needs debounce; otherwise use delay"
  if (id !== undefined) return "a job has an id or debounce, but not both"
  return delay === undefined && /^[\d.]{1,5}[ a-z]/.test(debounce) && Durations.toMs(debounce) >= 0
    ? `debounce is a key, such as the id of a user, but ${
      Arguments.shown(debounce)
    } is a time; put the time into delay, or set delay to 0 if this is the key`
    : undefined
}

export const addProblem = (given: AddOptions): string | undefined =>
  Arguments.options(given) ?? KnownOptions.problem(given, addNames, "a job") ?? problem(given)
    ?? debounceProblem(given)

/** Returns the given options, and the defaults for those that are missing. */
export const overriding = <O extends object>(defaults: O, given: O): O => ({
  ...defaults,
  ...Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined))
})

/** Returns the options that a job's children inherit from it. */
export const inheritedFrom = (given: Values): AddOptions =>
  Object.fromEntries(table.filter(({ isInherited }) => isInherited).map(({ name }) => [name, given[name]]))

/**
 * Like `inheritedFrom`, but takes the options that are stored with a job. They need no conversion
 * back, because inherited options are stored as they were given.
 */
export const inheritedFromStored = (stored: StoredOptions = {}): AddOptions =>
  inheritedFrom(Object.fromEntries(table.map(({ field, name }) => [name, field && stored[field]])))

/** Returns what to store with a job, or `undefined` if it has nothing but defaults. */
export const toStoredOptions = (options: AddOptions, groupLimit?: number): StoredOptions | undefined => {
  const { group, id, keep = id === undefined ? 0 : keepMsDefault } = options
  const values: Values = {
    ...options,
    group: group && { name: group, limit: groupLimit ?? groupLimitDefault },
    // Always store `keep` for a job with a custom id, because the record of the finished job would
    // otherwise stay forever.
    keep: id === undefined && toMs(keep) === 0 ? undefined : keep
  }
  const stored: Record<string, unknown> = {}
  for (const { name, omitted, field, type } of table) {
    const value = values[name] as Durations.Input | undefined
    if (field === undefined || value === undefined || value === omitted) continue
    stored[field] = type === "duration" ? toMs(value) : type === "backoff" ? toBackoff(value) : value
  }
  return Object.keys(stored).length === 0 ? undefined : stored
}
