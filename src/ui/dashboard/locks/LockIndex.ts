/**
 * Builds the list of locks from the store's keys. Here "lock" also covers elections, semaphores and
 * barriers. Each program that holds a lock or waits for it is a *contender*, and has a key of its
 * own.
 */
import { type Contender, rankContenders } from "../../../features/coordination/Contender.ts"
import { isHolder, takenBy } from "../../../features/coordination/SemaphoreKeys.ts"
import type { Owner } from "./LockKeys.ts"

export interface Lock extends Owner {
  readonly holders: ReadonlyArray<Contender>
  /** In the order in which they will get the lock. */
  readonly waiters: ReadonlyArray<Contender>
  /** When each holder got the lock, by fencing token, if this page saw it happen. */
  readonly heldSinceMs: ReadonlyMap<number, number>
  /** For a semaphore, the total number of permits that its holders have taken. */
  readonly taken: number
}

interface Group {
  owner: Owner
  readonly contenders: Map<string, Contender>
  /**
   * For a barrier, the value of its key `gate`. A contender has passed the barrier if its `token`,
   * the revision at which it arrived, is at most this number.
   */
  opened: number
}

const standingOf = ({ contenders, opened, owner }: Group) => {
  const all = [...contenders.values()].toSorted((a, b) => a.token - b.token)
  if (owner.kind === "barrier") return { holders: [], waiters: all.filter(({ token }) => token > opened) }
  return owner.kind === "semaphore"
    ? { holders: all.filter(isHolder), waiters: all.filter((one) => !isHolder(one)) }
    : rankContenders(all)
}

const compare = (a: Lock, b: Lock): number => {
  if (a.name === b.name) return a.prefix < b.prefix ? -1 : 1
  return a.name < b.name ? -1 : 1
}

export class LockIndex {
  readonly #groups = new Map<string, Group>()
  readonly #locks = new Map<string, Lock>()
  readonly #changed = new Set<string>()
  #sorted: ReadonlyArray<Lock> = []

  put(owner: Owner, contender: Contender): void {
    const group = this.#groups.get(owner.prefix) ?? { owner, contenders: new Map(), opened: 0 }
    this.#groups.set(owner.prefix, group)
    this.#changed.add(owner.prefix)
    if (owner.kind !== "barrier" || owner.size !== undefined) {
      // Update the lock's description (`owner`), because a semaphore or barrier can be used again
      // with another size.
      group.owner = owner
      group.contenders.set(contender.key, contender)
    } else if (contender.key === `${owner.prefix}gate`) group.opened = Number(contender.label)
  }

  delete({ prefix }: Pick<Owner, "prefix">, key: string): void {
    const group = this.#groups.get(prefix)
    if (group === undefined) return
    group.contenders.delete(key)
    if (key === `${prefix}gate`) group.opened = 0
    if (group.contenders.size === 0 && group.opened === 0) this.#groups.delete(prefix)
    this.#changed.add(prefix)
  }

  /** Deletes the keys that begin with `prefix` and are not in `present`. */
  keepOnly(prefix: string, present: ReadonlySet<string>): void {
    for (const { contenders, opened, owner } of this.#groups.values()) {
      if (!owner.prefix.startsWith(prefix)) continue
      for (const key of contenders.keys()) if (!present.has(key)) this.delete(owner, key)
      if (opened > 0 && !present.has(`${owner.prefix}gate`)) this.delete(owner, `${owner.prefix}gate`)
    }
  }

  /**
   * Returns all locks, sorted by name. Holders that have appeared since the last call get `nowMs`
   * as the time at which they took the lock. Pass `undefined` if that time is unknown.
   */
  list(nowMs: number | undefined): ReadonlyArray<Lock> {
    if (this.#changed.size === 0) return this.#sorted
    for (const prefix of this.#changed) {
      const lock = this.#rank(prefix, nowMs)
      if (lock === undefined) this.#locks.delete(prefix)
      else this.#locks.set(prefix, lock)
    }
    this.#changed.clear()
    this.#sorted = [...this.#locks.values()].toSorted(compare)
    return this.#sorted
  }

  #rank(prefix: string, nowMs: number | undefined): Lock | undefined {
    const group = this.#groups.get(prefix)
    if (group === undefined) return undefined
    const standing = standingOf(group)
    if (standing.holders.length + standing.waiters.length === 0) return undefined
    const before = this.#locks.get(prefix)
    const heldBefore = new Set(before?.holders.map(({ token }) => token))
    // The locks of etcd's clients are found by polling, so the time at which a new one was taken is
    // unknown.
    const takenMs = before === undefined && group.owner.kind === "etcd" ? undefined : nowMs
    const heldSinceMs = new Map(standing.holders.flatMap(({ token }) => {
      const sinceMs = heldBefore.has(token) ? before?.heldSinceMs.get(token) : takenMs
      return sinceMs === undefined ? [] : [[token, sinceMs] as const]
    }))
    const isSemaphore = group.owner.kind === "semaphore"
    const taken = isSemaphore ? standing.holders.reduce((sum, { key }) => sum + takenBy(key), 0) : 0
    return { ...group.owner, ...standing, heldSinceMs, taken }
  }
}
