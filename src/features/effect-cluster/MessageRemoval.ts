/** Finds and deletes the requests of an address, resets requests, and deletes completed ones. */
import type * as Envelope from "effect/cluster/Envelope"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Txn from "../../layers/kv/client/Txn.ts"
import { ordered } from "./ClusterKeys.ts"
import type { Inboxes } from "./Inboxes.ts"
import { exitKey, formatShard, lastReply, type Mail, requestKey, type StoredRequest } from "./Mail.ts"
import { addressText } from "./MessageWrites.ts"

/** The most requests that one transaction deletes. Each needs five of its 128 operations. */
const deletedPerTxn = 25

interface Address {
  readonly entityType: string
  readonly entityId: string
}

const decoder = new TextDecoder()

const isAt = ({ address }: Envelope.PartialRequestEncoded, { entityId, entityType }: Address): boolean =>
  address.entityType === entityType && address.entityId === entityId

/**
 * Returns the lowest reply id that can have this timestamp, encoded as in keys. Reply ids are
 * snowflake ids, whose upper bits hold their time.
 */
const cutoff = (timestamp: number): string => {
  const range = 2 ** 41
  const sinceEpoch = Math.min(Math.max(Math.ceil(timestamp) - Snowflake.constEpochMillis, -range), range - 1)
  return ordered(BigInt(Number.isNaN(sinceEpoch) ? -range : sinceEpoch) << 22n)
}

export class MessageRemoval {
  readonly #mail: Mail
  readonly #inboxes: Inboxes

  constructor(mail: Mail, inboxes: Inboxes) {
    this.#mail = mail
    this.#inboxes = inboxes
  }

  /** Returns the requests of an address, in no particular order. */
  requestsOf(address: Address, tag?: string) {
    return Effect.gen({ self: this }, function*() {
      const mail = this.#mail
      const found: Array<StoredRequest> = []
      for (const prefix of mail.keys.ofAddress(addressText(address, tag))) {
        const ids = yield* Stream.runCollect(mail.store.scan({ prefix }))
        const requests = yield* Effect.forEach(ids, ({ value }) => mail.request(decoder.decode(value)), {
          concurrency: 128
        })
        // The index also finds similar addresses, such as those with a slash in the entity's id.
        for (const request of requests) {
          if (request === undefined || !isAt(request.envelope, address)) continue
          if (tag === undefined || request.envelope.tag === tag) found.push(request)
        }
      }
      return found
    })
  }

  /**
   * Returns the request's key below `done/`, which sorts it by the time of its final reply. The
   * list is empty if the request has no final reply.
   */
  #doneKeys({ address }: Envelope.PartialRequestEncoded, exit: { readonly id: string } | undefined) {
    return exit === undefined ? [] : [`${this.#mail.keys.done(address.entityType)}${ordered(exit.id)}`]
  }

  /**
   * Deletes a request with its replies, index keys and waiting messages. If a final reply is saved
   * concurrently, it tries again, so that nothing of that reply is left behind.
   */
  clear({ envelope, index }: StoredRequest) {
    return Effect.gen({ self: this }, function*() {
      const { keys } = this.#mail
      const { requestId } = envelope
      const all = keys.mail(requestId)
      for (;;) {
        const { exit } = yield* this.#mail.replies(requestId)
        const done = this.#doneKeys(envelope, exit)
        const isCleared = yield* this.#mail.commit({
          exists: [requestKey(all), ...done],
          missing: exit === undefined ? [exitKey(all)] : [],
          deletes: [all, keys.waiting(formatShard(envelope), requestId)],
          removes: [index, ...done]
        })
        if (isCleared || (yield* this.#mail.request(requestId)) === undefined) break
      }
      yield* this.#mail.afterCommit(() => this.#inboxes.forget(requestId))
    })
  }

  /**
   * Deletes the replies of a request, and has the request delivered again. If `expected` is given
   * and is not the id of the last reply, it does nothing.
   */
  clearReplies(requestId: string, expected?: string) {
    return Effect.gen({ self: this }, function*() {
      const { keys } = this.#mail
      const all = keys.mail(requestId)
      for (;;) {
        const [request, replies] = yield* Effect.all([this.#mail.request(requestId), this.#mail.replies(requestId)], {
          concurrency: 2
        })
        if (request === undefined || (expected !== undefined && lastReply(replies)?.id !== expected)) return
        const { envelope } = request
        const shard = formatShard(envelope)
        const inbox = keys.waiting(shard, requestId)
        const done = this.#doneKeys(envelope, replies.exit)
        const isCleared = yield* this.#mail.commit({
          exists: [requestKey(all), ...done],
          missing: replies.exit === undefined ? [exitKey(all)] : [],
          puts: [[`${inbox}r`, JSON.stringify(request)], [keys.shard(shard).head, ""]],
          deletes: [`${all}r`, `${inbox}a`, `${inbox}i`, `${inbox}s`],
          removes: done
        })
        if (isCleared) return yield* this.#mail.afterCommit(() => this.#inboxes.forget(requestId))
      }
    })
  }

  /**
   * Deletes completed requests, the oldest first. Keeps those whose final reply was stored after
   * `maxRevision`.
   */
  deleteProcessed(entityType: string, completedBefore: number, limit: number, maxRevision?: number) {
    return Effect.gen({ self: this }, function*() {
      const { keys, store } = this.#mail
      const from = keys.done(entityType)
      const options = maxRevision === undefined ? { limit } : { limit, maxRevision }
      const { items } = yield* store.range({ from, to: from + cutoff(completedBefore) }, options)
      let deleted = 0
      for (let i = 0; i < items.length; i += deletedPerTxn) {
        const some = items.slice(i, i + deletedPerTxn)
        const { succeeded } = yield* store.txn(
          Txn.if(...some.map(({ key }) => Txn.exists(key))).then(...some.flatMap(({ key, value }) => {
            // The value is "ID INDEX_KEY". Split at the first space, because only the index key can
            // contain spaces.
            const [requestId = ""] = decoder.decode(value).split(" ", 1)
            const index = decoder.decode(value).slice(requestId.length + 1)
            // If this request was cleared, its index key may belong to a later request with the
            // same primary key. So delete the key only if it still names this request.
            const unindex = Txn.if(Txn.value(index).is(requestId)).then(Txn.delete(index))
            return [Txn.delete(key), unindex, Txn.delete({ prefix: keys.mail(requestId) })]
          }))
        )
        // The transaction fails if one of these requests was reset (see `clearReplies`) or deleted
        // meanwhile. It then deletes none of them, and a later call deletes those that are still
        // completed.
        if (succeeded) deleted += some.length
      }
      return deleted
    })
  }
}
