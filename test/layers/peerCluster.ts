/** Runs whole nodes on 127.0.0.1, each with a transport, an HTTP server and a disk in memory. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import type { Configuration } from "../../src/domain/Configuration.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import type { Settings } from "../../src/domain/Settings.ts"
import * as Store from "../../src/features/KeyValueStore.ts"
import type * as TransportHttp from "../../src/layers/peer/TransportHttp.ts"
import * as StorageMemory from "../../src/layers/storage/StorageMemory.ts"
import * as RaftNode from "../../src/services/RaftNode.ts"
import { Storage } from "../../src/services/Storage.ts"
import { Transport } from "../../src/services/Transport.ts"
import { startNode } from "./peerNode.ts"

interface Options {
  readonly id: NodeId
  readonly urls: Map<NodeId, string>
  readonly disk: StorageMemory.Disk
  readonly layer: typeof TransportHttp.layer
  readonly port?: number
}

/**
 * Starts the network side of a node. Call `run` to start the node itself, once all addresses are
 * known.
 */
export const prepare = Effect.fnUntraced(function*({ disk, id, layer, port, urls }: Options) {
  const storage = yield* Layer.build(StorageMemory.layer({ disk }))
  const shared = Layer.succeed(Storage, Context.get(storage, Storage))
  const { url, ...transport } = yield* startNode({
    id,
    urls,
    layer,
    storage: shared,
    ...(port === undefined ? {} : { port })
  })
  const run = Effect.fnUntraced(function*(configuration: Configuration, settings: Partial<Settings> = {}) {
    const node = RaftNode.layer({ configuration, settings }).pipe(
      Layer.provide([Store.layer, shared, Layer.succeed(Transport, Transport.of(transport))])
    )
    return Context.get(yield* Layer.build(node), RaftNode.RaftNode)
  }, Effect.orDie)
  return { id, url, transport, run }
}, Effect.orDie)

/** Polls the status of `node` until `isWanted` returns true, and returns it. */
export const statusWhen = (node: RaftNode.Service, isWanted: (status: RaftNode.Status) => boolean) =>
  Effect.repeat(node.status, { until: isWanted, schedule: Schedule.spaced(20) })
