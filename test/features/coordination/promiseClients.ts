/** Clients without Effect, and a server on loopback for them. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as TransportMemory from "../../../src/layers/peer/TransportMemory.ts"
import * as StorageMemory from "../../../src/layers/storage/StorageMemory.ts"
import { connect, type TitanClient } from "../../../src/promise.ts"
import * as RaftNode from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

/** Has a new disk each time, because the files of a worker share this module. */
const Node = Layer.suspend(() =>
  RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }).pipe(Layer.provide([
    StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "c", nodeId: "n1" }) }),
    TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
    KeyValueStore.layer
  ]))
)

/**
 * Runs `use` with two clients of a real node, and with a function that counts its open
 * subscriptions.
 */
export const withClients = (
  use: (one: TitanClient, other: TitanClient, subscriptions: () => number) => Promise<void>
) =>
  Effect.gen(function*() {
    const node = yield* RaftNode.RaftNode
    let open = 0
    const counted = Effect.acquireRelease(Effect.sync(() => open++), () => Effect.sync(() => open--))
    const service: typeof node = {
      ...node,
      subscribe: (request) => Stream.unwrap(Effect.as(counted, node.subscribe(request)))
    }
    const url = yield* FakeNode.serve({ ...FakeNode.make(), service }, ClientHttp.layer({ urlOf: () => undefined }))
    yield* Effect.promise(async () => {
      await using one = connect({ endpoints: [url] })
      await using other = connect({ endpoints: [url] })
      await use(one, other, () => open)
    })
  }).pipe(Effect.provide(Node))

/** Returns a promise, and the function that resolves it. */
export const latch = (): { readonly promise: Promise<void>; readonly resolve: () => void } => {
  const opened = Deferred.makeUnsafe<void>()
  return {
    promise: Effect.runPromise(Deferred.await(opened)),
    resolve: () => void Deferred.doneUnsafe(opened, Effect.void)
  }
}
