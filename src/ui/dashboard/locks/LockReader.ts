/**
 * Keeps the locks and leases of the page up to date.
 *
 * A browser opens only six connections to a server for all its tabs, and each watch occupies one.
 * So this module uses a single watch, for locks and elections, and polls barriers and semaphores.
 * It also polls leases, because no watch reports their remaining time.
 */
import { json, RequestFailed, subscribe } from "../state/Requests.ts"
import { serverNow } from "../state/ServerClock.ts"
import { seesBelow, tokenLimits } from "../state/TokenRights.ts"
import { EtcdLocks, type LeaseKeys } from "./EtcdLocks.ts"
import { type Lock, LockIndex } from "./LockIndex.ts"
import { type Item, type KeyFields, keyText, ownerOf, toContender } from "./LockKeys.ts"

export interface Lease {
  readonly lease: string
  readonly ttlMs: number
  /** The earliest time at which the lease can end, by the clock of `performance.now`. */
  readonly endsAtMs: number | undefined
  /** When the page requested this information about the lease, by the same clock. */
  readonly askedMs: number
}

export interface Snapshot {
  readonly locks: ReadonlyArray<Lock>
  readonly leases: ReadonlyArray<Lease>
  /**
   * The keys of the other leases, by lease id: those that no holder or waiter of a Titan lock uses.
   * A lease is missing if the server didn't list its keys.
   */
  readonly otherKeys: ReadonlyMap<string, ReadonlyArray<KeyFields>>
}

interface Page {
  readonly items: ReadonlyArray<Item>
  /** The number of all keys in the range. */
  readonly count: number
  readonly revision: number
  readonly more: boolean
}

interface Changes {
  readonly changes: ReadonlyArray<Item & { readonly type: "put" | "delete" }>
}

const polled = ["_titan/barriers/", "_titan/semaphores/"] as const

/**
 * The prefixes that the watch follows. One watch covers both with `watchedRange`. That range also
 * includes the keys of rate limiters, which sort between the two prefixes. Those keys are short, so
 * receiving them costs little.
 */
const watched = ["_titan/elections/", "_titan/locks/"] as const
const watchedRange = { start: "_titan/elections/", end: "_titan/locks0" }

const isVisible = (prefix: string): boolean => seesBelow(tokenLimits.get(), prefix)

const listKeys = (parameters: Readonly<Record<string, string>>): Promise<Page> =>
  json(`v1/kv?${new URLSearchParams({ "sort-by": "key", limit: "1000", ...parameters })}`)

interface LeaseList {
  readonly leases: ReadonlyArray<LeaseKeys & { readonly ttlMs: number; readonly remainingMs?: number }>
}

/**
 * Lists the leases with their keys. Falls back to a list without keys, because during an upgrade
 * the leader may still run a version that refuses the parameter `keys`.
 */
const listLeases = (): Promise<LeaseList> =>
  json<LeaseList>("v1/leases?keys=true").catch((error: unknown) =>
    error instanceof RequestFailed && error.tag === "BadRequest" ? json<LeaseList>("v1/leases") : Promise.reject(error)
  )

/** Reads all keys that begin with `prefix`, as they are at one revision. */
const readAll = async (prefix: string) => {
  let page = await listKeys({ prefix })
  const { revision } = page
  const items = [...page.items]
  for (let last = items.at(-1); page.more && last !== undefined; last = items.at(-1)) {
    page = await listKeys({ prefix, revision: String(revision), after: keyText(last) })
    items.push(...page.items)
  }
  return { items, revision }
}

/** The pause before a failed request is repeated, and the shortest one between two polls. */
const pauseMs = 1000

/** The pause between two attempts to watch, if the token may see neither locks nor elections. */
const idleMs = 60_000

/** Changes within this time are shown in one update. */
const publishMs = 100

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))

export class LockReader {
  readonly #index = new LockIndex()
  readonly #etcd = new EtcdLocks(this.#index)
  readonly #seen = new Map<string, { readonly count: number; readonly revision: number }>()
  readonly #signal: AbortSignal
  readonly #publish: (snapshot: Snapshot) => void
  #leases: ReadonlyArray<Lease> = []
  /**
   * True once Titan's own locks have been read. Until then, `#poll` doesn't search the leases for
   * etcd locks, because it can't yet skip the leases that Titan's locks use.
   */
  #hasRead = false
  #timer: ReturnType<typeof setTimeout> | undefined

  /** Calls `publish` after changes, until `signal` aborts. */
  constructor(signal: AbortSignal, publish: (snapshot: Snapshot) => void) {
    this.#signal = signal
    this.#publish = publish
  }

  /**
   * Watches and polls until the signal aborts. After each attempt, calls `report` with the current
   * error, or with `undefined` if there is none.
   */
  async run(report: (problem: RequestFailed | undefined) => void): Promise<void> {
    const problems = new Map<string, RequestFailed>()
    const repeat = async (name: string, step: (succeeded: () => void) => Promise<number>) => {
      const tell = (problem: RequestFailed | undefined) => {
        if (problem === undefined) problems.delete(name)
        else problems.set(name, problem)
        if (!this.#signal.aborted) report([...problems.values()][0])
      }
      while (!this.#signal.aborted) {
        const waitMs = await step(() => tell(undefined)).catch((error: unknown) => {
          tell(error instanceof RequestFailed ? error : new RequestFailed(0, { message: String(error) }))
          return pauseMs
        })
        await sleep(waitMs)
      }
    }
    await Promise.all([
      repeat("follow", (succeeded) => this.#follow(succeeded)),
      repeat("poll", async (succeeded) => {
        if (document.hidden) return pauseMs
        await this.#poll()
        succeeded()
        // Wait a millisecond per lease, and at least `pauseMs`, because a long list is costly for
        // the leader.
        return Math.max(pauseMs, this.#leases.length)
      })
    ])
  }

  /** Reads locks and elections, and then follows their changes until the watch ends. */
  async #follow(succeeded: () => void): Promise<number> {
    // The prefixes are read at different revisions. Start the watch after the lowest one, so that
    // no change is missed.
    let revision = Infinity
    const visible = watched.filter(isVisible)
    for (const prefix of visible) {
      const read = await readAll(prefix)
      revision = Math.min(revision, read.revision)
      this.#replace(prefix, read.items, undefined)
    }
    this.#hasRead = true
    this.#show()
    succeeded()
    if (visible.length === 0) return idleMs
    const range = new URLSearchParams({ ...watchedRange, from: String(revision + 1) })
    await subscribe(`v1/watch?${range}`, ({ data, event }) => {
      if (event === "compacted") return
      const { changes }: Changes = JSON.parse(data)
      for (const change of changes) this.#apply(change)
      if (changes.length > 0) this.#showSoon()
    }, this.#signal)
    return 0
  }

  #apply(change: Changes["changes"][number]): void {
    const key = keyText(change)
    const owner = ownerOf(key)
    if (owner === undefined) return
    if (change.type === "delete") this.#index.delete(owner, key)
    else this.#index.put(owner, toContender(change))
  }

  /**
   * Replaces the index's keys below `prefix` with `items`. New holders get `nowMs` as the time at
   * which they took the lock. Pass `undefined` if that time is unknown.
   */
  #replace(prefix: string, items: ReadonlyArray<Item>, nowMs: number | undefined): void {
    this.#index.list(serverNow())
    this.#index.keepOnly(prefix, new Set(items.map(keyText)))
    for (const item of items) this.#apply({ ...item, type: "put" })
    this.#index.list(nowMs)
  }

  async #poll(): Promise<void> {
    const askedMs = performance.now()
    const { leases } = await listLeases()
    this.#leases = leases.map(({ lease, remainingMs, ttlMs }) => ({
      lease,
      ttlMs,
      askedMs,
      // The leader measured `remainingMs` after the request was sent, so this is the earliest end.
      endsAtMs: remainingMs === undefined ? undefined : askedMs + remainingMs
    }))
    // Show the remaining times before the other requests finish, because they go stale quickly.
    if (this.#hasRead) this.#show()
    await Promise.all(polled.filter(isVisible).map((prefix) => this.#pollPrefix(prefix)))
    if (!this.#hasRead) return
    const own = new Set(
      this.#index.list(serverNow()).flatMap(({ holders, kind, waiters }) =>
        kind === "etcd" ? [] : [...holders, ...waiters].map(({ lease }) => String(lease))
      )
    )
    await this.#etcd.refresh(leases.filter(({ lease }) => !own.has(lease)))
    this.#show()
  }

  /**
   * Reads the keys below `prefix` again if one was written since the last read, or if their number
   * has changed.
   */
  async #pollPrefix(prefix: string): Promise<void> {
    const seen = this.#seen.get(prefix)
    const since = seen === undefined ? {} : { "min-revision": String(seen.revision + 1) }
    const { count, items } = await listKeys({ prefix, limit: "1", "keys-only": "true", ...since })
    if (items.length === 0 && count === (seen?.count ?? 0)) return
    const read = await readAll(prefix)
    this.#seen.set(prefix, { count: read.items.length, revision: read.revision })
    this.#replace(prefix, read.items, seen === undefined ? undefined : serverNow())
  }

  #showSoon(): void {
    this.#timer ??= setTimeout(() => this.#show(), publishMs)
  }

  #show(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#signal.aborted) return
    this.#publish({ locks: this.#index.list(serverNow()), leases: this.#leases, otherKeys: this.#etcd.keys })
  }
}
