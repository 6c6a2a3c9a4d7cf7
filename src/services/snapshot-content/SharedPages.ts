/**
 * The interfaces of a storage that stores each page of a SQL database only once, even if several
 * snapshots contain the page (`decisions/shared-pages.md`). The bytes of a snapshot are the same
 * with any storage. A *piece* is one chunk of the stream of those bytes. A *decorator* is a
 * program's own wrapper around one of Titan's services, which may read or change those bytes.
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"

/**
 * The size of a page's key. A key identifies a page by its content, and is the same on every
 * server.
 */
export const keyBytes = 24

/**
 * The pages that have changed in a reused piece of a snapshot. Such a piece ends with a sequence of
 * whole pages. The ones at `positions` in that sequence are replaced by the new `pages`.
 */
export interface Replacement {
  /** The position of each page, from 0. */
  readonly positions: ReadonlyArray<number>
  readonly pages: Uint8Array
}

/**
 * Lets a database skip reading the pieces that the storage already has from an earlier snapshot.
 */
export interface Reuse {
  /**
   * Returns a placeholder for the piece that is stored under `name`, or `undefined` if there is
   * none. The placeholder lacks the content, so only the storage may read it, and no decorator.
   */
  readonly standIn: (name: object) => Uint8Array | undefined
  /**
   * Registers `piece` under `name`, so that a later snapshot can reuse it, and returns it. The same
   * name must always mean the same bytes. Only a placeholder from `standIn` can have a
   * `replacement`.
   */
  readonly named: (piece: Uint8Array, name: object, replacement?: Replacement) => Uint8Array
}

/**
 * `adapters/NodeStorage.ts` provides this to a snapshot's content, but only if no decorator reads
 * that content. The default reuses nothing.
 */
export const Reuse = Context.Reference<Reuse>("titan/PageReuse", {
  defaultValue: () => ({ standIn: () => undefined, named: (piece) => piece })
})

/**
 * The storage's offer to reuse pieces, which it provides while it saves the stream `content`.
 * `adapters/NodeStorage.ts` passes `reuse` on to the databases only if `content` is the stream that
 * the node has made, and not a decorator's replacement for it.
 */
export const ReuseOffer = Context.Reference<
  { readonly content: Stream.Stream<Uint8Array>; readonly reuse: Reuse } | undefined
>("titan/PageReuseOffer", { defaultValue: () => undefined })

/**
 * A database provides this function while it reads a piece of a snapshot that it can do without,
 * such as its history of changes. If that piece is damaged, the storage doesn't fail. It calls the
 * function with the piece's length, and emits the result instead.
 */
export const Substitute = Context.Reference<((length: number) => Uint8Array) | undefined>("titan/PieceSubstitute", {
  defaultValue: () => undefined
})

export interface Encoded<E> {
  readonly sizeBytes: number
  readonly read: (offset: number, length: number) => Effect.Effect<Uint8Array, E>
}

/**
 * A snapshot without the pages that the receiver has already. It begins with the remaining pages,
 * which take `pagesBytes`.
 */
export interface Difference<E> extends Encoded<E> {
  readonly pagesBytes: number
}

/** The distinct pages of an open snapshot. */
export interface PageList<E> {
  readonly count: number
  readonly keys: (first: number, count: number) => Uint8Array
  /**
   * Encodes the snapshot for `receiveSnapshot`, leaving out the pages that the receiver has. `has`
   * holds one byte for each page, which is 0 if the receiver lacks it.
   */
  readonly without: (has: Uint8Array) => Difference<E>
}

const lists = new WeakMap<object, () => PageList<unknown>>()

/**
 * Attaches a snapshot's list of pages to the `read` function of that snapshot. If a decorator
 * replaces `read`, `listOf` doesn't find the list, and the whole snapshot is sent.
 */
export const attachList = <E>(read: Encoded<E>["read"], list: () => PageList<E>): void => void lists.set(read, list)

export const listOf = <E>(read: Encoded<E>["read"]): (() => PageList<E>) | undefined =>
  lists.get(read) as (() => PageList<E>) | undefined

const finishedSizes = new WeakMap<object, () => number>()

/**
 * Declares that `write`, the function that stores an incoming snapshot, accepts a `Difference`.
 * `size` returns the size of the complete snapshot that results from the `Difference`.
 */
export const attachFinishedSize = (write: object, size: () => number): void => void finishedSizes.set(write, size)

export const finishedSizeOf = (write: object): (() => number) | undefined => finishedSizes.get(write)

/** The operations on a storage's shared pages, which it offers as `Storage.pages`. */
export interface PageStorage {
  /** Returns true if a transfer with this first piece is a `Difference`. */
  readonly isDifference: (firstBytes: Uint8Array) => boolean
  /**
   * Returns a byte for each key, which is 1 if this storage has that page intact. It keeps those
   * pages for the snapshot transfer with the id `transfer`. Returns `undefined` if the caller must
   * ask again.
   */
  readonly claim: (transfer: string, keys: Uint8Array) => Effect.Effect<Uint8Array | undefined>
  /** Returns true if the latest snapshot is stored with shared pages. */
  readonly isInUse: () => boolean
  /** Verifies all pages at a low pace. */
  readonly check: Effect.Effect<void>
  /**
   * Waits until a read finds a damaged page. Returns at once if one was found since the last wait.
   */
  readonly damageFound: Effect.Effect<void>
  /** Describes a page of the latest snapshot that is known to be damaged. */
  readonly damage: () => string | undefined
  /** Returns the room that `shrink` would free. */
  readonly spareBytes: () => number
  /**
   * Moves pages into the gaps of the file that holds them, and shortens the file. Also frees the
   * pages of a snapshot transfer that no leader has continued for a while. If shrinking fails, the
   * gaps stay.
   */
  readonly shrink: Effect.Effect<void>
}
