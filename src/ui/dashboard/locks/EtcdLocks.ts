/**
 * Finds the locks and elections that etcd clients have created through Titan's etcd API. Their keys
 * can have any name, so this module looks for them among the keys of all leases.
 */
import { json } from "../state/Requests.ts"
import type { LockIndex } from "./LockIndex.ts"
import { etcdOwnerOf, type Item, type KeyFields, keyText, type Owner, toContender } from "./LockKeys.ts"

/** The number of keys that one transaction reads. A transaction allows up to 128 operations. */
const readMax = 100

interface Found {
  readonly owner: Owner
  readonly fields: KeyFields
}

export interface LeaseKeys {
  readonly lease: string
  /**
   * Missing if the server's answer had no room for the keys.
   */
  readonly keys?: ReadonlyArray<KeyFields>
}

export class EtcdLocks {
  readonly #index: LockIndex
  readonly #found = new Map<string, Found>()
  #keys: ReadonlyMap<string, ReadonlyArray<KeyFields>> = new Map()

  constructor(index: LockIndex) {
    this.#index = index
  }

  /** The keys of each lease, as of the last `refresh`. */
  get keys(): ReadonlyMap<string, ReadonlyArray<KeyFields>> {
    return this.#keys
  }

  /**
   * Looks for keys of etcd locks among the keys of `leases`. Then reads each lock key that this or
   * an earlier call has found, and updates the `LockIndex` with the results.
   */
  async refresh(leases: ReadonlyArray<LeaseKeys>): Promise<void> {
    this.#keys = new Map(leases.flatMap(({ keys, lease }) => keys === undefined ? [] : [[lease, keys]]))
    for (const [lease, keys] of this.#keys) {
      for (const fields of keys) {
        const text = keyText(fields)
        const owner = etcdOwnerOf(text, Number(lease))
        if (owner !== undefined && !text.startsWith("_titan/")) this.#found.set(text, { owner, fields })
      }
    }
    await this.#readKeys()
  }

  async #readKeys(): Promise<void> {
    const all = [...this.#found]
    const parts = Array.from({ length: Math.ceil(all.length / readMax) }, (_, i) => i * readMax)
    await Promise.all(parts.map(async (first) => {
      const some = all.slice(first, first + readMax)
      const then = some.map(([, { fields }]) => ({ get: fields }))
      const { results } = await json<{ readonly results: ReadonlyArray<{ readonly items: ReadonlyArray<Item> }> }>(
        "v1/txn",
        "POST",
        { then }
      )
      for (const [i, [key, { owner }]] of some.entries()) {
        const item = results[i]?.items[0]
        if (item === undefined) {
          this.#found.delete(key)
          this.#index.delete(owner, key)
        } else this.#index.put(owner, toContender(item))
      }
    }))
  }
}
