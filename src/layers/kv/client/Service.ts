/** The operations of the key-value client, and the types of their options and results. */
import type * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import type * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { ProposeError, ReadError } from "../../../services/RaftClient.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import type { Condition, Reading } from "../Arguments.ts"
import type { Item } from "../fast-path/Commands.ts"
import type { Entry, KeyRange } from "./KeyRange.ts"
import type { Lease, LeaseOptions, Leases } from "./Lease.ts"
import type { ReadableValue } from "./ReadableValue.ts"
import type { InvalidValue, RangeError, StoreError, WriteError } from "./StoreErrors.ts"
import type { Deleted, Outcome, Page, RangeOptions, Txn } from "./Txn.ts"
import type { Change, Changes, Delete, Put, WatchError, WatchOptions } from "./Watch.ts"

/**
 * The value of a key.
 *
 * **Details**
 *
 * `revision` is the revision of the key's last write. `version` counts the writes since the key was
 * created, from 1.
 *
 * @category models
 * @since 0.1.0
 */
export interface Value extends ReadableValue {
  readonly value: Uint8Array
  readonly revision: number
  readonly version: number
}

/**
 * A page of keys in order, with their values.
 *
 * @category models
 * @since 0.1.0
 */
export interface Listing {
  readonly items: ReadonlyArray<Item & ReadableValue>
  /** The revision of the store's last mutation. */
  readonly revision: number
  /** True if keys follow the last item. Pass that item's key as `after` to get them. */
  readonly more: boolean
}

/**
 * Options of a put.
 *
 * @category options
 * @since 0.2.0
 */
export interface PutOptions extends Condition {
  /**
   * Attaches the key to this lease, so that the key is deleted when the lease ends. A put without
   * this option detaches the key from any lease that it has.
   */
  readonly lease?: number | { readonly id: number }
}

/**
 * Options of a get.
 *
 * @category options
 * @since 0.2.0
 */
export interface GetOptions extends Reading {
  /** Reads the store as it was after this revision. */
  readonly revision?: number
}

/**
 * The size of the store, and the range of revisions that it can read and watch.
 *
 * @category models
 * @since 0.2.0
 */
export interface Description {
  readonly revision: number
  /** History up to and including this revision no longer exists. */
  readonly compactedRevision: number
  readonly keys: number
  readonly leases: number
  /** Memory for keys, values and history, as `--store-bytes-max` counts it. */
  readonly bytes: number
  readonly historyBytes: number
}

/**
 * A period in the life of a cluster, from its creation, a restore or a recovery until the next
 * restore or recovery.
 *
 * **Details**
 *
 * Revisions and ids can repeat in another timeline. Store the id beside numbers that your program
 * keeps for long, and compare it before you use them again.
 *
 * A request fails with `Compacted` if it uses a watch position (`REVISION@TIMELINE`) or asks for a
 * range's next page from another timeline. It also fails that way for a revision without a
 * timeline, if a restore or recovery has lost that revision, or if the revision is more than
 * 1,000,000 above the latest. A lease of an earlier timeline can't be renewed or get keys. Its keys
 * are deleted after one full time to live.
 *
 * Requests wait until the timeline has begun. A new cluster can begin it only when every member is
 * connected. If a member is missing, requests go on after three seconds, but watches wait.
 *
 * @category models
 * @since 0.2.0
 */
export interface Timeline {
  readonly id: string
  /**
   * The revision at which the timeline began. It is 0 if the servers were upgraded from a version
   * without timelines, because an upgrade loses nothing, and earlier revisions and ids stay valid.
   */
  readonly revision: number
  /** The leader's wall clock when the timeline began, in milliseconds since 1970. */
  readonly timeMs: number
}

/** The properties of an entry that `TypedEntry` omits in favor of the decoded value. */
type Untyped = "value" | keyof ReadableValue

/**
 * An entry with its value decoded.
 *
 * @category models
 * @since 0.2.0
 */
export type TypedEntry<T> = Omit<Entry, Untyped> & { readonly value: T }

/**
 * One change of a typed key. If the new value is not of the type, `type` is `"invalid"`, and
 * `value` has its bytes.
 *
 * @category models
 * @since 0.2.0
 */
export type TypedChange<T> =
  | Omit<Put, Untyped | "previous"> & { readonly value: T }
  | Omit<Put, "type" | "previous" | keyof ReadableValue> & { readonly type: "invalid"; readonly problem: string }
  | Delete

/**
 * The part of the key-value store whose values have one type. `In` is the type of values that are
 * written, if that differs from the type `T` that is read.
 *
 * @category models
 * @since 0.2.0
 */
export interface TypedStore<T, in In = T> {
  readonly get: (
    key: string,
    options?: GetOptions
  ) => Effect.Effect<Option.Option<Omit<Value, Untyped> & { readonly value: T }>, RangeError | InvalidValue>
  readonly put: (
    key: string,
    value: In,
    options?: PutOptions
  ) => Effect.Effect<{ readonly revision: number }, WriteError>
  readonly delete: Service["delete"]
  /** Fails if one of the values is not of the type. */
  readonly range: (
    keys: KeyRange,
    options?: Omit<RangeOptions, "keysOnly" | "countOnly"> & GetOptions
  ) => Effect.Effect<
    { readonly items: ReadonlyArray<TypedEntry<T>>; readonly revision: number; readonly more: boolean },
    RangeError | InvalidValue
  >
  readonly watch: (
    keys: KeyRange,
    options?: Omit<WatchOptions, "previous" | "valuesOf">
  ) => Stream.Stream<TypedChange<T>, WatchError>
}

/**
 * The operations of the key-value store.
 *
 * @category models
 * @since 0.2.0
 */
export interface Service {
  /** Writes a value, as bytes or text. Returns its revision. */
  readonly put: (
    key: string,
    value: Uint8Array | string,
    options?: PutOptions
  ) => Effect.Effect<{ readonly revision: number }, WriteError>
  readonly get: (key: string, options?: GetOptions) => Effect.Effect<Option.Option<Value>, RangeError>
  /** Deletes a key. `deleted` is true if the key existed. */
  readonly delete: (
    key: string,
    condition?: Condition
  ) => Effect.Effect<{ readonly revision: number; readonly deleted: boolean }, WriteError>
  /**
   * Lists the keys that start with `prefix`, in order, beginning with the first one after `after`.
   * Returns at most `limit` of them (1 to 1000, default 100).
   */
  readonly list: (
    prefix?: string,
    options?: Reading & { readonly limit?: number; readonly after?: string }
  ) => Effect.Effect<Listing, ReadError | Malformed>
  /**
   * Reads several keys, such as `range("config/")`, now or at an earlier revision.
   *
   * Keys are ordered by their bytes.
   */
  readonly range: (
    keys: KeyRange,
    options?: RangeOptions & GetOptions
  ) => Effect.Effect<Page & { readonly revision: number }, RangeError>
  /** Reads all keys of a range, page by page, as they were at the time of the first page. */
  readonly scan: (
    keys: KeyRange,
    options?: Pick<RangeOptions, "keysOnly"> & GetOptions
  ) => Stream.Stream<Entry, RangeError>
  /** Deletes several keys at once. For all keys of the store, pass `{ prefix: "" }`. */
  readonly deleteRange: (
    keys: KeyRange,
    options?: { readonly previous?: boolean }
  ) => Effect.Effect<Deleted & { readonly revision: number }, ProposeError | StoreError | Malformed>
  /**
   * Runs a transaction. A transaction without writes is sent as a read, which is linearizable
   * unless `reading` asks for another consistency.
   */
  readonly txn: <Then, Else>(
    txn: Txn<Then, Else>,
    reading?: Reading
  ) => Effect.Effect<Outcome<Then, Else> & { readonly revision: number }, RangeError | ProposeError>
  /**
   * Delivers every change of the keys once and in order, such as `watch("config/")`. If its server
   * fails, the watch goes on at another server. It ends with `Compacted` if the changes that it
   * needs next are no longer in the store's history.
   */
  readonly watch: (keys: KeyRange, options?: WatchOptions) => Stream.Stream<Change, WatchError>
  /**
   * Like `watch`, with all changes of one revision together. Also tells when the watch has started,
   * and which revision it has reached while nothing changes.
   */
  readonly watchRevisions: (
    keys: KeyRange,
    options?: WatchOptions
  ) => Stream.Stream<Changes, WatchError>
  /**
   * Returns the time by the leader's wall clock, in milliseconds since 1970. Use it for times that
   * programs on several machines compare, because one of their clocks may be wrong.
   */
  readonly leaderTimeMs: Effect.Effect<number, ReadError | StoreError | Malformed>
  /**
   * Grants a lease, renews it while the scope is open, and then ends it.
   *
   * A renewal writes nothing to the log. A paused process can't notice that its lease has ended,
   * and may go on writing. To guard against that, use the `createRevision` of a leased key as a
   * fencing token.
   */
  readonly lease: (
    options: LeaseOptions
  ) => Effect.Effect<Lease, ProposeError | RangeError, Scope.Scope>
  readonly leases: Leases
  /**
   * Deletes the history up to and including a revision, by default all of it. Servers also do this
   * themselves when history reaches its limit.
   */
  readonly compact: (
    revision?: number
  ) => Effect.Effect<{ readonly revision: number }, ProposeError | RangeError>
  readonly describe: Effect.Effect<Description, RangeError>
  /** The present timeline, or `undefined` until all servers have a version that knows timelines. */
  readonly timeline: Effect.Effect<Timeline | undefined, ReadError | Malformed>
  /**
   * Returns the same store for values of one type, stored as JSON. Takes the schema of the value
   * itself, without `Schema.fromJsonString`.
   */
  readonly schema: <T>(schema: Schema.Codec<T, unknown>) => TypedStore<T>
}
