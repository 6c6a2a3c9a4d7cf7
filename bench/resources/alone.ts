/**
 * A one-node cluster in this process, with the key-value store and its data on disk.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { randomBytes } from "node:crypto"
import { ofVoters } from "../../src/domain/Configuration.ts"
import type { Settings } from "../../src/domain/Settings.ts"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as Store from "../../src/features/KeyValueStore.ts"
import * as TransportMemory from "../../src/layers/peer/TransportMemory.ts"
import * as StorageFile from "../../src/layers/storage/StorageFile.ts"
import * as RaftNode from "../../src/services/RaftNode.ts"

export const nodeId = "n1"

/** Starts a node and waits until it is the leader. It stops when the scope closes. */
export const start = Effect.fnUntraced(function*(directory: string, settings: Partial<Settings> = {}) {
  const layer = RaftNode.layer({ configuration: ofVoters([nodeId]), settings }).pipe(Layer.provide([
    StorageFile.layer({ directory, clusterId: "bench", nodeId }),
    TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: nodeId }),
    Store.layer
  ]))
  const node = Context.get(yield* Layer.build(layer), RaftNode.RaftNode)
  yield* node.status.pipe(
    Effect.filterOrFail(({ role }) => role === "Leader", () => "not yet"),
    Effect.retry(Schedule.spaced("5 millis")),
    Effect.orDie
  )
  return node
})

/** Random bytes, long enough for millions of different values. */
const random = new Uint8Array(randomBytes(1 << 20))

/** Returns the `n`th command of a series; each puts `valueBytes` random bytes. */
export const put = (key: string, n: number, valueBytes: number): Protocol.Command => {
  const from = (n * 7919) % (random.length - valueBytes)
  return { _tag: "Put", key, value: random.subarray(from, from + valueBytes) }
}

const inFlight = 512

/**
 * Puts `commandOf(from)` … `commandOf(to - 1)` as fast as the node accepts them. A failed put ends
 * the benchmark.
 */
export const putAll = (
  node: RaftNode.RaftNode["Service"],
  options: { readonly from: number; readonly to: number; readonly commandOf: (n: number) => Protocol.Command }
): Effect.Effect<void> => {
  const store = Protocol.wire.on(node)
  let n = options.from
  const caller = Effect.gen(function*() {
    while (n < options.to) yield* store.propose(options.commandOf(n++))
  })
  return Effect.all(Array.from({ length: inFlight }, () => caller), { concurrency: "unbounded", discard: true }).pipe(
    Effect.orDie
  )
}

export const memory = () => {
  const { external, heapUsed, rss } = process.memoryUsage()
  return { heapBytes: heapUsed, externalBytes: external, rssBytes: rss }
}

export const mib = (bytes: number): string => (bytes / (1 << 20)).toFixed(0)
