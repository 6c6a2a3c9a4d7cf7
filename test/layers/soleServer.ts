/**
 * A server that is the only member of its cluster, on a real directory, for tests of new and
 * recovered clusters.
 */
import { assert } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { ofVoters } from "../../src/domain/Configuration.ts"
import * as Store from "../../src/features/KeyValueStore.ts"
import * as TransportMemory from "../../src/layers/peer/TransportMemory.ts"
import * as LostQuorum from "../../src/layers/storage/backups/LostQuorum.ts"
import * as StorageFile from "../../src/layers/storage/StorageFile.ts"
import * as Connection from "../../src/services/client/Connection.ts"
import { IsPlanned } from "../../src/services/node/snapshots/FinalSnapshot.ts"
import * as RaftClient from "../../src/services/RaftClient.ts"
import * as RaftNode from "../../src/services/RaftNode.ts"
import type { StateMachine } from "../../src/services/StateMachine.ts"
import { Storage } from "../../src/services/Storage.ts"
import { session, writeOf } from "../contracts/storage.ts"

const segmentBytes = 1 << 14

const storageOf = (directory: string) => StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes })

/** Starts a server that is the only member of its cluster. `stop` takes no snapshot. */
export const start = Effect.fnUntraced(function*(
  directory: string,
  stateMachine: Layer.Layer<StateMachine> = Store.layer,
  wrap: (storage: Storage["Service"]) => Storage["Service"] = (storage) => storage
) {
  const scope = yield* Scope.make()
  const node = RaftNode.layer({ configuration: ofVoters(["n1"]) }).pipe(Layer.provide([
    Layer.provide(Layer.effect(Storage, Effect.map(Storage, wrap)), storageOf(directory)),
    TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" }),
    Layer.succeed(IsPlanned, false),
    stateMachine
  ]))
  const context = yield* Effect.onError(Layer.buildWithScope(node, scope), () => Scope.close(scope, Exit.void))
  return { node: Context.get(context, RaftNode.RaftNode), stop: Scope.close(scope, Exit.void) }
})

export type Server = Effect.Success<ReturnType<typeof start>>

/** Creates a client of the server that is currently running. */
export const clientOf = (server: () => Server | undefined) =>
  RaftClient.make({ endpoints: ["n1"] }, () =>
    Effect.suspend(() => {
      const up = server()
      return up === undefined
        ? Effect.fail(new RaftClient.Unreachable({ reason: "it is down" }))
        : Effect.succeed(Connection.ofNode(up.node, () => undefined))
    }))

/**
 * Makes the stopped server a member of a cluster of three, as if it had been one from the
 * beginning, and recovers it.
 */
export const recover = (directory: string) =>
  Effect.scoped(Effect.gen(function*() {
    const three = { _tag: "Configuration", configuration: ofVoters(["n1", "n2", "n3"]) } as const
    yield* session(
      storageOf(directory),
      (storage, { entries, hardState: { term }, prev }) =>
        storage.persist(writeOf([{ term, index: (entries.at(-1) ?? prev).index + 1, payload: three }]))
    )
    const found = yield* LostQuorum.examine(directory)
    return found._tag === "Member" ? yield* LostQuorum.recover(found, { segmentBytes }) : assert.fail(found._tag)
  }))

/** Returns the sessions and the state of the state machine in the latest snapshot. */
export const latestSnapshot = ({ node }: Server) =>
  Effect.scoped(Effect.gen(function*() {
    const reader = yield* node.openSnapshot
    if (reader === undefined) return assert.fail("no snapshot")
    return { last: reader.snapshot.last, content: Buffer.concat([...yield* Stream.runCollect(reader.content)]) }
  }))
