/** Options of locks and elections, and the requests that they become. */
import * as Effect from "effect/Effect"
import * as Arguments from "../../layers/kv/Arguments.ts"
import { malformed } from "../../layers/kv/client/StoreAccess.ts"
import type * as Txn from "../../layers/kv/client/Txn.ts"
import type { Service } from "../../layers/kv/KeyValueClient.ts"
import { type Area, prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import type * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import type { Malformed } from "../../services/StateMachine.ts"
import { graceDivisor, nameBytesMax, namesMax, ttlMsMin, ttlSecondsDefault } from "./Limits.ts"
import { processLabel } from "./ProgramLabel.ts"

/**
 * Options of a lock, an election or a semaphore.
 *
 * @category options
 * @since 0.2.0
 */
export interface Options {
  /**
   * The time after which others can go on if this program dies. A longer time survives longer
   * failures of the network and the cluster. Default: 10 seconds.
   *
   * The `ttl` also runs while this machine is suspended. A program's locks with the same `ttl`
   * share one lease, so revoking that lease ends all of them. A lease that no lock uses any more
   * can stay in the list of leases until it expires.
   */
  readonly ttl?: Durations.Input
  /**
   * The longest time to wait for others. 0 means not to wait at all. Default: no limit, also while
   * the cluster does not answer.
   *
   * If the cluster doesn't answer, the call fails up to 2 seconds after this time, or 3 seconds
   * with `titan lock`. With `wait: 0`, it fails at the client's deadline. In a new cluster, it
   * fails after 30 seconds if a server has never started.
   *
   * A dead waiter keeps its place until its lease ends. A waiter whose lease ends during an outage
   * goes to the end of the queue. A call that doesn't wait can't overtake waiters.
   */
  readonly wait?: Durations.Input
  /**
   * The time that work gets to stop if the lease can't be renewed: the work is interrupted this
   * long before others can get the lock. At most half of `ttl`. Default: a fifth of `ttl`.
   */
  readonly grace?: Durations.Input
  /**
   * A text for lists of holders and waiters. Default: the process and its machine, such as
   * "process 4242 on web1".
   */
  readonly label?: string
}

/**
 * Options of work under a lock, a leadership or permits.
 *
 * @category options
 * @since 0.2.0
 */
export interface WorkOptions extends Options {
  /**
   * The time for which running work may go on after its fiber was interrupted, so that a program
   * that stops can finish it. The lock is renewed meanwhile. Default: none.
   */
  readonly finishWithin?: Durations.Input
}

/**
 * A request to join the queue of programs that hold or wait for a lock, a leadership or permits.
 */
export interface Request {
  readonly store: Service
  /** The word for the requested thing in the names of tracing spans, such as "lock". */
  readonly noun: string
  readonly name: string
  readonly label: string
  readonly ttlMs: number
  readonly graceMs: number
  /** The longest time to wait for others, or `Infinity` without a limit. */
  readonly waitMs: number
  /** The prefix of the request's key. */
  readonly prefix: string
  /**
   * The prefix of the keys that conflict with this request. The request waits until all such keys
   * that are older than its own are gone.
   */
  readonly rivals: string
  /**
   * For a request for several locks: the queues of the other locks, which it joins at the same
   * moment.
   */
  readonly others?: ReadonlyArray<Pick<Request, "prefix" | "rivals">>
  /** Conditions that must hold for the request to get a place. */
  readonly conditions?: ReadonlyArray<Txn.Condition>
}

const encoder = new TextEncoder()

export const nameProblem = (name: unknown): string | undefined => {
  if (typeof name !== "string") return `the name must be a string, but is ${Arguments.shown(name)}`
  if (name === "") return "the name must not be empty"
  if (!name.isWellFormed()) return "the name must be valid Unicode"
  return encoder.encode(prefixOf("locks", name)).length <= nameBytesMax
    ? undefined
    : `the name is too long: with its prefix it has more than ${nameBytesMax} bytes`
}

/** Converts `ttl`, `wait` and `grace` to milliseconds, and fills in their defaults. */
export const parseTimes = ({ grace, ttl = ttlSecondsDefault * 1000, wait = Infinity }: Options) => {
  const ttlMs = Math.ceil(Arguments.toMs(ttl))
  const graceMs = grace === undefined ? ttlMs / graceDivisor : Arguments.toMs(grace)
  return { ttlMs, waitMs: Arguments.toMs(wait), graceMs }
}

const defaultTimes = parseTimes({})

const optionNames: KnownOptions.Names<Options> = { ttl: true, wait: true, grace: true, label: true }

const nouns: Partial<Record<Area, string>> = {
  locks: "lock",
  elections: "election",
  semaphores: "semaphore",
  barriers: "barrier"
}

/** Returns the subject of a message, such as `the lock "report"`. */
export const subjectOf = (area: Area, name: unknown): string =>
  `the ${nouns[area] ?? "scheduled job"} ${JSON.stringify(String(name).slice(0, 60))}`

/** Returns a message if `options` is not an object, or has an option that is not in `names`. */
export const unknownOption = <O extends object>(
  options: O | undefined,
  names: KnownOptions.Names<NoInfer<O>>,
  what: string
): string | undefined =>
  options === undefined ? undefined : Arguments.options(options) ?? KnownOptions.problem<O>(options, names, what)

/**
 * Returns the first problem with the name or the options, if there is one. `others` names further
 * options that are allowed, and that the caller validates itself.
 */
export const requestProblem = (
  area: Area,
  name: unknown,
  options: Options,
  others: ReadonlyArray<string> = []
): string | undefined => {
  const names = { ...optionNames, ...Object.fromEntries(others.map((other) => [other, true])) }
  const problem = nameProblem(name) ?? unknownOption(options, names, subjectOf(area, name))
  if (problem !== undefined) return problem
  const { graceMs, ttlMs, waitMs } = parseTimes(options)
  if (!(Number.isSafeInteger(ttlMs) && ttlMs >= ttlMsMin)) {
    return `ttl must be a duration of at least ${ttlMsMin / 1000} second, such as "${ttlSecondsDefault} seconds"`
  }
  if (!(waitMs >= 0)) return "wait must be a duration, such as \"1 minute\", or 0"
  if (!(graceMs >= 0 && graceMs <= ttlMs / 2)) return "grace must be a duration, and at most half of ttl"
  const { label } = options
  return label === undefined ? undefined : Arguments.value(label)?.replace(/^value/, "label")
}

/** The kind of a request: "write" needs the lock alone, and "read" shares it with other readers. */
export type Kind = "write" | "read"

/** Returns the request, or fails with the first problem of the options. */
export const make = (
  store: Service,
  area: Area,
  name: string,
  kind: Kind,
  options?: Options
): Effect.Effect<Request, Malformed> =>
  Effect.suspend(() => {
    const problem = options === undefined ? nameProblem(name) : requestProblem(area, name, options)
    if (problem !== undefined) return Effect.fail(malformed(problem))
    const all = prefixOf(area, name)
    const prefixes = { prefix: `${all}${kind}/`, rivals: kind === "read" ? `${all}write/` : all }
    const noun = nouns[area] ?? area
    const times = options === undefined ? defaultTimes : parseTimes(options)
    return Effect.succeed({ store, noun, name, label: options?.label ?? processLabel(store), ...times, ...prefixes })
  })

/** Returns a request for one lock, or for several at once. */
export const ofLocks = (
  store: Service,
  given: string | ReadonlyArray<string>,
  kind: Kind,
  options?: Options
): Effect.Effect<Request, Malformed> =>
  Array.isArray(given) ? ofSeveral(store, given, kind, options) : make(store, "locks", given as string, kind, options)

const ofSeveral = Effect.fnUntraced(function*(
  store: Service,
  given: ReadonlyArray<string>,
  kind: Kind,
  options?: Options
): Effect.fn.Return<Request, Malformed> {
  const names = [...new Set(given)]
  const [first, ...others] = yield* Effect.forEach(names, (name) => make(store, "locks", name, kind, options))
  if (first === undefined || names.length > namesMax) {
    return yield* malformed(`the list must have 1 to ${namesMax} names of locks, but has ${names.length}`)
  }
  return { ...first, name: names.join(", "), others }
})
