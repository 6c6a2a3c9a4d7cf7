/**
 * The options of a client. They are checked at run time, because no compiler checks the options of
 * a JavaScript program.
 */
import * as Durations from "../options/Durations.ts"
import * as KnownOptions from "../options/KnownOptions.ts"

/**
 * Options of a client: the servers, time limits, and how many requests may wait. A time is a number
 * of milliseconds, a `Duration`, or text such as "30 seconds".
 *
 * @category options
 * @since 0.1.0
 */
export interface Options {
  /**
   * Base URLs of servers, such as `http://127.0.0.1:7101`. At least one is needed: the client finds
   * the others by redirects and the membership.
   */
  readonly endpoints: ReadonlyArray<string>
  /** The time limit for a whole request, in milliseconds. Default 5000. */
  readonly deadlineMs?: Durations.Ms | undefined
  /**
   * The time limit for connecting to a server, and for its answer to a request that may be sent
   * again, in milliseconds. After that the client tries another server. The limit grows for a
   * server that is slow, so `deadlineMs` alone decides whether a request succeeds. Default 1000.
   */
  readonly attemptMs?: Durations.Ms | undefined
  /**
   * The first and the longest pause after a round in which all known servers failed, in
   * milliseconds, before jitter. Defaults 25 and 500.
   */
  readonly backoffMsMin?: Durations.Ms | undefined
  readonly backoffMsMax?: Durations.Ms | undefined
  /**
   * Sends writes in a session, so that the client can retry a write without applying it twice.
   * Default true.
   */
  readonly sessions?: boolean | undefined
  /**
   * The most writes, and the most reads, that may wait at a time. Further ones fail with
   * `Overloaded`. Default 100,000.
   */
  readonly waitingMax?: number | undefined
}

const names: KnownOptions.Names<Options> = {
  endpoints: true,
  deadlineMs: true,
  attemptMs: true,
  backoffMsMin: true,
  backoffMsMax: true,
  sessions: true,
  waitingMax: true
}

const numbers = ["deadlineMs", "attemptMs", "backoffMsMin", "backoffMsMax", "waitingMax"] as const

/**
 * Returns a message that names the first invalid option and the values that it accepts. `others`
 * are the names of further options that the caller checks.
 */
export const problem = (options: Options, others: Readonly<Record<string, true>> = {}): string | undefined => {
  const given: unknown = options
  if (typeof given !== "object" || given === null) {
    return "the options of a client must be an object, such as { endpoints: [\"http://127.0.0.1:7101\"] }"
  }
  const unknown = KnownOptions.problem<object>(options, { ...names, ...others }, "a client")
  if (unknown !== undefined) return unknown
  const { endpoints, sessions }: { readonly endpoints?: unknown; readonly sessions?: unknown } = options
  if (!Array.isArray(endpoints) || !endpoints.every((endpoint) => typeof endpoint === "string")) {
    const example = typeof endpoints === "string" ? endpoints.slice(0, 100) : "http://127.0.0.1:7101"
    const found = typeof endpoints === "string" ? "is one string" : "is not"
    return `endpoints must be a list of URLs, and ${found}: write ${JSON.stringify([example])}`
  }
  if (endpoints.length === 0) return "a client needs at least one endpoint"
  for (const name of numbers) {
    const isTime = Durations.isTimeName(name)
    const value: unknown = isTime ? Durations.normalized(options[name]) : options[name]
    if (value === undefined || (typeof value === "number" && value >= 0)) continue
    const expected = isTime ? "a number from 0 or a duration such as \"5 seconds\"" : "a number from 0"
    return `${name} must be ${expected}, but is ${typeof value === "string" ? JSON.stringify(value) : String(value)}`
  }
  return sessions === undefined || typeof sessions === "boolean"
    ? undefined
    : `sessions must be true or false, but is ${String(sessions)}`
}

export const deadlineMsDefault = 5000

/** Returns the times of valid options in milliseconds, with their defaults. */
export const timesOf = (options: Options): Record<Exclude<typeof numbers[number], "waitingMax">, number> => ({
  attemptMs: Durations.normalized(options.attemptMs) ?? 1000,
  backoffMsMax: Durations.normalized(options.backoffMsMax) ?? 500,
  backoffMsMin: Durations.normalized(options.backoffMsMin) ?? 25,
  deadlineMs: Durations.normalized(options.deadlineMs) ?? deadlineMsDefault
})
