/**
 * The replicated part of leases: their time to live, and the keys that are attached to them. Only
 * the leader counts the time.
 */
import { allMarks } from "../ReservedPrefixes.ts"
import type { ByteKey } from "./ChangeLog.ts"
import { makeTree, type Tree } from "./memory/Tree.ts"
import type { Grant } from "./Replica.ts"

interface GrantWithKeys extends Grant {
  /**
   * The keys that are attached to the lease, or `undefined` if there are none. They are sorted,
   * because a revocation deletes them in order.
   */
  keys: Tree<ByteKey, undefined> | undefined
}

type Entries = Iterable<readonly [lease: number, grant: Grant]>

export interface GrantsView {
  readonly count: number
  readonly entries: Entries
  /** True if at least one lease has an owner: a token with limited rights that granted it. */
  readonly hasOwners?: boolean
}

/** The memory that a lease takes, approximately. */
export const grantBytes = 300

export class Grants {
  readonly #grants = makeTree<number, GrantWithKeys>()
  /** The leases that were granted or ended since the last call of `takeChanged`. */
  #changed = new Set<number>()
  /**
   * The number of leases and marks of each limited token. A mark is a key that a client writes when
   * it stops waiting for a lock, so that its delayed request for the lock fails.
   */
  readonly #owned = new Map<string, number>()

  get size(): number {
    return this.#grants.size
  }

  get(lease: number): Grant | undefined {
    return this.#grants.get(lease)
  }

  /**
   * Returns the number of leases that a limited token has granted, plus the number of marks on
   * those leases (see `#owned`).
   */
  countOf(owner: string): number {
    return this.#owned.get(owner) ?? 0
  }

  #count(owner: string | undefined, more: number): void {
    if (owner === undefined) return
    const count = this.countOf(owner) + more
    if (count === 0) this.#owned.delete(owner)
    else this.#owned.set(owner, count)
  }

  #countMark(owner: string | undefined, key: ByteKey, more: number): void {
    if (owner !== undefined && key.startsWith(allMarks)) this.#count(owner, more)
  }

  /** The leases in the order of their ids. */
  all(): Entries {
    return this.#grants.entries()
  }

  /** Adds a lease, whose id must be free. */
  grant(lease: number, { owner, revision, ttlMs }: Grant): void {
    this.#count(owner, 1)
    this.#grants.set(lease, { ttlMs, revision, owner, keys: undefined })
    this.#changed.add(lease)
  }

  /**
   * Removes a lease. The caller must have deleted its keys, or must attach them to a lease again.
   */
  end(lease: number): void {
    const { keys, owner } = this.#grants.get(lease) ?? {}
    this.#count(owner, -1)
    for (const key of keys?.keys() ?? []) this.#countMark(owner, key, -1)
    this.#grants.delete(lease)
    this.#changed.add(lease)
  }

  takeChanged(): ReadonlySet<number> {
    const changed = this.#changed
    if (changed.size > 0) this.#changed = new Set()
    return changed
  }

  /** The keys of a lease in order. They must not change while the caller reads them. */
  keysOf(lease: number): Iterable<ByteKey> {
    return this.#grants.get(lease)?.keys?.keys() ?? []
  }

  /** Returns the first key of a lease that is at least `from`. */
  firstKey(lease: number, from: ByteKey): ByteKey | undefined {
    for (const key of this.#grants.get(lease)?.keys?.keys(from) ?? []) return key
    return undefined
  }

  /** Returns the keys of a lease as they are now, in order. */
  viewKeys(lease: number): { readonly count: number; readonly keys: Iterable<ByteKey> } {
    const copy = this.#grants.get(lease)?.keys?.clone()
    return { count: copy?.size ?? 0, keys: copy?.keys() ?? [] }
  }

  attach(lease: number, key: ByteKey): void {
    const grant = this.#grants.get(lease)
    if (grant === undefined) return
    grant.keys ??= makeTree<ByteKey, undefined>()
    if (grant.keys.set(key, undefined)) this.#countMark(grant.owner, key, 1)
  }

  detach(lease: number, key: ByteKey): void {
    const grant = this.#grants.get(lease)
    if (grant?.keys?.delete(key) === true) this.#countMark(grant.owner, key, -1)
    if (grant?.keys?.isEmpty === true) grant.keys = undefined
  }

  /** Returns the leases as they are now. */
  view(): GrantsView {
    const copy = this.#grants.clone()
    return { count: copy.size, entries: copy.entries(), hasOwners: this.#owned.size > 0 }
  }
}
