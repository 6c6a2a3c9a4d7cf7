/** The message storage of Effect Cluster, in the form that `MessageStorage.makeEncoded` takes. */
import { EntityNotAssignedToRunner } from "effect/cluster/ClusterError"
import * as EntityAddress from "effect/cluster/EntityAddress"
import * as EntityId from "effect/cluster/EntityId"
import * as EntityType from "effect/cluster/EntityType"
import type * as Envelope from "effect/cluster/Envelope"
import type * as MessageStorage from "effect/cluster/MessageStorage"
import * as ShardId from "effect/cluster/ShardId"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Inboxes } from "./Inboxes.ts"
import { lastReply, type Mail, waitsForClient } from "./Mail.ts"
import { MessageRemoval } from "./MessageRemoval.ts"
import { MessageWrites } from "./MessageWrites.ts"
import { persistent } from "./StorageErrors.ts"

const together = { concurrency: 128 } as const

/**
 * Fails `saveReply` when another runner owns the request's shard. The storage's types don't list
 * this error, but entities handle it by leaving the request to the shard's owner. After a
 * `PersistenceError`, they would run the request again.
 */
const notAssigned = ({ entityId, entityType, shardId }: Envelope.PartialRequestEncoded["address"]) =>
  Effect.fail(
    new EntityNotAssignedToRunner({
      address: EntityAddress.make({
        shardId: ShardId.make(shardId.group, shardId.id),
        entityType: EntityType.make(entityType),
        entityId: EntityId.make(entityId)
      })
    }) as never
  )

/** Returns a request if its entity has yet to process it, even if it was already delivered. */
const unprocessed = Effect.fnUntraced(function*(mail: Mail, requestId: string, now: number) {
  const [request, replies] = yield* Effect.all([mail.request(requestId), mail.replies(requestId)], together)
  if (request === undefined || (request.deliverAt ?? now) > now) return []
  if (replies.exit !== undefined || waitsForClient(replies)) return []
  return [{ envelope: request.envelope, lastSentReply: Option.fromNullishOr(lastReply(replies)) }]
})

export const make = (
  mail: Mail,
  inboxes = new Inboxes(mail),
  removal = new MessageRemoval(mail, inboxes)
): MessageStorage.Encoded => {
  const writes = new MessageWrites(mail, inboxes)

  return {
    saveEnvelope: ({ deliverAt, envelope, primaryKey }) =>
      persistent(
        envelope._tag === "Request"
          ? writes.saveRequest(envelope, primaryKey, deliverAt)
          : writes.saveOther(envelope)
      ),
    saveReply: (reply) =>
      Effect.flatMap(
        persistent(writes.saveReply(reply)),
        (address) => address === undefined ? Effect.void : notAssigned(address)
      ),
    clearReplies: (requestId, options) =>
      persistent(removal.clearReplies(String(requestId), options?.expectedReplyId?.toString())),
    requestIdForPrimaryKey: (primaryKey) =>
      persistent(Effect.map(
        mail.store.get(mail.keys.byPrimaryKey(primaryKey)),
        Option.map(({ value }) => Snowflake.Snowflake(new TextDecoder().decode(value)))
      )),
    requestsForAddress: ({ address, tag }) =>
      persistent(Effect.map(removal.requestsOf(address, tag), (requests) => requests.map(({ envelope }) => envelope))),
    repliesFor: (requestIds) =>
      persistent(
        Effect.map(
          Effect.forEach(requestIds, (id) => mail.replies(id), together),
          (found) =>
            found.flatMap(({ acknowledged, chunks, exit }) => [
              ...chunks.filter(({ id }) => !acknowledged.has(id)),
              ...(exit === undefined ? [] : [exit])
            ])
        )
      ),
    repliesForUnfiltered: (requestIds) =>
      persistent(
        Effect.map(
          Effect.forEach(requestIds, (id) => mail.replies(id), together),
          (found) => found.flatMap(({ chunks, exit }) => [...chunks, ...(exit === undefined ? [] : [exit])])
        )
      ),
    unprocessedMessages: (shards, now, options) => persistent(inboxes.read(shards, now, options)),
    unprocessedMessagesById: (ids, now) =>
      persistent(
        Effect.map(Effect.forEach(ids, (id) => unprocessed(mail, String(id), now), together), (found) => found.flat())
      ),
    resetRequests: (ids) => Effect.sync(() => inboxes.releaseRequests(new Set(ids.map(String)))),
    resetAddresses: (addresses) => Effect.sync(() => inboxes.releaseAddresses(addresses)),
    resetShards: (shards) => Effect.sync(() => inboxes.releaseShards(new Set(shards))),
    clearAddress: (address) =>
      persistent(
        Effect.flatMap(
          removal.requestsOf(address),
          (requests) => Effect.forEach(requests, (request) => removal.clear(request), { ...together, discard: true })
        )
      ),
    deleteProcessed: ({ completedBefore, entityType, limit }) =>
      persistent(removal.deleteProcessed(entityType, completedBefore, limit)),
    withTransaction: (effect) => mail.withTransaction(effect)
  }
}
