/**
 * Reads the messages that wait for the owner of a shard. They are stored in the shard's *inbox*, a
 * range of keys that Effect's `Sharding` polls through this class.
 *
 * A poll first reads the *heads*: each shard has one such key, which is rewritten whenever the
 * shard gets a message. The heads show which shards got messages since the last poll. Only their
 * inboxes are read, each from the revision that its last read reached. If another runner has told
 * this process of a new request (an *announcement*), that request's inbox is read at the same time
 * as the heads. Only the owner of a shard reads its inbox, so deliveries are tracked in this
 * process's memory, and nothing is written.
 */
import * as Clock from "effect/Clock"
import type * as Envelope from "effect/cluster/Envelope"
import type * as Reply from "effect/cluster/Reply"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import type * as Txn from "../../layers/kv/client/Txn.ts"
import { bootMs } from "../../services/time/BootClock.ts"
import { toSnowflake } from "./ClusterKeys.ts"
import { inboxPageMax, redeliveryMs } from "./Limits.ts"
import { lastReply, type Mail, parse, type Place, requestPlace, type StoredRequest, waitsForClient } from "./Mail.ts"

const together = { concurrency: "unbounded" } as const

export interface Unprocessed {
  readonly envelope: Envelope.Encoded
  readonly lastSentReply: Option.Option<Reply.Encoded>
}

export interface Selection {
  readonly limit?: number | undefined
  readonly addresses?: ReadonlyArray<Address> | undefined
}

interface Address {
  readonly entityType: string
  readonly entityId: string
  readonly shardId: { readonly group: string; readonly id: number }
}

/**
 * A message in an inbox. `content` is dropped at the end of the poll that found the message. A
 * later poll that delivers it reads it from the store again.
 */
interface Message {
  readonly key: string
  readonly shard: string
  readonly requestId: string
  readonly revision: number
  readonly address: string
  readonly deliverAt: number
  /** Set only if the message is a request. */
  readonly place: Place | undefined
  content: Envelope.Encoded | undefined
}

interface Inbox {
  /** Everything up to this revision was read. */
  revision: number
  /** True if the inbox may have messages after `revision`. */
  hasNews: boolean
  /** Messages that were found and not delivered, by key. */
  readonly waiting: Map<string, Message>
  /** The ids of streaming requests that have sent at least one chunk. */
  readonly streaming: Set<string>
}

const encodeAddress = ({ entityId, entityType, shardId }: Address): string =>
  JSON.stringify([shardId.group, shardId.id, entityType, entityId])

export class Inboxes {
  readonly #mail: Mail
  readonly #inboxes = new Map<string, Inbox>()
  /**
   * Messages that were delivered, by key, each with the time of its delivery on the clock that
   * counts from the machine's boot.
   */
  readonly #claims = new Map<string, { readonly message: Message; readonly at: number }>()
  readonly #places = new Map<string, Place>()
  /**
   * The shards whose inboxes the next poll reads without waiting for the heads. They have an
   * announced request, or new messages that the last poll left unread.
   */
  readonly #announced = new Set<string>()
  /**
   * Asks `Sharding` for another poll. It is `undefined` until another runner first sends a request
   * to this one, because only those calls of `announce` provide it.
   */
  #poll: Effect.Effect<void> | undefined
  readonly #oneAtATime = Semaphore.makeUnsafe(1).withPermits(1)
  /** The revision up to which the heads of all shards were read. */
  #revision = 0
  #expiredAt = -Infinity

  constructor(mail: Mail) {
    this.#mail = mail
  }

  /**
   * Returns the request's shard, entity type and index key, which are needed to save a reply. Known
   * only if this process has delivered the request.
   */
  placeOf(requestId: string): Place | undefined {
    return this.#places.get(requestId)
  }

  /**
   * Makes the next poll read the shard's inbox without waiting for the heads. It does no harm if a
   * poll that is already running misses the request, because `Sharding` polls again after each
   * announcement.
   */
  announce(requestId: string, shard: string, poll = this.#poll): void {
    this.#poll = poll
    if (this.#inboxes.has(shard) && !this.#places.has(requestId)) this.#announced.add(shard)
  }

  /** Forgets a request that was completed. */
  forget(requestId: string): void {
    const place = this.#places.get(requestId)
    if (place === undefined) return
    this.#places.delete(requestId)
    const prefix = this.#mail.keys.waiting(place.shard, requestId)
    this.#inboxes.get(place.shard)?.streaming.delete(requestId)
    for (const kind of ["r", "a"]) this.#claims.delete(prefix + kind)
  }

  /** Makes the delivered messages that match available for another delivery. */
  release(matches: (message: Message) => boolean): void {
    for (const [key, { message }] of this.#claims) {
      if (!matches(message)) continue
      this.#claims.delete(key)
      this.#inbox(message.shard).waiting.set(key, message)
    }
  }

  releaseRequests(requestIds: ReadonlySet<string>): void {
    this.release(({ requestId }) => requestIds.has(requestId))
  }

  releaseAddresses(addresses: ReadonlyArray<Address>): void {
    const released = new Set(addresses.map(encodeAddress))
    this.release(({ address }) => released.has(address))
  }

  /** Forgets what was read from these shards, so that their inboxes are read from the start. */
  releaseShards(shards: ReadonlySet<string>): void {
    for (const [key, { message }] of this.#claims) {
      if (!shards.has(message.shard)) continue
      this.#claims.delete(key)
      this.#places.delete(message.requestId)
    }
    for (const shard of shards) this.#inboxes.delete(shard)
  }

  #inbox(shard: string): Inbox {
    const known = this.#inboxes.get(shard)
    if (known !== undefined) return known
    const inbox = { revision: 0, hasNews: true, waiting: new Map(), streaming: new Set<string>() }
    this.#inboxes.set(shard, inbox)
    return inbox
  }

  /** Returns messages that were not delivered yet, in the order in which they were saved. */
  read(shardIds: ReadonlyArray<string>, now: number, { addresses, limit = Infinity }: Selection = {}) {
    return this.#oneAtATime(Effect.gen({ self: this }, function*() {
      const shards = yield* this.#mail.served(shardIds)
      const bootNow = bootMs(yield* Clock.Clock)
      this.#expire(bootNow)
      const wanted = addresses && new Set(addresses.map(encodeAddress))
      const unprocessed: Array<Unprocessed> = []
      const skipped = new Set<string>()
      const isDue = (message: Message) =>
        message.deliverAt <= now && wanted?.has(message.address) !== false && !skipped.has(message.key)
      const due = () => shards.flatMap((shard) => [...this.#inbox(shard).waiting.values()].filter(isDue))
      const readNews = (missing: number) =>
        Effect.forEach(
          shards.filter((shard) => this.#inbox(shard).hasNews),
          (shard) => this.#readInbox(shard, missing),
          together
        )
      for (const shard of this.#announced) this.#inbox(shard).hasNews = true
      this.#announced.clear()
      const [heads] = yield* Effect.all([this.#heads, due().length < limit ? readNews(limit) : Effect.void], together)
      const late = this.#findNews(heads)
      // `late` are the shards whose new messages only the heads have revealed. If other messages
      // are ready, deliver those now, and leave these shards to another poll.
      const poll = due().length > 0 ? this.#poll : undefined
      for (const shard of late) {
        if (poll === undefined) this.#inbox(shard).hasNews = true
        else this.#announced.add(shard)
      }
      if (poll !== undefined && shards.some((shard) => this.#announced.has(shard))) yield* poll
      while (unprocessed.length < limit) {
        const missing = limit - unprocessed.length
        let candidates = due()
        if (candidates.length < missing && shards.some((shard) => this.#inbox(shard).hasNews)) {
          yield* readNews(missing)
          continue
        }
        candidates = candidates.toSorted((a, b) => a.revision - b.revision).slice(0, missing)
        if (candidates.length === 0) break
        const delivered = yield* Effect.forEach(candidates, (message) => this.#deliver(message), together)
        for (const [i, message] of candidates.entries()) {
          const found = delivered[i]
          if (found === undefined) skipped.add(message.key)
          else {
            this.#claim(message, bootNow)
            unprocessed.push(found)
          }
        }
      }
      for (const shard of shards) for (const message of this.#inbox(shard).waiting.values()) message.content = undefined
      return unprocessed
    }))
  }

  /** Reads the heads that were written since the last poll. Their shards have new messages. */
  get #heads() {
    const { keys, store } = this.#mail
    return Effect.suspend(() => store.range(keys.heads, { keysOnly: true, minRevision: this.#revision + 1 }))
  }

  /** Returns the shards that got messages after their inbox was read. */
  #findNews({ items, revision }: Txn.Page & { readonly revision: number }): ReadonlyArray<string> {
    this.#revision = revision
    return items.flatMap(({ key, revision }) => {
      const shard = this.#mail.keys.shardOfHead(key)
      const inbox = this.#inboxes.get(shard)
      return inbox !== undefined && revision > inbox.revision ? [shard] : []
    })
  }

  #expire(now: number): void {
    if (now - this.#expiredAt < redeliveryMs / 10) return
    this.#expiredAt = now
    const expired = new Set([...this.#claims].flatMap(([key, { at }]) => now - at >= redeliveryMs ? [key] : []))
    this.release(({ key }) => expired.has(key))
  }

  #readInbox(shard: string, missing: number) {
    return Effect.gen({ self: this }, function*() {
      const { keys, store } = this.#mail
      const inbox = this.#inbox(shard)
      const prefix = keys.shard(shard).inbox
      const { items, more, revision } = yield* store.range(prefix, {
        sortBy: "revision",
        minRevision: inbox.revision + 1,
        limit: Math.min(Math.max(missing, 128), inboxPageMax)
      })
      for (const item of items) this.#found(inbox, shard, item, prefix)
      // A page can end among messages with the same revision. So if there are more pages, the next
      // read begins with that revision again.
      inbox.revision = more ? (items.at(-1)?.revision ?? 1) - 1 : revision
      inbox.hasNews = more
    })
  }

  #found(
    inbox: Inbox,
    shard: string,
    { key, revision, value }: { readonly key: string; readonly revision: number; readonly value: Uint8Array },
    prefix: string
  ): void {
    const requestId = toSnowflake(key.slice(prefix.length, prefix.length + 16))
    const kind = key.charAt(prefix.length + 17)
    if (kind === "s") {
      inbox.streaming.add(requestId)
      return
    }
    if (this.#claims.get(key)?.message.revision === revision) return
    this.#claims.delete(key)
    const parsed = parse(value)
    const request: StoredRequest | undefined = kind === "r" ? parsed : undefined
    const content: Envelope.Encoded = request === undefined ? parsed : request.envelope
    inbox.waiting.set(key, {
      key,
      shard,
      requestId,
      revision,
      address: encodeAddress(content.address),
      deliverAt: request?.deliverAt ?? -Infinity,
      place: requestPlace(request),
      content
    })
  }

  /**
   * Returns the message with the last reply that was sent for it. Returns `undefined` if it was
   * deleted, or if its stream waits for the client to acknowledge a chunk.
   */
  #deliver(message: Message) {
    return Effect.gen({ self: this }, function*() {
      const { requestId, shard } = message
      const envelope = message.content ?? (yield* this.#again(message))
      if (envelope === undefined) return undefined
      if (message.place === undefined || !this.#inbox(shard).streaming.has(requestId)) {
        return { envelope, lastSentReply: Option.none<Reply.Encoded>() }
      }
      const replies = yield* this.#mail.replies(requestId)
      return waitsForClient(replies)
        ? undefined
        : { envelope, lastSentReply: Option.fromNullishOr(lastReply(replies)) }
    })
  }

  /** Reads a message that an earlier read has found. It may have been deleted since. */
  #again({ key, place, requestId, shard }: Message) {
    return Effect.map(this.#mail.store.get(key), (found): Envelope.Encoded | undefined => {
      if (found._tag === "None") {
        this.#inbox(shard).waiting.delete(key)
        this.#places.delete(requestId)
        return undefined
      }
      const parsed = parse(found.value.value)
      return place === undefined ? parsed : parsed.envelope
    })
  }

  #claim(message: Message, now: number): void {
    message.content = undefined
    this.#inbox(message.shard).waiting.delete(message.key)
    this.#claims.set(message.key, { message, at: now })
    if (message.place !== undefined) this.#places.set(message.requestId, message.place)
  }
}
