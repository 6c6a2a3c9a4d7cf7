/** The operations of the key-value store as promises and async iterables. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Json from "../layers/kv/client/Json.ts"
import { malformed } from "../layers/kv/client/StoreAccess.ts"
import type * as Txn from "../layers/kv/client/Txn.ts"
import type { Deleted, Outcome, Page, RangeOptions } from "../layers/kv/client/Txn.ts"
import * as WatchStart from "../layers/kv/client/WatchStart.ts"
import type {
  Change,
  Changes,
  Condition,
  Description,
  Entry,
  GetOptions,
  Key,
  KeyRange,
  LeaseOptions,
  LeaseRef,
  LeaseStatus,
  Listing,
  PutOptions,
  Reading,
  Timeline,
  Value,
  WatchOptions
} from "../layers/kv/KeyValueClient.ts"
import * as JobLocks from "./JobLocks.ts"
import { type Abortable, type HeldLease, onlySignal, type Promises } from "./Runner.ts"
import * as Typed from "./TypedValues.ts"

/**
 * The key-value store, with promises.
 *
 * @category models
 * @since 0.2.0
 */
export interface PromiseStore {
  /** Writes a value, as bytes or text, and returns its revision. */
  readonly put: (
    key: string,
    value: Uint8Array | string,
    options?: PutOptions & Abortable
  ) => Promise<{ readonly revision: number }>
  /**
   * Writes a value as JSON, such as an object or a number. To read it, call `json()` on the result
   * of `get`.
   */
  readonly putJson: (
    key: string,
    value: unknown,
    options?: PutOptions & Abortable
  ) => Promise<{ readonly revision: number }>
  /** Returns `undefined` if there is no such key. `(await titan.get("a")).text()` is its text. */
  readonly get: (key: string, options?: GetOptions & Abortable) => Promise<Value | undefined>
  /** Deletes a key. In the result, `deleted` says whether the key existed. */
  readonly delete: (
    key: string,
    options?: Condition & Abortable
  ) => Promise<{ readonly revision: number; readonly deleted: boolean }>
  /** Lists the keys that start with `prefix`, in order, from the first one after `after`. */
  readonly list: (
    prefix?: string,
    options?: Reading & Abortable & { readonly limit?: number; readonly after?: string }
  ) => Promise<Listing>
  /** Reads several keys, such as `range("config/")`, now or at an earlier revision. */
  readonly range: (
    keys: KeyRange,
    options?: RangeOptions & GetOptions & Abortable
  ) => Promise<Page & { readonly revision: number }>
  /** Reads all keys of a range, page by page, as they were at the time of the first page. */
  readonly scan: (
    keys: KeyRange,
    options?: Pick<RangeOptions, "keysOnly"> & GetOptions & Abortable
  ) => AsyncIterableIterator<Entry>
  /** Deletes several keys at once. For all keys of the store, pass `{ prefix: "" }`. */
  readonly deleteRange: (
    keys: KeyRange,
    options?: Abortable & { readonly previous?: boolean }
  ) => Promise<Deleted & { readonly revision: number }>
  /** Runs a transaction, such as `Txn.if(Txn.isMissing("a")).then(Txn.put("a", "1"))`. */
  readonly txn: <Then, Else>(
    txn: Txn.Txn<Then, Else>,
    options?: Reading & Abortable
  ) => Promise<Outcome<Then, Else> & { readonly revision: number }>
  /**
   * Delivers every change of the keys after this call, once and in order, until the loop ends or
   * `signal` aborts it. After a failure, the watch goes on at another server. If the client is
   * closed meanwhile, the loop throws `Closed`.
   *
   * To feed an `EventSource`, send each change's `position` as its id, and pass the header
   * `Last-Event-ID` as `after`. A browser that reconnects then misses nothing, even if it reaches
   * another process of your program. After the error `Compacted`, the browser must read the keys
   * again. Call `return()` when the response closes. Abort `signal` at SIGTERM, because
   * `server.close` waits for all open responses.
   */
  readonly watch: (keys: KeyRange, options?: WatchOptions & Abortable) => AsyncIterableIterator<Change>
  /** Like `watch`, with all changes of one revision together. */
  readonly watchRevisions: (keys: KeyRange, options?: WatchOptions & Abortable) => AsyncIterableIterator<Changes>
  /** Grants a lease and renews it until it is released. */
  readonly lease: (options: LeaseOptions & Abortable) => Promise<HeldLease>
  readonly leases: {
    readonly grant: (options: LeaseOptions & Abortable) => Promise<LeaseStatus>
    readonly keepAlive: (lease: LeaseRef, options?: Abortable) => Promise<LeaseStatus>
    readonly revoke: (
      lease: LeaseRef,
      options?: Abortable
    ) => Promise<{ readonly revision: number; readonly deleted: number }>
    readonly list: (options?: Abortable) => Promise<ReadonlyArray<LeaseStatus>>
    readonly get: (
      lease: LeaseRef,
      options?: Abortable
    ) => Promise<LeaseStatus & { readonly keys: ReadonlyArray<Key> }>
  }
  /** Deletes the history up to and including a revision, by default all of it. */
  readonly compact: (revision?: number, options?: Abortable) => Promise<{ readonly revision: number }>
  readonly describe: (options?: Abortable) => Promise<Description>
  /**
   * Returns the cluster's timeline, which identifies one unbroken history of revisions. A timeline
   * with a new id begins whenever the cluster is created, restored or recovered. Returns
   * `undefined` until all servers run a version of Titan that supports timelines.
   */
  readonly timeline: (options?: Abortable) => Promise<Timeline | undefined>
  /**
   * Returns the same store for values of one type, stored as JSON. Takes a schema of zod, valibot
   * or another library with Standard Schema, or a function that checks a parsed value and returns
   * it.
   */
  readonly schema: {
    <In, Out>(schema: Typed.StandardSchema<In, Out>): Typed.PromiseTypedStore<In, Out>
    <T>(parse: (value: unknown) => T): Typed.PromiseTypedStore<T, T>
  }
}

export type Requests = Pick<Promises, "run" | "iterate" | "follow" | "hold">

export const make = ({ follow, hold, iterate, run }: Requests): PromiseStore => ({
  put: (key, value, options) => run((store, others) => store.put(key, value, others), options),
  putJson: (key, value, options) =>
    run((store, others) =>
      Result.match(Json.toText(value), {
        onFailure: (problem) => Effect.fail(malformed(problem)),
        onSuccess: (text) => store.put(key, text, others)
      }), options),
  get: (key, options) => run((store, others) => Effect.map(store.get(key, others), Option.getOrUndefined), options),
  delete: (key, options) => run((store, others) => store.delete(key, others), options),
  list: (prefix, options) => run((store, others) => store.list(prefix, others), options),
  range: (keys, options) => run((store, others) => store.range(keys, others), options),
  scan: (keys, options) => iterate((store, others) => store.scan(keys, others), options),
  deleteRange: (keys, options) => run((store, others) => store.deleteRange(keys, others), options),
  txn: (txn, options) => run((store, others) => store.txn(txn, others), options),
  watch: (keys, options) => follow((store, others, from) => store.watch(keys, WatchStart.from(from, others)), options),
  watchRevisions: (keys, options) =>
    follow((store, others, from) => store.watchRevisions(keys, WatchStart.from(from, others)), options),
  lease: (options) => JobLocks.counted("lease", run((store, others) => hold(store.lease(others ?? options)), options)),
  leases: {
    grant: (options) => run(({ leases }, others) => leases.grant(others ?? options), options),
    keepAlive: (lease, options) =>
      run(onlySignal(({ leases }) => leases.keepAlive(lease), "leases.keepAlive"), options),
    revoke: (lease, options) => run(onlySignal(({ leases }) => leases.revoke(lease), "leases.revoke"), options),
    list: (options) => run(onlySignal(({ leases }) => leases.list, "leases.list"), options),
    get: (lease, options) => run(onlySignal(({ leases }) => leases.get(lease), "leases.get"), options)
  },
  compact: (revision, options) => run(onlySignal((store) => store.compact(revision), "compact"), options),
  describe: (options) => run(onlySignal((store) => store.describe, "describe"), options),
  timeline: (options) => run(onlySignal((store) => store.timeline, "timeline"), options),
  schema: <In, Out>(given: Typed.Given<In, Out>) => Typed.make({ follow, run }, given)
})
