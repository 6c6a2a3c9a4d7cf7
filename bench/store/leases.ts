/** Holds many leases beside a load. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"

export const clientOf = (endpoints: ReadonlyArray<string>) =>
  Effect.map(
    Layer.build(RaftClientHttp.layer({ endpoints, deadlineMs: 20_000 })),
    (context) => KeyValueClient.make(Context.get(context, RaftClient))
  )

export type Store = Effect.Success<ReturnType<typeof clientOf>>

/** Keeps a lease of each store until the scope closes. Counts those that are lost. */
export const hold = Effect.fnUntraced(function*(stores: ReadonlyArray<Store>) {
  const lost = { count: 0 }
  // Clients renew three times in the time to live.
  const held = yield* Effect.forEach(stores, (store) => store.lease({ ttl: "3 seconds" }), { concurrency: 200 })
  for (const lease of held) {
    yield* Effect.forkScoped(Effect.catch(lease.lost, () => Effect.sync(() => lost.count++)))
  }
  return lost
})
