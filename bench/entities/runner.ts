/**
 * A runner of Effect Cluster with one kind of entity, which counts its requests. Every request is
 * persisted: the storage has the request before an entity gets it, and the reply before the sender
 * does.
 *
 * The runner also sends requests, to entities on all runners. `Setup`, as JSON in the first
 * argument, decides where the cluster stores its data.
 */
import * as NodeClusterSocket from "@effect/platform-node/NodeClusterSocket"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as PgClient from "@effect/sql-pg/PgClient"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import type { Sharding } from "effect/cluster/Sharding"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as References from "effect/References"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as EffectCluster from "../../src/features/effect-cluster/EffectCluster.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as Rounds from "../harness/rounds.ts"

export type Setup = { readonly port: number } & Place

/** The URL of a database, or the URLs of Titan's servers. */
export type Place = { readonly postgres: string } | { readonly titan: ReadonlyArray<string> }

export interface Round extends Rounds.Timing {
  readonly entities: number
}

const Add = Rpc.make("Add", {
  payload: { amount: Schema.Int },
  success: Schema.Int
}).annotate(ClusterSchema.Persisted, true)

const Account = Entity.make("Account", [Add])

const AccountLive = Account.toLayer(Effect.sync(() => {
  let total = 0
  return Account.of({ Add: ({ payload }) => Effect.sync(() => total += payload.amount) })
}))

const setup: Setup = JSON.parse(process.argv[2] ?? "")

const shardingConfig = { runnerAddress: Option.some(RunnerAddress.make("127.0.0.1", setup.port)) }

const Cluster: Layer.Layer<Sharding, unknown> = "postgres" in setup
  ? NodeClusterSocket.layer({ storage: "sql", shardingConfig }).pipe(
    Layer.provide(PgClient.layer({ url: Redacted.make(setup.postgres) }))
  )
  : NodeClusterSocket.layer({ storage: "byo", shardingConfig }).pipe(
    Layer.provide(EffectCluster.layerStorage()),
    Layer.provide(KeyValueClient.layer),
    Layer.provide(RaftClientHttp.layer({ endpoints: setup.titan }))
  )

const program = Effect.gen(function*() {
  const account = yield* Account.client
  yield* Rounds.answer((round: Round) =>
    Rounds.measure(round, () => account(`account-${Math.floor(Math.random() * round.entities)}`).Add({ amount: 1 }))
  )
})

NodeRuntime.runMain(program.pipe(
  Effect.provide(Layer.provideMerge(AccountLive, Cluster)),
  Effect.provideService(References.MinimumLogLevel, "Warn")
))
