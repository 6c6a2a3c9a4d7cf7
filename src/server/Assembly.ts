/** Derives the options of a node and its store from the settings, for servers and test clusters. */
import * as Effect from "effect/Effect"
import type { Settings } from "../domain/Settings.ts"
import type { Limits, Machines } from "../features/KeyValueStore.ts"
import { machinePrefix } from "../features/sql/model/Limits.ts"
import { keyBytesMax } from "../layers/kv/model/Limits.ts"
import { defaults } from "../services/node/NodeOptions.ts"
import * as RaftNode from "../services/RaftNode.ts"
import * as ByteSize from "../support/ByteSize.ts"
import { messageOf } from "../support/Properties.ts"
import { invalid } from "./ServerError.ts"
import type { Complete, Values } from "./settings/ServerSettings.ts"

export interface Options {
  readonly settings: Partial<Settings>
  /** The longest value of the key-value store. Absent if the server has another state machine. */
  readonly valueBytesMax?: number | undefined
  /**
   * The longest command, in bytes, if the server has another state machine instead of the store.
   */
  readonly commandBytesMax?: number | undefined
  readonly holdUpgrades?: boolean | undefined
  readonly acceptReplay?: boolean | undefined
  readonly ignoreMemory?: boolean | undefined
  readonly subscriptionsMax?: number | undefined
  readonly backlogBytesMax?: number | undefined
  readonly limits: Pick<Complete, "waitingBytesMax" | "waitingRequestsMax">
}

export type NodeOptions = Omit<RaftNode.Options, "configuration">

/** An upper bound for the size of an encoded command without its key and value. */
const commandOverheadBytes = 256

/**
 * Returns the size limit for commands. Clients of `/rpc` send commands that are already encoded, so
 * the store's limit for values has to be enforced as a limit for commands.
 */
const longestCommand = ({ commandBytesMax, valueBytesMax }: Options): number =>
  valueBytesMax === undefined
    ? commandBytesMax ?? defaults.commandBytesMax
    : valueBytesMax + keyBytesMax + commandOverheadBytes

export const nodeOptions = (options: Options): NodeOptions => ({
  settings: options.settings,
  holdUpgrades: options.holdUpgrades ?? false,
  commandBytesMax: longestCommand(options),
  acceptReplay: options.acceptReplay ?? false,
  ignoreMemory: options.ignoreMemory ?? false,
  ...(options.subscriptionsMax !== undefined && { subscriptionsMax: options.subscriptionsMax }),
  ...(options.backlogBytesMax !== undefined && { backlogBytesMax: options.backlogBytesMax }),
  waitingRequestsMax: options.limits.waitingRequestsMax,
  waitingBytesMax: options.limits.waitingBytesMax
})

export const storeLimits = ({ historyBytesMax, quotas, storeBytesMax }: Values): Limits => ({
  storeBytesMax,
  historyBytesMax,
  quotas
})

/** Parses the option `commandBytesMax`. */
export const commandBytes = (
  size: number | string | undefined
): Effect.Effect<number | undefined, RaftNode.SettingsError> =>
  Effect.try({
    try: () => ByteSize.ofOption("commandBytesMax", size),
    catch: (error) => invalid(messageOf(error))
  })

/**
 * Returns why the server can't run the SQL databases `names` beside the user's state machines, or
 * `undefined` if it can. "NoStore" means that one such machine replaces the key-value store.
 */
export const databasesProblem = (names: ReadonlyArray<string>, machines: Machines | "NoStore"): string | undefined => {
  if (machines === "NoStore") {
    return names.length === 0
      ? undefined
      : "not possible with stateMachine, which replaces the key-value store; list your state machine in machines instead"
  }
  const name = names.find((one) => Object.hasOwn(machines, machinePrefix + one))
  return name &&
    `the database ${name} needs the name ${machinePrefix}${name}, which machines has too; rename one of them`
}
