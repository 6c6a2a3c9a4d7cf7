/**
 * Keeps counters from repeating numbers after a restore or a recovery.
 *
 * A backup lacks the numbers that were given out after it, and even whole counters. So the client
 * adds a *base* to every counter, which follows from the revision at which the cluster's timeline
 * began. That revision rises from each cluster to the next (`Succession.ts`).
 */
import * as Effect from "effect/Effect"
import * as StoreAccess from "../../layers/kv/client/StoreAccess.ts"
import type * as Txn from "../../layers/kv/client/Txn.ts"
import type { Timeline } from "../../layers/kv/full-path/Messages.ts"
import type * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import * as RestoredId from "../../layers/wire/RestoredId.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type { RequestError } from "./RequestError.ts"

/**
 * The first revisions of successive clusters rise by at least 32,768 a second. With this factor, a
 * counter may average a million numbers a second. A base stays below 2⁵², so numbers stay exact.
 */
const numbersPerRevision = 32

/**
 * A cluster that Titan 0.7.0 or earlier has restored gets no base, because its numbers may be in
 * columns of 32 bits, and a later jump would prevent no repetition.
 */
const baseOf = ({ clusterId, revision }: Timeline): number =>
  RestoredId.hasPresentFormat(clusterId) ? numbersPerRevision * revision : 0

/** The latest timeline that each client has seen. */
const timelines = new WeakMap<RaftClient["Service"], Timeline | undefined>()

export interface Written<A> {
  readonly result: A
  readonly base: number
}

/**
 * Runs a transaction on a counter, and returns its result with the base. The command names the
 * timeline, so that a client that outlives a restore never adds the base of another cluster.
 */
export const write = Effect.fnUntraced(function*<A>(
  store: KeyValueClient.Service,
  txn: Txn.Operation<A>
): Effect.fn.Return<Written<A>, RequestError> {
  const client: RaftClient["Service"] | undefined = Reflect.get(store, StoreAccess.connection)
  if (client === undefined) return yield* StoreAccess.malformed("a counter needs a store from KeyValueClient.make")
  const direct = StoreAccess.direct(client)
  const operation = yield* Effect.mapError(Effect.fromResult(txn.operation), StoreAccess.malformed)
  const command = { _tag: "Write", operation } as const
  let timeline = timelines.get(client) ?? (yield* StoreAccess.on(client).timeline)
  while (true) {
    timelines.set(client, timeline)
    const answer = yield* direct.write(
      timeline === undefined ? command : { _tag: "InTimeline", timeline: timeline.id, command },
      ["Done", "Timeline"]
    ).pipe(
      // Read the timeline again next time, because a cluster that has none yet refuses the command.
      Effect.tapError(() => Effect.sync(() => timelines.delete(client)))
    )
    if (answer._tag === "Done") return { result: txn.resultOf(answer.result), base: timeline ? baseOf(timeline) : 0 }
    timeline = answer.timeline
  }
})
