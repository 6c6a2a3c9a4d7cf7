/** Adds the SQL databases to a server. Loads the code for them only if there are some. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Machines } from "../features/KeyValueStore.ts"
import type { Described } from "../features/sql/server/Databases.ts"
import type * as RaftClientHttp from "../layers/client-protocol/RaftClientHttp.ts"
import * as RaftClient from "../services/RaftClient.ts"
import type { RaftNode, SettingsError } from "../services/RaftNode.ts"
import * as EmbeddedClient from "./ports/EmbeddedClient.ts"
import * as LocalSql from "./ports/LocalSql.ts"
import type * as Security from "./security/Security.ts"
import * as ServerTransport from "./ServerTransport.ts"
import type { Cluster } from "./settings/ClusterSettings.ts"

export interface Options {
  readonly cluster: Cluster
  readonly directory: string
  readonly security: Pick<Security.Open, "tls">
  readonly databases?: ReadonlyArray<Described> | undefined
  /**
   * The token that this server uses to send its migrations to the leader, if that is another
   * server.
   */
  readonly token?: RaftClientHttp.Security["token"]
}

export interface SqlDatabases {
  readonly machines: Machines
  readonly local: Layer.Layer<LocalSql.LocalSql>
  /** Applies the migrations in the background. */
  readonly migrating: Layer.Layer<never, SettingsError, RaftNode | ServerTransport.Peers>
  /**
   * Wraps the client of the program around this server, so that its SQL statements wait until the
   * migrations are applied.
   */
  readonly forProgram: (client: RaftClient.RaftClient["Service"], deadlineMs?: number) => typeof client
}

const none: SqlDatabases = {
  machines: {},
  local: LocalSql.layer(new Map()),
  migrating: Layer.empty,
  forProgram: (client) => client
}

/**
 * The deadline for the requests that the migration code sends to this server, in milliseconds. It
 * is shorter than a client's default deadline. So a SQL statement that waits for the migrations can
 * still report why they are delayed before the statement's own deadline passes.
 */
const localDeadlineMs = 3000

const clientOf = <E, R>(layer: Layer.Layer<RaftClient.RaftClient, E, R>) =>
  Effect.flatMap(Layer.build(Layer.fresh(layer)), (services) => Effect.provide(RaftClient.RaftClient, services))

/** Creates the layers and the client wrapper that one run of a server needs for its databases. */
export const open = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<SqlDatabases> {
  const { cluster, databases = [], directory, security: { tls }, token } = options
  if (databases.length === 0) return none
  const Databases = yield* Effect.promise(() => import("../features/sql/server/Databases.ts"))
  const { machines, migrate, opened, own } = Databases.make(databases, directory)
  const migrating = Effect.gen(function*() {
    const toLeader = yield* clientOf(EmbeddedClient.layer(cluster, tls, yield* ServerTransport.urlOf, { token }))
    yield* migrate(toLeader, yield* clientOf(RaftClient.layerNode({ deadlineMs: localDeadlineMs })))
  }).pipe(Effect.scoped, Effect.tapDefect(Effect.logError), Effect.annotateLogs({ node: cluster.id }))
  return {
    machines,
    local: LocalSql.layer(opened),
    migrating: Layer.effectDiscard(Effect.forkScoped(migrating)),
    forProgram: (client, deadlineMs) => ({ ...client, ownDatabases: own(cluster.url, deadlineMs) })
  }
})
