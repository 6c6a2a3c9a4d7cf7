/** The requests of an Effect cluster and their replies, as they are stored. */
import type * as Envelope from "effect/cluster/Envelope"
import type * as Reply from "effect/cluster/Reply"
import * as ShardId from "effect/cluster/ShardId"
import * as Effect from "effect/Effect"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import { type ClusterKeys, ordered } from "./ClusterKeys.ts"
import type { ShardLocks } from "./ShardLocks.ts"
import { TransactionConflict } from "./StorageErrors.ts"
import * as Transaction from "./Transaction.ts"

type Change = Transaction.Change

/** A request as it is stored. */
export interface StoredRequest {
  readonly envelope: Envelope.PartialRequestEncoded
  /** The key that finds the request by its address and primary key. */
  readonly index: string
  readonly deliverAt: number | null
}

/** The fields of a request that are needed to save a reply to it. */
export interface Place {
  readonly shard: string
  readonly entityType: string
  readonly index: string
}

/** The replies of a request in the order in which they were saved. */
export interface StoredReplies {
  readonly chunks: ReadonlyArray<Reply.ChunkEncoded>
  /** The ids of the chunks that the client has acknowledged. */
  readonly acknowledged: ReadonlySet<string>
  readonly exit: Reply.WithExitEncoded | undefined
}

const decoder = new TextDecoder()

/** Parses a stored JSON value. It isn't validated, because only this storage writes these keys. */
export const parse = (value: Uint8Array) => JSON.parse(decoder.decode(value))

export const requestKey = (mail: string): string => `${mail}0`
export const exitKey = (mail: string): string => `${mail}rx`
export const chunkKey = (mail: string, replyId: string): string => `${mail}rc${ordered(replyId)}`
export const acknowledgementKey = (mail: string, replyId: string): string => `${mail}ra${ordered(replyId)}`

export const formatShard = ({ address }: Envelope.Encoded): string => ShardId.toString(address.shardId)

export const requestPlace = (request: StoredRequest | undefined): Place | undefined =>
  request && {
    shard: formatShard(request.envelope),
    entityType: request.envelope.address.entityType,
    index: request.index
  }

export class Mail {
  readonly store: KeyValueClient.Service
  readonly keys: ClusterKeys
  readonly #locks: ShardLocks | undefined

  constructor(store: KeyValueClient.Service, keys: ClusterKeys, locks: ShardLocks | undefined) {
    this.store = store
    this.keys = keys
    this.#locks = locks
  }

  /**
   * Applies a change in one entry of the log, or at the end of the transaction in which the fiber
   * runs. Returns false if a condition does not hold.
   */
  commit(change: Change) {
    return Effect.flatMap(
      Transaction.current,
      (transaction) => transaction === undefined ? this.#write(change) : this.#add(transaction, change)
    )
  }

  #conditions({ exists = [], missing = [], shards = [] }: Change): ReadonlyArray<Txn.Condition> {
    const locks = this.#locks
    return [
      ...exists.map(Txn.exists),
      ...missing.map(Txn.isMissing),
      ...(locks === undefined ? [] : shards.map((shard) => locks.notTaken(shard)))
    ]
  }

  /**
   * Writes a change. While the store is full, a reply is retried for as long as this process serves
   * its shard. Without these retries, the write would fail, and the entity would run the request
   * again and again.
   */
  #write(change: Change): Effect.Effect<boolean, KeyValueClient.WriteError | KeyValueClient.RangeError> {
    const { deletes = [], puts = [], removes = [], shards = [] } = change
    const operations = [
      ...puts.map(([key, value]) => Txn.put(key, value)),
      ...removes.map((key) => Txn.delete(key)),
      ...deletes.map((prefix) => Txn.delete({ prefix }))
    ]
    const written = Effect.map(
      this.store.txn(Txn.if(...this.#conditions(change)).then(...operations)),
      ({ succeeded }) => succeeded
    )
    return shards.length === 0 ? written : Effect.catchTag(written, "DiskFull", () =>
      Effect.sleep("1 second").pipe(
        Effect.interruptible,
        Effect.andThen(this.served(shards)),
        Effect.flatMap((served) => served.length < shards.length ? Effect.succeed(false) : this.#write(change))
      ))
  }

  /** Adds a change to a transaction, if its conditions hold now. The commit checks them again. */
  #add(transaction: Transaction.Transaction, change: Change) {
    const { exists = [], missing = [] } = change
    const isUnknown = (key: string) => transaction.valueOf(key) === undefined
    if (exists.some((key) => transaction.valueOf(key) === null)) return Effect.succeed(false)
    if (missing.some((key) => typeof transaction.valueOf(key) === "string")) return Effect.succeed(false)
    const open = this.#conditions({ ...change, exists: exists.filter(isUnknown), missing: missing.filter(isUnknown) })
    const check = Txn.if(...open).then(Txn.range({ key: this.keys.machine }, { countOnly: true }))
    return Effect.map(this.store.txn(check), ({ succeeded }) => {
      if (succeeded) transaction.add(change)
      return succeeded
    })
  }

  withTransaction<A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Transaction.run(effect, (whole) => {
      const { deletes = [], puts = [], removes = [] } = whole
      if (puts.length + removes.length + deletes.length === 0) return Effect.void
      return Effect.flatMap(
        this.#write(whole),
        (succeeded) => succeeded ? Effect.void : Effect.fail(new TransactionConflict())
      )
    })
  }

  /** Runs `action` when the changes of this fiber have been applied. */
  afterCommit(action: () => void): Effect.Effect<void> {
    return Effect.map(
      Transaction.current,
      (transaction) => transaction === undefined ? action() : transaction.onCommit(action)
    )
  }

  /** Returns the text of a key, as the transaction of the fiber sees it. */
  text(key: string) {
    return Effect.flatMap(Transaction.current, (transaction) => {
      const written = transaction?.valueOf(key)
      if (written !== undefined) return Effect.succeed(written ?? undefined)
      return Effect.map(
        this.store.get(key),
        (found) => found._tag === "Some" ? decoder.decode(found.value.value) : undefined
      )
    })
  }

  /** Returns the shards that this process may serve now. */
  served(shards: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<string>> {
    return this.#locks === undefined ? Effect.succeed(shards) : this.#locks.served(shards)
  }

  /** True if this process is the one that deletes old requests. See `ShardLocks.isFirstOwner`. */
  get isFirstOwner() {
    return this.#locks?.isFirstOwner ?? Effect.succeed(true)
  }

  request(requestId: string) {
    return Effect.map(
      this.text(requestKey(this.keys.mail(requestId))),
      (text): StoredRequest | undefined => text === undefined ? undefined : JSON.parse(text)
    )
  }

  isMissing(requestId: string) {
    const key = requestKey(this.keys.mail(requestId))
    return Effect.map(this.store.range({ key }, { countOnly: true }), ({ count }) => count === 0)
  }

  replies(requestId: string) {
    const prefix = `${this.keys.mail(requestId)}r`
    return Effect.map(this.#all(prefix), (items): StoredReplies => {
      const ofKind = (kind: string) => items.filter(({ key }) => key.startsWith(kind, prefix.length))
      const [exit] = ofKind("x")
      return {
        chunks: ofKind("c").map(({ value }) => parse(value)),
        acknowledged: new Set(ofKind("a").map(({ value }) => decoder.decode(value))),
        exit: exit === undefined ? undefined : parse(exit.value)
      }
    })
  }

  /** Reads all keys with a prefix, page by page. The first page nearly always has them all. */
  #all(prefix: string) {
    return Effect.gen({ self: this }, function*() {
      const first = yield* this.store.range(prefix)
      const items = [...first.items]
      for (let { more } = first; more;) {
        const last = items.at(-1)
        const page = yield* this.store.range(prefix, last === undefined ? {} : { after: last.keyBytes })
        for (const item of page.items) items.push(item)
        more = page.more
      }
      return items
    })
  }
}

/** Returns the last reply that was saved. */
export const lastReply = ({ chunks, exit }: StoredReplies): Reply.Encoded | undefined => exit ?? chunks.at(-1)

/** Returns true if the request waits until the client has acknowledged a chunk. */
export const waitsForClient = ({ acknowledged, chunks }: StoredReplies): boolean =>
  chunks.some(({ id }) => !acknowledged.has(id))
