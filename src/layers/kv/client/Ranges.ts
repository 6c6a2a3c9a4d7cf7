/** Implements the key-value client's operations on ranges of keys, transactions and compaction. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import * as Arguments from "../Arguments.ts"
import { mayWrite } from "../full-path/Operations.ts"
import { operationsMax } from "../model/Limits.ts"
import type { Entry, KeyRange } from "./KeyRange.ts"
import type { GetOptions, Service } from "./Service.ts"
import { malformed, refuseIf, type StoreAccess, write } from "./StoreAccess.ts"
import * as StoreArguments from "./StoreArguments.ts"
import type { RangeError } from "./StoreErrors.ts"
import * as Txn from "./Txn.ts"

/** Sends an operation without writes as a query, which adds nothing to the log. */
const query = Effect.fnUntraced(function*<A>(
  store: Pick<StoreAccess, "read">,
  { operation, resultOf }: Txn.Operation<A>,
  reading: Arguments.Reading
) {
  const given = yield* Effect.mapError(Effect.fromResult(operation), malformed)
  const { result, revision } = yield* store.read({ _tag: "Run", operation: given }, ["Done"], reading)
  return { result: resultOf(result), revision }
})

export const range = Effect.fnUntraced(function*(
  store: Pick<StoreAccess, "read">,
  keys: KeyRange,
  options: Txn.RangeOptions & GetOptions = {}
) {
  yield* refuseIf(Arguments.reading(options))
  const { consistency: _, minIndex: __, ...selection } = options
  const { result, revision } = yield* query(store, Txn.range(keys, selection), options)
  return { ...result, revision }
})

type Scan = Pick<Txn.RangeOptions, "keysOnly" | "after"> & GetOptions

/** Returns the options for the page after `last`, which shows the store as it was at `revision`. */
const nextPage = (options: Scan, revision: number, last: Entry): Scan => ({
  ...options,
  revision,
  after: last.keyBytes,
  // For stale reads, the next page may come from another server. `minIndex` makes sure that this
  // server has reached `revision`.
  ...(options.consistency === "stale" ? { minIndex: Math.max(revision, options.minIndex ?? 0) } : {})
})

/**
 * Returns the store from which to read the pages after the first one. Those reads carry the id of
 * the cluster's timeline, which changes with each restore, so that they fail after a restore: the
 * same revision may then mean another state. Stale reads don't carry the id, because the server
 * that answers may not know it yet.
 */
const forLaterPages = (store: StoreAccess, { consistency }: Scan) =>
  consistency === "stale"
    ? Effect.succeed(store)
    : Effect.map(store.timeline, (timeline) => timeline === undefined ? store : store.within(timeline.id))

interface PageOf {
  readonly page: Scan
  readonly from?: Pick<StoreAccess, "read">
}

/** Reads a range page by page. Later pages show the store at the revision of the first one. */
const scan = (store: StoreAccess, keys: KeyRange, options: Scan = {}): Stream.Stream<Entry, RangeError> =>
  Stream.paginate(
    { page: options } as PageOf,
    Effect.fnUntraced(function*({ from, page }: PageOf) {
      const { items, more, revision } = yield* range(from ?? store, keys, page)
      const last = items.at(-1)
      if (!more || last === undefined) return [items, Option.none<PageOf>()] as const
      const next = nextPage(options, page.revision ?? revision, last)
      return [items, Option.some<PageOf>({ page: next, from: from ?? (yield* forLaterPages(store, options)) })] as const
    })
  )

/**
 * Refuses to delete the range `""`, which is the prefix of every key. An empty string may come from
 * a missing argument, and that must not delete everything.
 */
const deletionProblem = (keys: KeyRange): string | undefined =>
  keys === ""
    ? "the prefix is empty, which would delete all keys; if that is what you want, pass { prefix: \"\" }"
    : StoreArguments.range(keys)

/**
 * Checks that the argument is a complete transaction, because JavaScript programs have no compiler
 * to do it.
 */
const txnProblem = (given: unknown): string | undefined =>
  typeof given === "object" && given !== null && Result.isResult(Reflect.get(given, "operation"))
    ? undefined
    : "a transaction needs operations, such as Txn.if(Txn.isMissing(\"a\")).then(Txn.put(\"a\", \"1\")), or Txn.all(…) without conditions"

/**
 * The deepest nesting of transactions that the client sends. A deeper transaction has more
 * operations than servers allow. If it is much deeper, servers can't even decode it.
 */
const nestingMax = operationsMax

const isTxn = ({ _tag }: { readonly _tag: string }): boolean => _tag === "Txn"

const nestingProblem = ({ operation }: Txn.Operation<unknown>): string | undefined => {
  let level = Result.isSuccess(operation) ? [operation.success] : []
  for (let depth = 0; level.length > 0; depth++) {
    if (depth > nestingMax) return `transactions are nested more than ${nestingMax} deep: send several instead`
    level = level.flatMap((one) => one._tag === "Txn" ? one.then.concat(one.else).filter(isTxn) : [])
  }
  return undefined
}

export const make = (
  store: StoreAccess
): Pick<Service, "range" | "scan" | "deleteRange" | "txn" | "compact" | "describe"> => {
  const describe = Effect.map(
    store.read({ _tag: "Describe" }, ["Description"]),
    ({ _tag, ...description }) => description
  )
  return {
    range: (keys, options) => range(store, keys, options),
    scan: (keys, options) => scan(store, keys, options),
    deleteRange: Effect.fnUntraced(function*(keys, options) {
      yield* refuseIf(deletionProblem(keys))
      const ranged = typeof keys === "string" ? { prefix: keys } : keys
      const { result, revision } = yield* write(store, Txn.delete(ranged, options))
      return { ...result, revision }
    }),
    txn: Effect.fnUntraced(function*(txn, reading = {}) {
      yield* refuseIf(
        txnProblem(txn) ?? nestingProblem(txn) ?? Arguments.reading(reading)
          ?? KnownOptions.problem(reading, Arguments.readingNames, "a transaction")
      )
      const writes = Result.isSuccess(txn.operation) && mayWrite(txn.operation.success)
      const { result, revision } = writes ? yield* write(store, txn) : yield* query(store, txn, reading)
      return { ...result, revision }
    }),
    compact: Effect.fnUntraced(function*(revision) {
      yield* refuseIf(Arguments.wholeNumber("revision", revision))
      const upTo = revision ?? (yield* describe).revision
      const done = yield* store.write({ _tag: "Compact", revision: upTo }, ["CompactedTo"]).pipe(
        // The history is already compacted at least this far, which counts as success.
        Effect.catchTag("Compacted", (earlier) => Effect.succeed(earlier))
      )
      return { revision: done.revision }
    }),
    describe
  }
}
