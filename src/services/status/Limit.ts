/** A limit of a server, and how much of it is in use. */
import { byteSize } from "../text/Wording.ts"
import type { Limit, LimitPart } from "./SharedFields.ts"

export type { Limit, LimitPart }

/**
 * The name of the limit on the memory that a server has in use. The limit leaves enough memory free
 * for taking a snapshot.
 */
export const statesLimitName = "state-memory-bytes"
export const statesWords = "the memory for replicated state"

/**
 * Returns advice on how to free memory. The advice depends on whether the key-value store or a
 * user's state machine takes the most.
 */
export const statesAdvice = ({ isOfContainer, parts: [largest] = [] }: Limit): string => {
  const restart = `restart the servers one by one with ${
    isOfContainer ? "more memory" : "a higher --max-old-space-size"
  }`
  if (largest === undefined) return `remove data, or ${restart}`
  if (largest.hasShrinks === undefined) return `delete keys or jobs, or ${restart}`
  const expiry = largest.keys === undefined
    ? ""
    : `let its ${largest.keys} idempotency keys expire and lower keepKeys, or `
  return largest.hasShrinks
    ? `${expiry}send commands that the state machine marks with shrinks, or ${restart}`
    : `${expiry}${restart}, or with a state machine that has the option shrinks; without it, even commands that remove data are refused`
}

/**
 * The words that messages use for a full key-value store. They don't say that it refuses all
 * writes, because small writes may still fit.
 */
export const whenStoreFull = "refuses writes that need more room than is left"

export const usedShare = ({ max, used }: Limit): number => max > 0 ? used / max : 1

export const isReached = (limit: Limit): boolean => limit.isReached === true || usedShare(limit) >= 1

const amount = ({ name }: Limit, value: number): string => name.endsWith("-bytes") ? byteSize(value) : String(value)

/** Example: "12 MiB for machine:orders, 1 MiB for store (mostly queue:emails)". */
const describeParts = (parts: ReadonlyArray<LimitPart>): string =>
  parts.slice(0, 3)
    .map(({ bytes, mostly, name }) =>
      `${byteSize(bytes)} for ${name}${mostly === undefined ? "" : ` (mostly ${mostly})`}`
    )
    .join(", ")

/** Appends to `advice` the three parts, such as state machines, that use the most of a limit. */
export const withParts = (advice: string, parts: ReadonlyArray<LimitPart> = []): string =>
  parts.length === 0 ? advice : `${advice}. In use: ${describeParts(parts)}`

/** Example: "the store is 95 % full (486.4 MiB of 512 MiB)". */
export const describeAs = (words: string, limit: Limit): string => {
  const full = isReached(limit) ? "full" : `${Math.floor(100 * usedShare(limit))} % full`
  const { max, server, used } = limit
  const source = server === undefined
    ? ""
    : `, with the program's own objects, in the ${limit.isOfContainer ? "container" : "heap"} of ${server}`
  const stopped = limit.stopped === undefined ? "" : `, which has stopped ${limit.stopped.join(" and ")}`
  return `${words} is ${full} (${amount(limit, used)} of ${amount(limit, max)}${source})${stopped}`
}

/** Returns true if the store has refused a write, and has not become smaller since. */
export const isStoreFull = (limits: ReadonlyArray<Limit> = []): boolean =>
  limits.some((limit) => limit.name === "store-bytes" && isReached(limit))
