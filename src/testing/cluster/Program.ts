/** Builds the state machine of a test cluster's nodes from its options. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import type * as Scope from "effect/Scope"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import type { NodeId } from "../../domain/NodeId.ts"
import * as Random from "../../domain/Random.ts"
import * as Store from "../../features/KeyValueStore.ts"
import type { Client } from "../../features/sql/client/Access.ts"
import * as Assembly from "../../server/Assembly.ts"
import { invalid } from "../../server/ServerError.ts"
import * as DatabaseSettings from "../../server/settings/DatabaseSettings.ts"
import { SettingNames } from "../../server/settings/SettingNames.ts"
import * as MachineOption from "../../services/adapters/MachineOption.ts"
import * as Durations from "../../services/options/Durations.ts"
import type { StateMachine } from "../../services/StateMachine.ts"
import type { Options } from "./ClusterOptions.ts"
import { StartingNode } from "./Nodes.ts"
import * as ServerOptions from "./ServerOptions.ts"

export interface Program {
  readonly node: Assembly.NodeOptions
  readonly stateMachine: Layer.Layer<StateMachine>
  /**
   * Builds the state machine for a node that restarts with changed options. It uses the same
   * databases as `stateMachine`.
   */
  readonly stateMachineOf: (options: Options, checked: ServerOptions.Checked) => Layer.Layer<StateMachine>
  readonly databaseFile: (id: NodeId, name: string) => string
  /**
   * Deletes the SQL database files of a node that is down. Absent if the cluster has no databases.
   */
  readonly deleteFiles?: ((id: NodeId) => void) | undefined
  /**
   * Begins the SQL migrations, through `migrator` if it is given, and otherwise through `client`.
   * Returns a copy of `client` whose statements wait for the migrations, and take their random
   * numbers from the cluster's seed.
   */
  readonly prepare: <C extends Client>(client: C, migrator?: Client) => Effect.Effect<C, never, Scope.Scope>
}

const noDatabase = (name: string): never => {
  throw new Error(`the cluster has no database ${name}`)
}

const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-databases-"))),
  (directory) => Effect.sync(() => rmSync(directory, { recursive: true, force: true }))
)

const storeWith = (machines: Store.Machines, { description }: ServerOptions.Checked): Layer.Layer<StateMachine> =>
  Store.layerWithMachines(machines, Assembly.storeLimits(description.values))

const withoutDatabases: Program["stateMachineOf"] = ({ machines = {}, stateMachine }, checked) =>
  MachineOption.layerOf(stateMachine) ?? storeWith(machines, checked)

const withDatabases = Effect.fnUntraced(
  function*(options: Options, checked: ServerOptions.Checked) {
    const { client: limits, machines = {}, seed } = options
    const { databases, values } = checked.description
    const described = yield* Effect.provideService(
      DatabaseSettings.check(values, databases),
      SettingNames,
      checked.name
    )
    const names = described.map(({ name }) => name)
    const problem = Assembly.databasesProblem(names, machines)
    if (problem !== undefined) return yield* invalid(`${checked.name("databases")}: ${problem}`)
    const Databases = yield* Effect.promise(() => import("../../features/sql/server/Databases.ts"))
    const directory = yield* temporaryDirectory
    const { inThread, migrate, own } = Databases.make(described, directory)
    let draw = { value: 0, state: seed >>> 0 }
    const seeds = (length: number): Uint8Array =>
      Uint8Array.from({ length }, () => (draw = Random.nextInt(draw.state, { min: 0, max: 256 })).value)
    const stateMachineOf: Program["stateMachineOf"] = ({ machines }, checked) =>
      Layer.unwrap(
        Effect.map(StartingNode, (id) => storeWith({ ...machines, ...inThread(join(directory, id)) }, checked))
      )
    const program: Program = {
      node: checked.node,
      stateMachine: stateMachineOf(options, checked),
      stateMachineOf,
      databaseFile: (id, name) => names.includes(name) ? Databases.fileOf(join(directory, id), name) : noDatabase(name),
      deleteFiles: (id) => rmSync(join(directory, id), { recursive: true, force: true }),
      prepare: (given, migrator = given) => {
        const client = { ...migrator, seeds }
        const migrating = Effect.provideService(migrate(client, client), References.MinimumLogLevel, "Warn")
        const ownDatabases = own("the test cluster", Durations.normalized(limits?.deadlineMs))
        return Effect.as(Effect.forkScoped(migrating), { ...given, seeds, ownDatabases })
      }
    }
    return program
  },
  Effect.orDie
)

export const make = (
  options: Options,
  checked: ServerOptions.Checked = ServerOptions.check(options)
): Effect.Effect<Program, never, Scope.Scope> =>
  checked.description.values.databases !== undefined ? withDatabases(options, checked) : Effect.succeed({
    node: checked.node,
    stateMachine: withoutDatabases(options, checked),
    stateMachineOf: withoutDatabases,
    databaseFile: (_, name) => noDatabase(name),
    prepare: Effect.succeed
  })
