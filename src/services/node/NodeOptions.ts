/** The options of a node, with their defaults and checks. */
import * as Effect from "effect/Effect"
import * as Struct from "effect/Struct"
import * as Configuration from "../../domain/Configuration.ts"
import * as EntryLimit from "../../domain/EntryLimit.ts"
import * as Settings from "../../domain/Settings.ts"
import * as ByteSize from "../../support/ByteSize.ts"
import { SettingsError } from "../errors/RaftErrors.ts"
import * as Durations from "../options/Durations.ts"
import * as KnownOptions from "../options/KnownOptions.ts"
import { defaultOf } from "../options/MemoryLimits.ts"

/**
 * Options of a node.
 *
 * **Gotchas**
 *
 * `configuration` counts only while the storage is new. After that, the log defines the membership,
 * and only `reconfigure` changes it.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options {
  /**
   * The configuration of a cluster that starts for the first time. After that, the configuration on
   * disk counts. Use `Configuration.unknown` for a server that is to join an existing cluster: it
   * waits until that cluster's leader sends it the log or a snapshot.
   */
  readonly configuration: Configuration.Configuration
  readonly settings?: Partial<Settings.Settings>
  /** The time limit for a request, in milliseconds. Default 5,000. */
  readonly requestTimeoutMs?: number
  /**
   * The most requests that may wait at a time. Further ones fail with `Overloaded`. Default
   * 100,000.
   */
  readonly waitingRequestsMax?: number
  /**
   * The most bytes of commands and queries that may wait at a time. Further requests fail with
   * `Overloaded`. Default 256 MiB.
   */
  readonly waitingBytesMax?: number
  /** The largest command, in bytes. Larger ones fail with `TooLarge`. Default 8 MiB. */
  readonly commandBytesMax?: number
  /**
   * The most subscriptions that may be open at a time. Further ones fail with `SubscriptionFailed`.
   * Default 50,000.
   */
  readonly subscriptionsMax?: number
  /**
   * The most bytes of events that a state machine keeps for one consumer that has not handled them
   * yet. Beyond that, the leader refuses the machine's commands with `DiskFull` until the consumer
   * catches up. Default 64 MiB.
   */
  readonly backlogBytesMax?: number
  /** Accepts commands even when memory is nearly full. A large state can then crash the process. */
  readonly ignoreMemory?: boolean
  /**
   * Keeps the cluster at its feature levels and versions of machines, so that you can roll back to
   * the previous program. One member with this option is enough. Default false.
   */
  readonly holdUpgrades?: boolean
  /**
   * Starts from a restored archive even if its commands now give other results or events, which may
   * undo acknowledged commands. Default false.
   */
  readonly acceptReplay?: boolean
}

export type SettingsWithUnits = Durations.WithUnits<ByteSize.WithUnits<Partial<Settings.Settings>>>

/** Converts the sizes to bytes, and the times to milliseconds. */
export const withoutUnits = <O extends object>(given: Durations.WithUnits<ByteSize.WithUnits<O>>): O =>
  ByteSize.allNormalized<O>(Durations.allNormalized<ByteSize.WithUnits<O>>(given))

/** Options whose sizes and times may have units, such as `"4MiB"` and `"5 seconds"`. */
export type WithUnits = Durations.WithUnits<ByteSize.WithUnits<Omit<Options, "settings">>> & {
  readonly settings?: SettingsWithUnits
}

/** Valid options with all defaults. */
export interface Checked extends Required<Options> {
  readonly settings: Settings.Settings
}

const switches = { holdUpgrades: false, ignoreMemory: false, acceptReplay: false }

/**
 * Default options, in milliseconds, requests, bytes and subscriptions. With little memory, a node
 * lowers the limits of waiting requests and subscriptions.
 */
export const defaults = {
  requestTimeoutMs: 5000,
  waitingRequestsMax: 100_000,
  waitingBytesMax: 256 << 20,
  commandBytesMax: 8 << 20,
  subscriptionsMax: 50_000,
  backlogBytesMax: 64 << 20
}

/** Options that must be whole numbers above 0. */
const numbers = Object.keys(defaults) as ReadonlyArray<keyof typeof defaults>

const findProblems = (options: Options & typeof defaults): ReadonlyArray<string> => {
  const known = { ...defaults, ...switches, configuration: true, settings: true }
  const unknown = KnownOptions.problem<object>(options, known, "a node")
  const { membersMax = Settings.defaults.membersMax } = options.settings ?? {}
  const members = Configuration.members(options.configuration).length
  const configuration = Configuration.isSame(options.configuration, Configuration.unknown)
    ? undefined
    : Configuration.problem(options.configuration)
  return [
    ...(unknown === undefined ? [] : [unknown]),
    ...Struct.keys(switches).flatMap((name) =>
      typeof options[name] === "boolean" ? [] : `${name} must be true or false`
    ),
    ...numbers
      .filter((name) => !(Number.isSafeInteger(options[name]) && options[name] > 0))
      .map((name) => `${name} must be a whole number above 0, but is ${options[name]}`),
    ...(options.commandBytesMax > EntryLimit.commandBytesMax
      ? [`commandBytesMax (${options.commandBytesMax}) must leave room in a message (${Settings.messageBytesMax})`]
      : []),
    ...(members > membersMax ? [`the cluster has ${members} members, and membersMax allows ${membersMax}`] : []),
    ...(configuration === undefined ? [] : [configuration])
  ]
}

/**
 * The default limit of the log in bytes. In a small heap it is a fifth of the heap, but at least
 * twice `snapshotBytes`.
 */
const logBytesMax = ({ snapshotBytes = 0 }: Partial<Settings.Settings>): number =>
  Math.max(2 * snapshotBytes, defaultOf("logBytes"))

const byMemory = (): Pick<typeof defaults, "subscriptionsMax" | "waitingBytesMax" | "waitingRequestsMax"> => ({
  subscriptionsMax: defaultOf("subscriptions"),
  waitingBytesMax: defaultOf("waitingBytes"),
  waitingRequestsMax: defaultOf("waitingRequests")
})

export const check = (given: WithUnits): Effect.Effect<Checked, SettingsError> => {
  const settings = withoutUnits<Partial<Settings.Settings>>(given.settings ?? {})
  const options = {
    ...defaults,
    ...byMemory(),
    ...switches,
    ...withoutUnits<Options>({ ...given, settings })
  }
  const isSmall = logBytesMax(settings) < Settings.defaults.logBytesMax
  const made = Settings.make(isSmall ? { logBytesMax: logBytesMax(settings), ...settings } : settings)
  const problems = [...("problems" in made ? made.problems : []), ...findProblems(options)]
  return "settings" in made && problems.length === 0
    ? Effect.succeed({ ...options, settings: made.settings })
    : Effect.fail(new SettingsError({ message: problems.join("; ") }))
}
