/**
 * Checks the options that a test cluster shares with real servers, using the servers' own checks.
 */
import * as Effect from "effect/Effect"
import type { Settings } from "../../domain/Settings.ts"
import { storeLayers } from "../../layers/kv/machine/NamedLayers.ts"
import * as Assembly from "../../server/Assembly.ts"
import { describeAlone, type Described, type SharedOptions } from "../../server/Options.ts"
import { invalid } from "../../server/ServerError.ts"
import { checkNumbers } from "../../server/settings/NumberChecks.ts"
import { sharedNames } from "../../server/settings/OptionNames.ts"
import { complete } from "../../server/settings/ServerSettings.ts"
import { SettingNames } from "../../server/settings/SettingNames.ts"
import * as MachineOption from "../../services/adapters/MachineOption.ts"
import * as ClientOptions from "../../services/client/ClientOptions.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import type * as KnownOptions from "../../services/options/KnownOptions.ts"
import type { Options } from "./ClusterOptions.ts"

/** The options of servers that every kind of test cluster takes. */
export interface ServerOptions extends SharedOptions, Pick<Options, "databases" | "machines"> {}

export const names: KnownOptions.Names<ServerOptions> = { ...sharedNames, client: true, machines: true, settings: true }

export interface Checked extends Described {
  /** The Raft settings that the test has set, either in `settings` or as options of their own. */
  readonly settings: Partial<Settings>
  readonly node: Assembly.NodeOptions
}

const checking = Effect.fnUntraced(function*(options: Partial<Options>): Effect.fn.Return<Checked, SettingsError> {
  const { client, machines } = options
  const stateMachine = MachineOption.layerOf(options.stateMachine)
  const described = yield* describeAlone(
    Object.fromEntries(Object.entries(options).filter(([name]) => Object.hasOwn(names, name)))
  )
  const settings = yield* Effect.provideService(checkNumbers(described.description), SettingNames, described.name)
  const values = complete(described.description.values)
  const ofStore = { databases: values.databases, machines, ...Assembly.storeLimits(values) }
  const [needsStore] = Object.entries(ofStore).find(([, value]) => value !== undefined) ?? []
  if (stateMachine !== undefined && needsStore !== undefined) {
    return yield* invalid(`${needsStore} needs the cluster's own key-value store, so leave out stateMachine`)
  }
  const problem = MachineOption.problem(options.stateMachine) ?? ClientOptions.problem({ ...client, endpoints: ["n1"] })
  if (problem !== undefined) return yield* invalid(problem)
  const commandBytesMax = yield* Assembly.commandBytes(options.commandBytesMax)
  const isStore = stateMachine === undefined || (storeLayers.has(stateMachine) && commandBytesMax === undefined)
  const valueBytesMax = isStore ? values.valueBytesMax : undefined
  return {
    ...described,
    settings,
    node: Assembly.nodeOptions({
      settings,
      valueBytesMax,
      commandBytesMax,
      limits: values,
      subscriptionsMax: values.subscriptionsMax,
      backlogBytesMax: values.backlogBytesMax,
      ignoreMemory: values.ignoreMemory,
      holdUpgrades: values.holdUpgrades
    })
  }
})

/**
 * Checks the options, and throws the `SettingsError` that a server would fail with. The checks run
 * in a fiber of their own, because a fiber yields after a fixed number of operations. Extra
 * operations in the caller's fiber would shift its yields, and so change the run that each seed
 * produces.
 */
export const check = (options: Partial<Options>): Checked => Effect.runSync(checking(options))
