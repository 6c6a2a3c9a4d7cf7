/**
 * The keys under which the storage of one Effect cluster keeps its data.
 *
 * | key | value |
 * | --- | --- |
 * | `runners/ADDRESS/` | a registered runner; ends with the runner's lease |
 * | `machine` | the last machine id that a runner got |
 * | `locks/SHARD/` | the address of the runner that owns the shard; ends with the runner's lease |
 * | `mail/REQUEST/0` | a request |
 * | `mail/REQUEST/ra…`, `rc…`, `rx` | its acknowledgements, stream chunks and final reply |
 * | `index/k…`, `index/n…` | the id of a request, by address and primary key |
 * | `inbox/SHARD/REQUEST/…` | messages that wait for the owner of the shard |
 * | `heads/SHARD/` | written with each message to the shard, so that polls find shards with news |
 * | `done/TYPE/REPLY` | a completed request, in the order of its final reply |
 */
import { createHash } from "node:crypto"
import { nameIn, prefixOf } from "../../layers/kv/ReservedPrefixes.ts"

/** The keys of one shard. */
export interface ShardKeys {
  readonly lock: string
  readonly head: string
  readonly inbox: string
}

const signed = 2n ** 63n

/** Encodes a snowflake id as text of a fixed length, so that keys sort in the order of the ids. */
export const ordered = (id: string | bigint): string => (BigInt(id) + signed).toString(16).padStart(16, "0")

/** Decodes the result of `ordered` back to the snowflake id. */
export const toSnowflake = (text: string): string => String(BigInt(`0x${text}`) - signed)

/** Primary keys up to this length appear unchanged in index keys. Longer ones are shortened. */
const plainMax = 1000

/** Shortens a long primary key to its start and a hash, so that searches by prefix still work. */
const shortened = (text: string): string =>
  text.length <= plainMax ? text : `${text.slice(0, plainMax)}#${createHash("sha256").update(text).digest("hex")}`

export class ClusterKeys {
  readonly runners: string
  readonly machine: string
  readonly locks: string
  readonly heads: string
  readonly #mail: string
  readonly #index: string
  readonly #name: string
  readonly #shards = new Map<string, ShardKeys>()

  constructor(name: string) {
    this.#name = name
    this.runners = this.#area("runners")
    this.machine = `${prefixOf("cluster", name)}machine`
    this.locks = this.#area("locks")
    this.heads = this.#area("heads")
    this.#mail = this.#area("mail")
    this.#index = this.#area("index")
  }

  #area(...names: ReadonlyArray<string>): string {
    return prefixOf("cluster", this.#name, ...names)
  }

  runner(address: string): string {
    return this.#area("runners", address)
  }

  shard(id: string): ShardKeys {
    const known = this.#shards.get(id)
    if (known !== undefined) return known
    const keys = {
      lock: this.#area("locks", id),
      head: this.#area("heads", id),
      inbox: this.#area("inbox", id)
    }
    this.#shards.set(id, keys)
    return keys
  }

  shardOfHead(key: string): string {
    return nameIn(this.heads, key)
  }

  /** The prefix of all that is stored for a request. */
  mail(requestId: string): string {
    return `${this.#mail}${ordered(requestId)}/`
  }

  /** The prefix of the messages for a request that wait in the inbox of its shard. */
  waiting(shard: string, requestId: string): string {
    return `${this.shard(shard).inbox}${ordered(requestId)}/`
  }

  /** The key below `index/` that holds the id of the request with this primary key. */
  byPrimaryKey(primaryKey: string): string {
    return `${this.#index}k${shortened(primaryKey)}`
  }

  /** The index key of a request without a primary key. */
  byId(address: string, requestId: string): string {
    return `${this.#index}n${shortened(address)}${ordered(requestId)}`
  }

  /**
   * The prefixes of all index keys for an address. They can also match longer addresses that begin
   * the same way, so the caller must filter the results.
   */
  ofAddress(address: string): ReadonlyArray<string> {
    const start = address.slice(0, plainMax)
    return [`${this.#index}k${start}`, `${this.#index}n${start}`]
  }

  /** The prefix of the completed requests of an entity type. */
  done(entityType: string): string {
    return this.#area("done", entityType)
  }

  get allDone(): string {
    return this.#area("done")
  }
}
