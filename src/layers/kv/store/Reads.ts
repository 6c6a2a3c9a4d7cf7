/**
 * Reads ranges of keys, at the present or an earlier revision. The state must not change before a
 * read has ended, so long reads use a copy.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { Pace, sorted, type Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { Keys, KeyValue, Operation, OperationResult } from "../full-path/Operations.ts"
import * as ByteKeys from "./ByteKeys.ts"
import type { ByteKey } from "./ChangeLog.ts"
import { firstAfter, type View } from "./History.ts"
import type { ReadableKeys } from "./memory/KeyTable.ts"
import { type Budget, type Failure, tooLarge } from "./Results.ts"
import type { State } from "./State.ts"
import * as StoredValue from "./StoredValue.ts"
import { lossAt } from "./Timeline.ts"
import { tooManyKeys, type Visits } from "./Visits.ts"

/** The part of the state that reads use. */
export interface Readable extends Pick<State, "revision" | "compactedRevision" | "timeline" | "pace"> {
  readonly keys: ReadableKeys
  readonly history: View
  /** Present if `keys` leaves out some keys. The history still has their changes. */
  readonly visible?: { readonly has: (key: ByteKey) => boolean }
}

/** Returns a copy of the present state. It is cheap, because keys are copied on write. */
export const copyReadable = ({ compactedRevision, history, keys, revision, timeline }: State): Readable => ({
  revision,
  compactedRevision,
  timeline,
  keys: keys.view(),
  history: history.view(),
  pace: new Pace()
})

/** The keys from `from` to `to`, which is not part of the range. */
export interface Range {
  readonly from: ByteKey
  readonly to: ByteKey
}

export const toRange = ({ from, to }: Keys): Range => {
  const first = ByteKeys.ofBytes(from)
  // "\0" is the smallest suffix, so this range contains only the key itself.
  if (to === undefined) return { from: first, to: `${first}\0` }
  return { from: first, to: to.length === 0 ? ByteKeys.end : ByteKeys.ofBytes(to) }
}

export const contains = ({ from, to }: Range, key: ByteKey): boolean => key >= from && key < to

export type Found = readonly [key: ByteKey, stored: StoredValue.StoredValue]

/**
 * The keys of a range in order. An `undefined` item tells the consumer to yield, so that other work
 * can run.
 */
export type Items = Iterable<Found | undefined>

/**
 * Returns the entries from the start of a range on. They may go past its end, so the caller must
 * stop there. A range of one key is looked up directly, without walking the tree.
 */
const entriesFrom = (keys: Readable["keys"], { from, to }: Range): Iterable<Found> => {
  if (to !== `${from}\0`) return keys.entries(from)
  const stored = keys.get(from)
  return stored === undefined ? [] : [[from, stored]]
}

export function* itemsOf(
  { keys, pace }: Pick<Readable, "keys" | "pace">,
  range: Range
): Generator<Found | undefined, void> {
  for (const found of entriesFrom(keys, range)) {
    if (found[0] >= range.to) return
    yield found
    if (pace.isDue(0.25)) yield undefined
  }
}

/** Returns the keys of a range, the last one first. */
function* itemsBackwards({ keys, pace }: Readable, { from, to }: Range): Generator<Found | undefined, void> {
  for (const found of keys.entriesBefore(to)) {
    if (found[0] < from) return
    yield found
    if (pace.isDue(0.25)) yield undefined
  }
}

/** Returns the position of the first change after `revision`. */
const positionAfter = ({ at, endPosition, firstPosition }: View, revision: LogIndex): number =>
  firstAfter(firstPosition, endPosition, (position) => at(position)?.revision ?? 0, revision)

type Values = ReadonlyMap<ByteKey, StoredValue.StoredValue | undefined>

/**
 * Returns the keys that have changed from position `first` on, with the values that they had
 * before. A key that did not exist has `undefined`.
 */
function* changedSince({ history, pace, visible }: Readable, range: Range, first: number): Steps<Values> {
  const before = new Map<ByteKey, StoredValue.StoredValue | undefined>()
  for (let position = history.endPosition - 1; position >= first; position--) {
    const change = history.at(position)
    // The loop goes backwards, so the value from before the key's earliest change is set last.
    if (change !== undefined && contains(range, change.key) && visible?.has(change.key) !== false) {
      before.set(change.key, change.previous)
    }
    if (pace.isDue(0.25)) yield
  }
  return before
}

const byKey = (a: Found, b: Found): number => a[0] < b[0] ? -1 : a[0] > b[0] ? 1 : 0

function* pastItems(state: Readable, range: Range, before: Values, deleted: ReadonlyArray<Found>) {
  let next = 0
  for (const found of itemsOf(state, range)) {
    if (found === undefined) {
      yield undefined
      continue
    }
    const [key] = found
    for (let gone = deleted[next]; gone !== undefined && gone[0] < key; gone = deleted[++next]) yield gone
    if (!before.has(key)) yield found
    else {
      const stored = before.get(key)
      if (stored !== undefined) yield [key, stored] as const
    }
  }
  yield* deleted.slice(next)
}

/** The keys of a range, and their number. */
interface Content {
  readonly items: Items
  readonly count: number
}

/** Returns the keys of a range as they were before the change at position `first`. */
function* pastContent(state: Readable, range: Range, first: number): Steps<Content> {
  const before = yield* changedSince(state, range, first)
  const deleted: Array<Found> = []
  let count = state.keys.count(range.from, range.to)
  for (const [key, stored] of before) {
    const isPresent = state.keys.has(key)
    if (stored !== undefined && !isPresent) deleted.push([key, stored])
    if (stored === undefined && isPresent) count--
    if (state.pace.isDue(0.5)) yield
  }
  const items = pastItems(state, range, before, yield* sorted(deleted, byKey, state.pace))
  return { items, count: count + deleted.length }
}

const noBytes = new Uint8Array(0)

export const toKeyValue = ([key, stored]: Found, keysOnly = false): KeyValue => ({
  key: ByteKeys.toBytes(key),
  value: keysOnly ? noBytes : StoredValue.value(stored),
  createRevision: StoredValue.createRevision(stored),
  revision: StoredValue.revision(stored),
  version: StoredValue.version(stored),
  lease: StoredValue.lease(stored)
})

type Get = Extract<Operation, { readonly _tag: "Get" }>

const byNumber = (number: (stored: StoredValue.StoredValue) => number) => ([, a]: Found, [, b]: Found): number =>
  number(a) - number(b)

const orders = {
  key: byKey,
  value: ([, a]: Found, [, b]: Found): number => StoredValue.compare(a, b),
  version: byNumber(StoredValue.version),
  createRevision: byNumber(StoredValue.createRevision),
  revision: byNumber(StoredValue.revision)
}

/** Returns the order that `get` asks for. Keys with an equal property are ordered by key. */
const makeOrder = ({ descending = false, sortBy = "key" }: Get) => {
  const order = orders[sortBy]
  const sign = descending ? -1 : 1
  return (a: Found, b: Found): number => sign * order(a, b) || byKey(a, b)
}

/** Returns true if `value` is within the limits. A limit of 0 counts as absent. */
const isWithin = (value: LogIndex, min = 0, max = 0): boolean => value >= min && (max === 0 || value <= max)

const isSelected = (get: Get, [, stored]: Found): boolean =>
  isWithin(StoredValue.revision(stored), get.minRevision, get.maxRevision)
  && isWithin(StoredValue.createRevision(stored), get.minCreateRevision, get.maxCreateRevision)

/** Returns true if `get` sorts by key, ascending or descending, and has no filter on revisions. */
const isByKey = (get: Get): boolean =>
  (get.sortBy ?? "key") === "key"
  && !get.minRevision && !get.maxRevision && !get.minCreateRevision && !get.maxCreateRevision

interface Selection {
  readonly found: ReadonlyArray<Found>
  /** The number of keys in the range. */
  readonly count: number
  readonly more: boolean
}

/**
 * Returns the first `limit` items that pass the filters of `get`, in the order that it asks for.
 * Whenever it has collected many more than `limit`, it sorts them and drops the excess, so that it
 * never holds all items of a large store.
 */
function* select({ pace }: Readable, get: Get, { count, items }: Content, limit: number): Steps<Selection> {
  const order = makeOrder(get)
  let found: Array<Found> = []
  let selected = 0
  for (const item of items) {
    if (item === undefined) {
      yield
      continue
    }
    if (!isSelected(get, item)) continue
    selected++
    found.push(item)
    if (found.length > 2 * limit + 1000) found = (yield* sorted(found, order, pace)).slice(0, limit)
  }
  return { found: (yield* sorted(found, order, pace)).slice(0, limit), count, more: selected > limit }
}

/** Returns the first `limit` items. */
function* takeFirst({ count, items }: Content, limit: number): Steps<Selection> {
  const found: Array<Found> = []
  if (limit > 0) {
    for (const item of items) {
      if (item === undefined) yield
      else if (found.push(item) === limit) break
    }
  }
  return { found, count, more: count > limit }
}

const takeOne = ({ keys }: Readable, key: ByteKey, limit: number): Selection => {
  const stored = keys.get(key)
  return stored === undefined
    ? { found: [], count: 0, more: false }
    : { found: limit > 0 ? [[key, stored]] : [], count: 1, more: false }
}

/** Returns why the requested revision can't be read. */
const revisionProblem = (state: Readable, revision: LogIndex | undefined): Failure | undefined => {
  if (!revision) return undefined
  const lost = lossAt(state.timeline, revision)
  if (lost !== undefined) return lost
  if (revision > state.revision) return { _tag: "FutureRevision", revision: state.revision }
  if (revision < state.compactedRevision) return { _tag: "Compacted", revision: state.compactedRevision }
  return undefined
}

/**
 * Selects the first `limit` items that `get` asks for. Returns `undefined` if that would cover more
 * keys than `visits` allows.
 */
function* selectionOf(state: Readable, get: Get, limit: number, visits: Visits): Steps<Selection | undefined> {
  const { history, keys } = state
  const range = toRange(get.keys)
  const { from, to } = range
  const isPast = Boolean(get.revision) && get.revision !== state.revision
  const isBackwards = get.descending === true && !isPast
  const isInOrder = limit === 0 || (isByKey(get) && (get.descending !== true || isBackwards))
  if (!isPast && isInOrder && get.keys.to === undefined) {
    return visits.take(1) ? takeOne(state, from, limit) : undefined
  }
  const first = isPast ? positionAfter(history, get.revision ?? 0) : history.endPosition
  const count = keys.count(from, to)
  if (!visits.take(history.endPosition - first + (isInOrder ? Math.min(limit, count) : count))) return undefined
  const content = isPast
    ? yield* pastContent(state, range, first)
    : { items: isInOrder && isBackwards ? itemsBackwards(state, range) : itemsOf(state, range), count }
  return yield* isInOrder ? takeFirst(content, limit) : select(state, get, content, limit)
}

/**
 * Reads a range. If the items exceed `budget`, the limit on the size of results, a get in a
 * transaction fails. A get outside of a transaction (`alone`) returns the items that fit, so that
 * clients can read a large range page by page.
 */
export function* get(
  state: Readable,
  get: Get,
  { alone, budget, visits }: { readonly alone: boolean; readonly budget: Budget; readonly visits: Visits }
): Steps<OperationResult | Failure> {
  const problem = revisionProblem(state, get.revision)
  if (problem !== undefined) return problem
  const countOnly = get.countOnly === true
  // Collect at most one item more than can fit, which is enough to detect that the budget is
  // exceeded.
  const limit = countOnly ? 0 : Math.min(get.limit || Infinity, budget.itemsMax + 1)
  const selection = yield* selectionOf(state, get, limit, visits)
  if (selection === undefined) return tooManyKeys
  const { count, found, more } = selection
  const items: Array<KeyValue> = []
  for (const item of found) {
    const [key, stored] = item
    if (!budget.take(key.length + (get.keysOnly === true ? 0 : StoredValue.valueBytes(stored)))) {
      return alone ? { _tag: "Got", items, count, more: true } : tooLarge
    }
    items.push(toKeyValue(item, get.keysOnly))
    if (state.pace.isDue()) yield
  }
  return { _tag: "Got", items, count, more: !countOnly && more }
}
