/**
 * The release of level 1 has only Effect's `PersistedQueue`. Other processes don't load this
 * module, so that they start faster.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import type { Version } from "../releases.ts"
import { deadlineMs, indexOf } from "./Application.ts"

export const offer = async (name: string, release: Version, endpoints: ReadonlyArray<string>): Promise<void> => {
  const { KeyValueClient, Persistence, RaftClientHttp } = await indexOf(release)
  const layer = PersistedQueue.layer.pipe(
    Layer.provide(Persistence.layerPersistedQueueStore()),
    Layer.provide(KeyValueClient.KeyValueClient.layer),
    Layer.provide(RaftClientHttp.layer({ endpoints, deadlineMs }))
  )
  const offering = Effect.flatMap(
    PersistedQueue.make({ name, schema: Schema.String }),
    (queue) => queue.offer("offered")
  )
  await Effect.runPromise(Effect.provide(offering, layer))
}
