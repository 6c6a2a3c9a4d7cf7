/**
 * Checks that use the changes of the store, in the order in which a watch has delivered them, as
 * the witness: the answers of transactions, the effects of writes, and the ends of leases.
 */
import type { StoreAnswer, StoreCommand, StoreQuery, StoreResult } from "../../src/layers/kv/full-path/Messages.ts"
import type * as History from "../../src/testing/history/History.ts"
import * as LogOrder from "../../src/testing/history/LogOrder.ts"
import { changesOf, makeReducer, shown } from "../simulation/coordinationModel.ts"
import type { Watched } from "../simulation/coordinationWatches.ts"
import type { Held } from "./Leases.ts"
import type { Transaction } from "./Recording.ts"

/** The changes that the watch of all keys has delivered. See `Changes.ts`. */
interface Seen {
  readonly transactions: Watched
  readonly puts: ReadonlyMap<number, ReadonlyMap<string, string>>
  readonly deleted: ReadonlyMap<string, { readonly revision: number; readonly atMs: number }>
  readonly isComplete: boolean
}

/** Returns the transactions of all revisions, whose numbers are the values that they wrote. */
const orderOf = ({ changes }: Watched): ReadonlyArray<LogOrder.Applied> => {
  const order = new Map<string, LogOrder.Applied>()
  for (const { current, revision } of changes) {
    const id = Number(new TextDecoder().decode(current?.value))
    // If two transactions share a revision, the effects of one of them are wrong.
    if (current !== undefined) order.set(`${revision} ${id}`, { index: revision, term: 0, id })
  }
  return [...order.values()]
}

/**
 * Returns a transaction as the log's order can explain it. One whose conditions were false has
 * changed nothing, so it counts as a read.
 */
const recordedOf = (
  transaction: Transaction
): LogOrder.Recorded<StoreCommand, StoreResult, StoreQuery, StoreAnswer> => {
  const { operation, outcome, ...others } = transaction
  const result = outcome._tag === "Done" && outcome.value._tag === "Done" ? outcome.value.result : undefined
  const isRead = result?._tag === "Ran" && !result.succeeded && operation._tag === "Txn"
  return {
    ...others,
    outcome,
    request: isRead
      ? { _tag: "Query", query: { _tag: "Run", operation: { ...operation, then: [] } } }
      : { _tag: "Command", command: { _tag: "Write", operation } }
  }
}

/** An answer to a read has the revision of the last change of any key. */
const withoutRevision = (answer: { readonly _tag: string }): string =>
  shown(answer._tag === "Done" ? { ...answer, revision: undefined } : answer)

/**
 * Checks that transactions took effect one after the other, each at once and with the right
 * results, in an order that respects real time. `isComplete`: `watched` has all changes.
 */
export const transactions = (
  recorded: ReadonlyArray<Transaction>,
  { isComplete, transactions: watched }: Pick<Seen, "isComplete" | "transactions">
): ReadonlyArray<string> => {
  const reducer = makeReducer()
  const log = orderOf(watched)
  const revisions = new Map(log.map(({ id, index }) => [id, index]))
  const known = recorded.filter(({ id, outcome }) => isComplete || outcome._tag !== "Done" || revisions.has(id))
  const found = LogOrder.check({
    reducer,
    commands: new Map(recorded.map(({ id, operation }) => [id, { _tag: "Write", operation } as const])),
    log,
    history: known.map(recordedOf),
    isSame: (a, b) => withoutRevision(a) === withoutRevision(b),
    format: shown
  })
  const misplaced = recorded.filter(({ id, outcome }) =>
    revisions.has(id) && outcome._tag === "Done" && "revision" in outcome.value
    && outcome.value.revision !== revisions.get(id)
  )
  return [
    ...found,
    ...misplaced.map(({ id }) =>
      `the answer names another revision than ${revisions.get(id)}, where ${id} took effect`
    ),
    ...watched.problems(changesOf(reducer.initial))
  ].map((text) => `Transactions: ${text}`)
}

/** Checks that the watch has delivered every acknowledged put at its revision. */
export const puts = (
  history: ReadonlyArray<History.Recorded>,
  { isComplete, puts }: Pick<Seen, "isComplete" | "puts">
): ReadonlyArray<string> =>
  history.flatMap(({ key, op, output, value }) => {
    if (op !== "put" || output?._tag !== "Written" || !isComplete) return []
    const seen = puts.get(output.revision)?.get(key)
    return seen === value ? [] : [`Watches: ${key} was written at ${output.revision}, and the watch delivered ${seen}`]
  })

/**
 * Checks that no lease ended before its client's deadline, and that its keys were deleted together.
 */
export const leases = (
  held: ReadonlyArray<Held>,
  { deleted }: Pick<Seen, "deleted">
): ReadonlyArray<string> =>
  held.flatMap(({ endedMs = Infinity, keys, lease, revokedMs = Infinity, untilMs }) => {
    const ends = keys.flatMap((key) => deleted.get(key) ?? [])
    const atMs = Math.min(endedMs, ...ends.map((end) => end.atMs))
    return [
      ...(atMs < untilMs && atMs < revokedMs
        ? [`Leases: ${lease} ended ${Math.round(untilMs - atMs)} ms before its client's deadline`]
        : []),
      ...(new Set(ends.map(({ revision }) => revision)).size > 1
        ? [`Leases: the keys of ${lease} were deleted at different revisions`]
        : [])
    ]
  })
