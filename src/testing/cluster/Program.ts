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
import * as Store from "../../layers/KeyValueStore.ts"
import { additionsProblem } from "../../layers/server/DatabaseSettings.ts"
import type { Client } from "../../layers/sql/client/Access.ts"
import { machinePrefix, nameProblem } from "../../layers/sql/model/Limits.ts"
import type { Databases } from "../../layers/sql/model/Options.ts"
import { SettingsError } from "../../services/RaftErrors.ts"
import type { StateMachine } from "../../services/StateMachine.ts"
import type { Options } from "./ClusterOptions.ts"
import { StartingNode } from "./Nodes.ts"

interface Program {
  readonly stateMachine: Layer.Layer<StateMachine>
  readonly databaseFile: (id: NodeId, name: string) => string
  /**
   * Begins the migrations. Returns a client whose statements wait for them, and get random numbers
   * that the cluster's seed determines.
   */
  readonly prepare: <C extends Client>(client: C) => Effect.Effect<C, never, Scope.Scope>
}

const noDatabase = (name: string): never => {
  throw new Error(`the cluster has no database ${name}`)
}

const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-databases-"))),
  (directory) => Effect.sync(() => rmSync(directory, { recursive: true, force: true }))
)

const loadSql = Effect.promise(() =>
  Promise.all([
    import("../../layers/sql/server/Machine.ts"),
    import("../../layers/sql/server/Databases.ts"),
    import("../../layers/sql/server/MigrationFiles.ts"),
    import("../../layers/sql/server/UserFunctions.ts")
  ])
)

/** The longest wait of a statement for the migrations, in milliseconds. */
const migrationsMs = 30_000

const withDatabases = Effect.fnUntraced(function*(databases: Databases, { machines, seed }: Options) {
  const message = Object.entries(databases).map(([name, options]) => nameProblem(name) ?? additionsProblem(options))
    .find((problem) => problem !== undefined)
  if (message !== undefined) throw new SettingsError({ message })
  const [Machine, Server, MigrationFiles, Additions] = yield* loadSql
  const directory = yield* temporaryDirectory
  const described = Object.entries(databases).map(([name, options]) => ({
    name,
    bytesMax: options.bytesMax,
    statementMsMax: options.statementMsMax,
    recordsChanges: options.recordsChanges,
    migrations: MigrationFiles.read(options.migrations ?? {}),
    additions: Additions.make(options)
  }))
  const { migrate, own } = Server.make(described, directory)
  const databaseFile: Program["databaseFile"] = (id, name) =>
    Object.hasOwn(databases, name) ? join(directory, id, "sql", `${name}.db`) : noDatabase(name)
  const machinesOf = (id: NodeId): Store.Machines =>
    Object.fromEntries(
      described.map((one) => [
        machinePrefix + one.name,
        Machine.layer({ ...one, path: databaseFile(id, one.name), isInThread: true })
      ])
    )
  let draw = { value: 0, state: seed >>> 0 }
  const seeds = (length: number): Uint8Array =>
    Uint8Array.from({ length }, () => (draw = Random.nextInt(draw.state, { min: 0, max: 256 })).value)
  const program: Program = {
    stateMachine: Layer.unwrap(
      Effect.map(StartingNode, (id) => Store.layerWithMachines({ ...machines, ...machinesOf(id) }))
    ),
    databaseFile,
    prepare: (given) => {
      const client = { ...given, seeds }
      const migrating = Effect.provideService(migrate(client, client), References.MinimumLogLevel, "Warn")
      return Effect.as(Effect.forkScoped(migrating), { ...client, ownDatabases: own("the test cluster", migrationsMs) })
    }
  }
  return program
})

export const make = (options: Options): Effect.Effect<Program, never, Scope.Scope> => {
  const { databases, machines, stateMachine } = options
  if (stateMachine !== undefined && (databases ?? machines) !== undefined) {
    const message = "databases and machines run beside the key-value store, so leave out stateMachine"
    throw new SettingsError({ message })
  }
  return databases !== undefined ? withDatabases(databases, options) : Effect.succeed({
    stateMachine: stateMachine ?? Store.layerWithMachines(machines ?? {}),
    databaseFile: (_, name) => noDatabase(name),
    prepare: Effect.succeed
  })
}
