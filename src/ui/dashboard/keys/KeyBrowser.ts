/**
 * Holds the data for the expanded part of the tree of keys. Each prefix is read when the user
 * expands it, and a watch then keeps it up to date.
 */
import { type Key, parentOf } from "../state/KeyNames.ts"
import { RequestFailed, subscribe } from "../state/Requests.ts"
import { seesBelow, tokenLimits } from "../state/TokenRights.ts"
import * as Listing from "./Listing.ts"
import { RecentChanges } from "./RecentChanges.ts"
import { messageOf, readListing } from "./StoreRequests.ts"
import * as WatchEvents from "./WatchEvents.ts"

/**
 * Receives changes of keys. It gets `undefined` if changes may have been missed, and must then read
 * its keys again.
 */
type OnChanges = (changes: ReadonlyArray<Listing.Change> | undefined) => void

const entriesPerPage = 200
const updateMs = 100
const reconnectMs = 500

/** A key that is nested more deeply than this is opened without expanding the tree down to it. */
const revealedLevelsMax = 16

export class KeyBrowser {
  readonly listings = new Map<Key, Listing.Listing>()
  /** The open prefixes. The empty one is the whole store. */
  readonly open = new Set<Key>([""])
  readonly loading = new Set<Key>()
  readonly problems = new Map<Key, string>()
  /** The reason why the watch delivers no live updates, or `undefined` while it works. */
  watchProblem: string | undefined = "connecting"
  readonly #recent = new RecentChanges()
  readonly #onUpdate: () => void
  readonly #listeners = new Set<OnChanges>()
  #pending: Array<Listing.Change> = []
  #timer: ReturnType<typeof setTimeout> | undefined
  #restarts = 0

  constructor(onUpdate: () => void) {
    this.#onUpdate = onUpdate
  }

  /** Calls `listener` with all changes until the returned function is called. */
  listen(listener: OnChanges): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  // ---- prefixes

  async expand(prefix: Key): Promise<void> {
    this.open.add(prefix)
    if (!this.listings.has(prefix) || this.problems.has(prefix)) await this.#load(prefix)
    else this.#onUpdate()
  }

  collapse(prefix: Key): void {
    for (const open of this.open) if (open.startsWith(prefix)) this.open.delete(open)
    for (const listed of this.listings.keys()) if (listed.startsWith(prefix)) this.listings.delete(listed)
    this.#onUpdate()
  }

  /** Expands all ancestors of `path`, so that its row is visible in the tree. */
  async reveal(path: Key): Promise<void> {
    const prefixes: Array<Key> = []
    for (let prefix = parentOf(path); prefix !== ""; prefix = parentOf(prefix)) prefixes.push(prefix)
    if (prefixes.length > revealedLevelsMax) return
    await Promise.all(prefixes.map((prefix) => this.expand(prefix)))
  }

  /** Reads the next page of a prefix. */
  async more(prefix: Key): Promise<void> {
    const next = this.listings.get(prefix)?.next
    if (next !== undefined) await this.#load(prefix, next)
  }

  async #load(prefix: Key, start = prefix): Promise<void> {
    if (this.loading.has(prefix)) return
    const restarts = this.#restarts
    this.loading.add(prefix)
    this.problems.delete(prefix)
    this.#onUpdate()
    try {
      while (this.open.has(prefix) && seesBelow(tokenLimits.get(), prefix)) {
        const { listing, revision } = await readListing(prefix, start, entriesPerPage)
        this.#apply()
        const recent = this.#recent.after(revision)
        if (recent === undefined) continue
        const page = Listing.apply(listing, recent, 0)
        const before = this.listings.get(prefix)
        // Drop this page if the prefix was reloaded meanwhile, because it no longer continues the
        // listing.
        if (start !== prefix && before?.next !== start) break
        if (this.open.has(prefix)) {
          this.listings.set(prefix, start === prefix || before === undefined ? page : Listing.append(before, page))
        }
        break
      }
    } catch (error) {
      this.problems.set(prefix, messageOf(error))
    }
    this.loading.delete(prefix)
    this.#onUpdate()
    // If the watch restarted during this load, the earlier pages are outdated, so reload them.
    if (restarts !== this.#restarts && start !== prefix) await this.#load(prefix)
  }

  // ---- changes

  #apply(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#pending.length === 0) return
    const changes = this.#pending
    this.#pending = []
    const nowMs = Date.now()
    for (const [prefix, listing] of this.listings) this.listings.set(prefix, Listing.apply(listing, changes, nowMs))
    for (const listener of this.#listeners) listener(changes)
    this.#onUpdate()
  }

  /**
   * Reloads all open prefixes when a new watch begins, because earlier changes may have been
   * missed.
   */
  #restart(revision: number): void {
    this.#apply()
    this.#recent.restart(revision)
    this.#restarts++
    for (const prefix of this.open) void this.#load(prefix)
    for (const listener of this.#listeners) listener(undefined)
  }

  #onStep(step: WatchEvents.Step): void {
    if (step._tag === "Started") this.#restart(step.revision)
    if (step._tag !== "Changed" || step.changes.length === 0) return
    this.#recent.add(step.changes)
    for (const change of step.changes) this.#pending.push(change)
    this.#timer ??= setTimeout(() => this.#apply(), updateMs)
  }

  #setProblem(problem: string | undefined): void {
    if (this.watchProblem === problem) return
    this.watchProblem = problem
    this.#onUpdate()
    if (problem !== undefined) return
    // The watch works again. Retry the failed reads, which probably failed for the same reason.
    for (const prefix of this.problems.keys()) void this.#load(prefix)
    for (const listener of this.#listeners) listener(undefined)
  }

  /**
   * Watches all keys until `signal` aborts. After a lost connection, it resumes at the last event.
   */
  async watch(signal: AbortSignal): Promise<void> {
    let position = WatchEvents.beginning
    while (!signal.aborted) {
      position = WatchEvents.resumed(position)
      const problem = await subscribe(
        "v1/watch",
        (event) => {
          const [next, step] = WatchEvents.next(position, event)
          position = next
          this.#setProblem(undefined)
          this.#onStep(step)
        },
        signal,
        position.id
      ).then(() => "the server has ended the watch", (error: unknown) => {
        // The server no longer has the changes after this position, so start a new watch.
        if (error instanceof RequestFailed && error.status === 410) position = WatchEvents.beginning
        return messageOf(error)
      })
      if (signal.aborted) return
      this.#setProblem(problem)
      await new Promise((resolve) => setTimeout(resolve, reconnectMs))
    }
  }
}
