/**
 * A process with workers of a job queue. Its arguments are the URLs of the cluster, as JSON.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import { layerPersistedQueueStore } from "../src/features/queue/PersistedQueueStore.ts"
import * as RaftClientHttp from "../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../src/layers/kv/KeyValueClient.ts"
import * as Rounds from "./rounds.ts"

/** Provides queues on the cluster with these URLs. */
export const layer = (endpoints: ReadonlyArray<string>) =>
  PersistedQueue.layer.pipe(
    Layer.provide(layerPersistedQueueStore()),
    Layer.provide(KeyValueClient.KeyValueClient.layer),
    Layer.provide(RaftClientHttp.layer({ endpoints, deadlineMs: 20_000 }))
  )

export const queueOf = (name: string) => PersistedQueue.make({ name, schema: Schema.String })

const program = Effect.gen(function*() {
  const queue = yield* queueOf("bench")
  yield* Rounds.answer((round: Rounds.Timing) => Rounds.measure(round, () => queue.take(() => Effect.void)))
})

if (import.meta.main) {
  NodeRuntime.runMain(program.pipe(
    Effect.provide(layer(JSON.parse(process.argv[2] ?? "[]"))),
    Effect.provideService(References.MinimumLogLevel, "Warn")
  ))
}
