/**
 * Serves watches of SQL tables from the history of changed rows. The history is a sequence of
 * *chunks*, each with an increasing number as its *key*.
 *
 * A watch holds only its position, which is such a key. When its client asks for more, the watch
 * reads a `Page` of chunks (not a SQLite page). Watches at the same position share that page.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import { lostIndicesMax } from "../../../../domain/Numbering.ts"
import { SubscriptionFailed } from "../../../../services/errors/RaftErrors.ts"
import { phrases } from "../../../../services/errors/ReleasedTexts.ts"
import { type Chunk, events, keyOf, reachedBy, type Section } from "../../model/Changes.ts"
import { orUndefined, type Subscription } from "../../model/Messages.ts"

export interface Source {
  /** Returns the chunks after `key`, and their total size. Stops once they reach `bytesMin`. */
  readonly chunksAfter: (key: bigint, bytesMin: number) => readonly [ReadonlyArray<Chunk>, number]
}

const pageBytes = 128 << 10

/** The most bytes of pages that are kept for other watches. */
const cacheBytesMax = 2 << 20

/** The memory of a page besides its chunks, in bytes. */
const pageOverheadBytes = 2048

/**
 * Waiting watches are told their current position each time the database has had this many bytes of
 * changes. Otherwise a watch of a quiet table would reconnect from an outdated position.
 */
const progressBytes = 1 << 20

/** Chunks that follow each other. */
class Page {
  /** The key of the chunk before this page. `last` is the key of the page's last chunk. */
  readonly previous: bigint
  readonly last: bigint
  readonly bytes: number
  readonly tables = new Map<string, Array<Section>>()
  readonly #messages = new Map<string | undefined, Uint8Array>()

  constructor([chunks, bytes]: ReturnType<Source["chunksAfter"]>) {
    this.previous = chunks[0]?.previous ?? 0n
    this.last = chunks.at(-1)?.key ?? 0n
    this.bytes = bytes
    for (const section of chunks.flatMap(({ sections }) => sections)) {
      const sections = this.tables.get(section.table) ?? []
      sections.push(section)
      this.tables.set(section.table, sections)
    }
  }

  messageFor(table: string): Uint8Array {
    const sections = this.tables.get(table)
    const key = sections === undefined ? undefined : table
    const message = this.#messages.get(key) ??
      events.encode({ _tag: "Changed", reached: reachedBy(this.last), sections: sections ?? [] })
    this.#messages.set(key, message)
    return message
  }
}

/** Resumes a watch that was waiting for changes. It has missed nothing up to the chunk `key`. */
type Wake = (key: bigint) => void

export type Watch = Extract<Subscription, { readonly _tag: "Watch" }>

type Step = readonly [Uint8Array, bigint | null]

const stepOf = (page: Page, table: string, key: bigint): Effect.Effect<Step> => {
  if (page.previous > key) {
    return Effect.succeed([events.encode({ _tag: "Compacted", revision: reachedBy(page.previous - 1n) + 1 }), null])
  }
  const step: Step = [page.messageFor(table), page.last]
  // A watch that catches up lets commands and other watches run between its pages.
  return page.bytes < pageBytes ? Effect.succeed(step) : Effect.as(Effect.yieldNow, step)
}

const interrupted = (problem: string): Effect.Effect<never, SubscriptionFailed> =>
  Effect.fail(
    new SubscriptionFailed({ reason: "Interrupted", message: `${problem}${phrases.subscribe}again`, problem })
  )

export class Watches {
  readonly #source: () => Source
  /** Closed while a snapshot replaces the history. */
  readonly #present = Latch.makeUnsafe(true)
  /** The cached pages, oldest first. Each is stored under the position from which it was read. */
  readonly #pages = new Map<bigint, Page>()
  #cacheBytes = 0
  readonly #waiting = new Map<string, Set<Wake>>()
  /** The waiting watches have had all chunks up to this key. */
  #tail = 0n
  #quietBytes = 0
  /**
   * Increases when the history is replaced or the database closes. A watch of an earlier generation
   * must end, because its key means nothing in a new history.
   */
  #generation = 0

  constructor(source: () => Source) {
    this.#source = source
  }

  #pageAfter(key: bigint): Page | undefined {
    const known = this.#pages.get(key)
    if (known !== undefined) return known
    const page = new Page(this.#source().chunksAfter(key, pageBytes))
    if (page.bytes === 0) return undefined
    for (const [oldest, { bytes }] of this.#pages) {
      if (this.#cacheBytes + page.bytes <= cacheBytesMax) break
      this.#pages.delete(oldest)
      this.#cacheBytes -= pageOverheadBytes + bytes
    }
    this.#pages.set(key, page)
    this.#cacheBytes += pageOverheadBytes + page.bytes
    return page
  }

  #wake(tables: Iterable<string>, key: bigint): void {
    for (const table of tables) {
      const waiting = this.#waiting.get(table) ?? []
      this.#waiting.delete(table)
      for (const wake of waiting) wake(key)
    }
  }

  /** Wakes the watches whose tables have changed. Call it after applying commands. */
  notify(): void {
    while (this.#waiting.size > 0) {
      const before = this.#tail
      // If the history can't be read, wake all watches. Each then reads it, and gets the error.
      const page = orUndefined(() => this.#pageAfter(before) ?? null)
      if (page === null) return
      this.#quietBytes += page?.bytes ?? 0
      if (page === undefined || page.previous > before || this.#quietBytes >= progressBytes) {
        this.#quietBytes = 0
        return this.#wake(this.#waiting.keys(), before)
      }
      this.#tail = page.last
      this.#wake(page.tables.keys(), before)
    }
  }

  /**
   * Registers a watch that has found no chunk after `key`, so that `notify` wakes it. Returns the
   * effect that removes the registration.
   */
  #wait(table: string, key: bigint, wake: Wake): Effect.Effect<void> {
    // Keep `#tail` at the lowest key of all waiting watches. The watches that already wait may have
    // a higher key than this one, because a watch can start at a future revision.
    if (this.#waiting.size === 0 || key < this.#tail) this.#tail = key
    const waiting = this.#waiting.get(table) ?? new Set()
    this.#waiting.set(table, waiting.add(wake))
    return Effect.sync(() => {
      waiting.delete(wake)
      if (this.#waiting.get(table)?.size === 0) this.#waiting.delete(table)
    })
  }

  /**
   * Waits for a watch's next message. Returns it with the key from which to continue, or with
   * `null` if the message ends the watch.
   */
  #next(table: string, key: bigint, generation: number): Effect.Effect<Step, SubscriptionFailed> {
    // Reading and beginning to wait are one step, so that no notification falls between them.
    return Effect.callback((resume) => {
      if (generation !== this.#generation) return resume(interrupted("this server has closed its database"))
      try {
        const page = this.#waiting.size > 0 && key >= this.#tail ? undefined : this.#pageAfter(key)
        if (page !== undefined) return resume(stepOf(page, table, key))
      } catch (error) {
        return resume(interrupted(`this server cannot read its database: ${String(error)}`))
      }
      return this.#wait(table, key, (passed) => {
        // Yield first, so that the commands that have woken this watch are answered before it runs.
        resume(Effect.andThen(Effect.yieldNow, this.#next(table, passed > key ? passed : key, generation)))
      })
    })
  }

  /**
   * Returns true if a restore or a recovery has lost the revision `seen`. Both skip at least
   * `lostIndicesMax` revisions, so a lost one lies in such a gap between two writes, or between the
   * last write and the start of the timeline.
   */
  #isLost(seen: number, revision: number, timelineStart: number): boolean {
    if (seen <= 0 || seen >= timelineStart) return false
    const [next] = orUndefined(() => this.#source().chunksAfter(keyOf(seen), 1)[0]) ?? []
    if (next === undefined) return seen > revision
    const before = reachedBy(next.previous)
    return seen > before && reachedBy(next.key) - before >= lostIndicesMax
  }

  /**
   * Returns the messages of one watch. `revision` returns the file's revision. The cluster was
   * created, restored or recovered at the revision `timelineStart`.
   */
  watch(
    request: Watch,
    clusterId: string,
    revision: () => number,
    timelineStart = 0
  ): Stream.Stream<Uint8Array, SubscriptionFailed> {
    return Stream.unwrap(this.#present.whenOpen(Effect.sync(() => {
      const isForeign = request.clusterId === undefined
        ? this.#isLost(request.from - 1, revision(), timelineStart)
        : request.clusterId !== clusterId
      if (isForeign) {
        return Stream.succeed(events.encode({ _tag: "Compacted", revision: revision() }))
      }
      const generation = this.#generation
      const changes = Stream.unfold(
        keyOf(Math.max(0, request.from - 1)),
        (key: bigint | null) => key === null ? Effect.undefined : this.#next(request.table, key, generation)
      )
      return Stream.concat(Stream.succeed(events.encode({ _tag: "Started", clusterId })), changes)
    })))
  }

  /** Runs an effect that replaces the history. Open watches end, and new ones wait for it. */
  without<A, E>(replace: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return Effect.suspend(() => {
      this.#present.closeUnsafe()
      this.stop()
      return Effect.tap(replace, this.#present.open)
    })
  }

  /** Ends all watches. Their clients connect again. */
  stop(): void {
    this.#generation++
    this.#pages.clear()
    this.#cacheBytes = 0
    this.#wake(this.#waiting.keys(), 0n)
  }
}
