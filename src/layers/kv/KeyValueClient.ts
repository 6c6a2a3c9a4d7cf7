/**
 * The typed client of the key-value store. It works over any `RaftClient`, in another process or in
 * the node's own.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import * as KeyOperations from "./client/KeyOperations.ts"
import * as Lease from "./client/Lease.ts"
import * as Ranges from "./client/Ranges.ts"
import type { Service } from "./client/Service.ts"
import * as StoreAccess from "./client/StoreAccess.ts"
import * as TypedValues from "./client/TypedValues.ts"
import * as Watch from "./client/Watch.ts"
import * as WatchStart from "./client/WatchStart.ts"

export type { Condition, Reading } from "./Arguments.ts"
export type { Entry, Key, KeyRange } from "./client/KeyRange.ts"
export {
  type Lease,
  LeaseLost,
  type LeaseOptions,
  type LeaseRef,
  type Leases,
  type LeaseStatus
} from "./client/Lease.ts"
export type { ReadableValue } from "./client/ReadableValue.ts"
export type {
  Description,
  GetOptions,
  Listing,
  PutOptions,
  Service,
  Timeline,
  TypedChange,
  TypedEntry,
  TypedStore,
  Value
} from "./client/Service.ts"
export * from "./client/StoreErrors.ts"
export type { Change, Changes, Delete, Put, WatchError, WatchOptions } from "./client/Watch.ts"

/**
 * The key-value store of a cluster.
 *
 * **Details**
 *
 * Writes are applied once, however often the client has to send them. Reads are linearizable unless
 * another consistency is requested. Keys are text of 1 to 4,096 bytes. Values are bytes or text, by
 * default up to 1 MiB.
 *
 * **Example** (Conditional writes in a cluster of one)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import {
 *   Configuration,
 *   KeyValueClient,
 *   KeyValueStore,
 *   RaftClient,
 *   RaftNode,
 *   StorageMemory,
 *   TransportMemory
 * } from "titan-raft"
 *
 * const Node = RaftNode.layer({ configuration: Configuration.ofVoters(["n1"]) }).pipe(Layer.provide([
 *   StorageMemory.layer({ disk: StorageMemory.makeDisk({ clusterId: "example", nodeId: "n1" }) }),
 *   TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
 *   KeyValueStore.layer
 * ]))
 *
 * const program = Effect.gen(function*() {
 *   const store = yield* KeyValueClient.KeyValueClient
 *   const { revision } = yield* store.put("greeting", "hello")
 *   yield* store.put("greeting", "hello again", { ifRevision: revision })
 *   const late = yield* Effect.flip(store.put("greeting", "too late", { ifRevision: revision }))
 *   return late._tag
 * })
 *
 * const Live = KeyValueClient.KeyValueClient.layer.pipe(Layer.provide(RaftClient.layerNode()), Layer.provide(Node))
 *
 * await Effect.runPromise(Effect.provide(program, Live)) // => "RevisionMismatch"
 * ```
 *
 * @see `RaftClientHttp.layer` for a cluster elsewhere
 * @category services
 * @since 0.1.0
 */
export class KeyValueClient extends Context.Service<KeyValueClient, Service>()("titan/kv/Client") {
  /** The key-value store over the provided `RaftClient`. It is built once for each such client. */
  static readonly layer: Layer.Layer<KeyValueClient, never, RaftClient> = layerPer(
    RaftClient,
    () => Layer.effect(KeyValueClient, Effect.map(RaftClient, (client) => make(client)))
  )
}

/**
 * Creates a client for the key-value store of the cluster that `client` connects to. The servers
 * must run `KeyValueStore`.
 *
 * **When to use**
 *
 * Use if you already have a `RaftClient`, for example from a `TestCluster`. `KeyValueClient.layer`
 * provides the same client as a service.
 *
 * **Example** (Using your own client)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { KeyValueClient, RaftClient } from "titan-raft"
 *
 * const greet = Effect.gen(function*() {
 *   const store = KeyValueClient.make(yield* RaftClient.RaftClient)
 *   return yield* store.put("greeting", "hello")
 * })
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (client: RaftClient["Service"]): Service => WatchStart.orderingWrites(client, storeOn)

const storeOn = (client: RaftClient["Service"]): Service => {
  const store = StoreAccess.on(client)
  const hooks = TestHooks.ofClient(client)
  const self: Service = KeyValueClient.of({
    ...KeyOperations.make(client, store),
    ...Ranges.make(store),
    timeline: Effect.map(
      store.timeline,
      (present) => present && { id: present.id, revision: present.revision, timeMs: present.timeMs }
    ),
    watch: (keys, options) => Watch.changes(client, keys, options),
    watchRevisions: (keys, options) => Watch.revisions(client, keys, options),
    leaderTimeMs: Lease.leaderTimeMs(store),
    lease: Lease.scoped(store, hooks),
    leases: Lease.leases(store),
    schema: (schema) => TypedValues.make(self, TypedValues.formatOf(schema))
  })
  return Object.assign(TestHooks.attach(self, hooks), { [StoreAccess.connection]: client })
}
