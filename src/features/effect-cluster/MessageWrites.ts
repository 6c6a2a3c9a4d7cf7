/** Saves messages and replies. A request and its reply take one entry of the log each. */
import type * as Envelope from "effect/cluster/Envelope"
import { SaveResultEncoded } from "effect/cluster/MessageStorage"
import type * as Reply from "effect/cluster/Reply"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { ordered } from "./ClusterKeys.ts"
import type { Inboxes } from "./Inboxes.ts"
import {
  acknowledgementKey,
  chunkKey,
  exitKey,
  formatShard,
  lastReply,
  type Mail,
  requestKey,
  requestPlace,
  type StoredRequest
} from "./Mail.ts"
import { ReplyExists } from "./StorageErrors.ts"

/** Returns the parts of an address as `Envelope.primaryKeyByAddress` joins them. */
export const addressText = (
  { entityId, entityType }: { readonly entityType: string; readonly entityId: string },
  tag?: string
): string => `${entityType}/${entityId}/${tag === undefined ? "" : `${tag}/`}`

export class MessageWrites {
  readonly #mail: Mail
  readonly #inboxes: Inboxes

  constructor(mail: Mail, inboxes: Inboxes) {
    this.#mail = mail
    this.#inboxes = inboxes
  }

  saveRequest(envelope: Envelope.PartialRequestEncoded, primaryKey: string | null, deliverAt: number | null) {
    return Effect.gen({ self: this }, function*() {
      const { keys } = this.#mail
      const { requestId } = envelope
      const index = primaryKey === null
        ? keys.byId(addressText(envelope.address, envelope.tag), requestId)
        : keys.byPrimaryKey(primaryKey)
      const shard = formatShard(envelope)
      const request = JSON.stringify({ envelope, index, deliverAt } satisfies StoredRequest)
      const puts = [
        [requestKey(keys.mail(requestId)), request],
        [index, requestId],
        [`${keys.waiting(shard, requestId)}r`, request],
        [keys.shard(shard).head, ""]
      ] as const
      while (!(yield* this.#mail.commit({ missing: [index], puts }))) {
        const originalId = yield* this.#mail.text(index)
        // The earlier request with this index key has been deleted meanwhile, so try again.
        if (originalId === undefined) continue
        return SaveResultEncoded.Duplicate({
          originalId: Snowflake.Snowflake(originalId),
          lastReceivedReply: Option.fromNullishOr(lastReply(yield* this.#mail.replies(originalId)))
        })
      }
      yield* this.#mail.afterCommit(() => this.#inboxes.announce(requestId, shard))
      return SaveResultEncoded.Success()
    })
  }

  /**
   * Saves a client's acknowledgement of a chunk, or its interruption of a request. Writes nothing
   * if the request is no longer stored.
   */
  saveOther(envelope: Envelope.AckChunkEncoded | Envelope.InterruptEncoded) {
    return Effect.gen({ self: this }, function*() {
      const { keys } = this.#mail
      const all = keys.mail(envelope.requestId)
      const shard = formatShard(envelope)
      const inbox = keys.waiting(shard, envelope.requestId)
      const acknowledged = envelope._tag === "AckChunk"
        ? [[acknowledgementKey(all, envelope.replyId), envelope.replyId] as const]
        : []
      const isOpen = yield* this.#mail.commit({
        exists: [requestKey(all)],
        missing: [exitKey(all)],
        puts: [
          ...acknowledged,
          // Acknowledgements overwrite each other under one key, because only the latest matters.
          [envelope._tag === "AckChunk" ? `${inbox}a` : `${inbox}i${ordered(envelope.id)}`, JSON.stringify(envelope)],
          [keys.shard(shard).head, ""]
        ]
      })
      if (!isOpen && acknowledged.length > 0) {
        yield* this.#mail.commit({ exists: [requestKey(all)], puts: acknowledged })
      }
      return SaveResultEncoded.Success()
    })
  }

  /** Saves a reply. If another runner owns the shard, returns the request's address instead. */
  saveReply(reply: Reply.Encoded) {
    return Effect.gen({ self: this }, function*() {
      const { keys } = this.#mail
      const { requestId } = reply
      const place = this.#inboxes.placeOf(requestId) ?? requestPlace(yield* this.#mail.request(requestId))
      if (place === undefined) return undefined
      const all = keys.mail(requestId)
      const { entityType, index, shard } = place
      const inbox = keys.waiting(shard, requestId)
      const value = JSON.stringify(reply)
      const isSaved = yield* this.#mail.commit({
        exists: [requestKey(all)],
        missing: [exitKey(all)],
        shards: [shard],
        ...(reply._tag === "Chunk"
          ? { puts: [[chunkKey(all, reply.id), value], [`${inbox}s`, ""]] }
          : {
            puts: [[exitKey(all), value], [`${keys.done(entityType)}${ordered(reply.id)}`, `${requestId} ${index}`]],
            deletes: [inbox]
          })
      })
      if (!isSaved) return yield* this.#explain(reply)
      if (reply._tag === "WithExit") yield* this.#mail.afterCommit(() => this.#inboxes.forget(requestId))
      return undefined
    })
  }

  /**
   * Finds out why a reply was not saved. Returns the request's address if another runner owns its
   * shard. Fails if the request already has a different final reply. Returns `undefined` if this
   * very reply is stored, or if the request is gone.
   */
  #explain(reply: Reply.Encoded) {
    return Effect.gen({ self: this }, function*() {
      const { exit } = yield* this.#mail.replies(reply.requestId)
      if (exit?.id === reply.id) return undefined
      if (exit !== undefined) return yield* new ReplyExists({ requestId: reply.requestId })
      return (yield* this.#mail.request(reply.requestId))?.envelope.address
    })
  }
}
