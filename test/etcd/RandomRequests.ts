/**
 * Random requests of the etcd v3 protocol in JSON, over a few keys so that they meet each other.
 */
import { text } from "../server/etcd/jsonCalls.ts"

/**
 * Stands for the revision of the nth change, which each server numbers in its own way. 0 is the
 * revision of the empty store.
 */
export class Revision {
  readonly nth: number
  /** Added to the number. */
  readonly plus: number

  constructor(nth: number, plus = 0) {
    this.nth = nth
    this.plus = plus
  }
}

/** The number of changes so far, and the change of the latest compaction. */
export interface History {
  readonly latest: number
  readonly compacted: number
}

export interface Request {
  readonly path: string
  readonly body: object
}

export interface WatchRequest {
  readonly key: string
  readonly filters?: ReadonlyArray<string>
  readonly [field: string]: unknown
}

const keys = ["a", "a/1", "a/2", "b", "b\0", "c", "ключ"].map(text)
const values = ["", "1", "2", "10"].map(text)
const end = text("\0")

/**
 * A transaction has at most one kind of mistake, because etcd's versions report several in
 * different orders.
 */
type Mistake = "none" | "put" | "range"

export class RandomRequests {
  readonly #random: () => number
  readonly #history: History

  constructor(random: () => number, history: History) {
    this.#random = random
    this.#history = history
  }

  below(count: number): number {
    return Math.floor(this.#random() * count)
  }

  #pick<T>(all: ReadonlyArray<T>): T {
    return all[this.below(all.length)] as T
  }

  #sometimes<T extends object>(oneIn: number, fields: T): T | undefined {
    return this.below(oneIn) === 0 ? fields : undefined
  }

  #some<T>(most: number, make: () => T): ReadonlyArray<T> {
    return Array.from({ length: this.below(most + 1) }, make)
  }

  #keys(): { readonly key: string; readonly range_end?: string } {
    const key = this.#pick(keys)
    return this.#pick([
      { key },
      { key },
      { key, range_end: this.#pick(keys) },
      { key, range_end: end },
      { key: end, range_end: end }
    ])
  }

  #recent(): Revision {
    return new Revision(Math.max(0, this.#history.latest - this.below(8)))
  }

  #readable(): Revision {
    const { compacted, latest } = this.#history
    return new Revision(compacted + this.below(latest - compacted + 1))
  }

  /** Prefers the edges of the history. */
  anyRevision(): Revision {
    const { compacted, latest } = this.#history
    const edges = [0, Math.max(0, compacted - 1), compacted, Math.min(compacted + 1, latest)]
    return this.#pick([
      ...edges.map((nth) => new Revision(nth)),
      new Revision(latest, 1000),
      this.#recent(),
      this.#readable()
    ])
  }

  #lease(): number {
    return 1 + this.below(3)
  }

  /** In a transaction, Titan reads the revision of the empty store even after a compaction. */
  #revisionInTxn(mayFail: boolean): Revision {
    const revision = mayFail ? this.anyRevision() : this.#readable()
    return revision.nth === 0 ? this.#readable() : revision
  }

  #range(revision: Revision): object {
    const sort = {
      sort_order: this.#pick(["ASCEND", "DESCEND"]),
      sort_target: this.#pick(["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
    }
    const bound = this.#pick(["min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"])
    return {
      ...this.#keys(),
      ...this.#sometimes(3, { revision }),
      ...this.#sometimes(3, { limit: this.below(4) }),
      ...this.#sometimes(3, sort),
      ...this.#sometimes(5, { [bound]: this.#recent() }),
      ...this.#sometimes(6, { keys_only: true }),
      ...this.#sometimes(8, { count_only: true }),
      ...this.#sometimes(6, { serializable: true })
    }
  }

  #put(mayFail: boolean): object {
    const put = { key: this.#pick(keys), value: this.#pick(values), ...this.#sometimes(2, { prev_kv: true }) }
    if (!mayFail) return put
    return {
      ...put,
      ...this.#sometimes(3, { lease: this.#lease() }),
      ...this.#sometimes(8, { ignore_value: true, value: this.#pick(["", "", put.value]) }),
      ...this.#sometimes(8, { ignore_lease: true })
    }
  }

  #delete(): object {
    return {
      ...(this.#sometimes(3, this.#keys()) ?? { key: this.#pick(keys) }),
      ...this.#sometimes(2, { prev_kv: true })
    }
  }

  #compare(): object {
    const [target, field] = this.#pick<readonly [string, object]>([
      ["VERSION", { version: this.below(4) - 1 }],
      ["CREATE", { create_revision: this.#pick([0, this.#recent()]) }],
      ["MOD", { mod_revision: this.#pick([0, this.#recent()]) }],
      ["VALUE", { value: this.#pick(values) }],
      ["LEASE", { lease: this.below(3) }],
      ["VERSION", { lease: 1 }],
      ["MOD", {}]
    ])
    return { ...this.#keys(), target, ...field, result: this.#pick(["EQUAL", "NOT_EQUAL", "LESS", "GREATER"]) }
  }

  #txn(depth: number, mistake: Mistake): object {
    const operation = (): object => {
      const kind = this.below(depth < 2 ? 7 : 5)
      if (kind === 0) return { request_range: this.#range(this.#revisionInTxn(mistake === "range")) }
      if (kind < 4) return { request_put: this.#put(mistake === "put") }
      if (kind > 4) return { request_txn: this.#txn(depth + 1, mistake) }
      // etcd stops with a panic if a put keeps the value of a key that the transaction has deleted.
      return {
        request_delete_range: mistake === "put" ? { key: this.#pick(keys) } : this.#pick([this.#keys(), this.#delete()])
      }
    }
    return {
      compare: this.#some(2, () => this.#compare()),
      success: this.#some(3, operation),
      failure: this.#some(2, operation)
    }
  }

  /** Returns a request with one response. */
  call(): Request {
    const kind = this.below(20)
    if (kind < 4) return { path: "kv/put", body: this.#put(true) }
    if (kind < 7) return { path: "kv/range", body: this.#range(this.anyRevision()) }
    if (kind < 8) return { path: "kv/deleterange", body: this.#delete() }
    if (kind < 17) return { path: "kv/txn", body: this.#txn(0, this.#pick(["none", "none", "none", "put", "range"])) }
    const ID = this.#lease()
    return this.#pick([
      { path: "lease/grant", body: { ID, TTL: 1000 + ID } },
      { path: "lease/grant", body: { ID, TTL: 2000 } },
      { path: "lease/revoke", body: { ID } },
      { path: "lease/keepalive", body: { ID } },
      { path: "lease/timetolive", body: { ID, keys: this.below(2) === 0 } },
      { path: "lease/leases", body: {} }
    ])
  }

  /** Never begins at the revision of the latest compaction, where etcd 3.4.23 loses deletions. */
  watch(): WatchRequest {
    const { compacted, latest } = this.#history
    const { nth } = this.anyRevision()
    const start = nth === compacted || (nth > compacted && this.below(2) === 0)
      ? new Revision(nth, 1)
      : new Revision(nth)
    return {
      ...this.#keys(),
      ...(this.below(4) > 0 && nth <= latest ? { start_revision: start } : {}),
      ...this.#sometimes(2, { prev_kv: true }),
      ...this.#sometimes(4, { filters: [this.#pick(["NOPUT", "NODELETE"])] })
    }
  }
}
