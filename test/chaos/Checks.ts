/**
 * Checks that run at the end, once the cluster has recovered. Each check is a function of the
 * recorded data and returns its findings, one line each; an empty list means that all is well.
 */
import type * as History from "../../src/testing/history/History.ts"
import * as KeyValueModel from "../../src/testing/history/KeyValueModel.ts"
import type { Counted, StaleRead } from "./Recording.ts"

/**
 * Limit on the pairs of placed operations and state that the search visits for each key. It takes
 * some seconds.
 */
const statesMax = 400_000

/**
 * Checks that the history of each key is linearizable and that revisions rise. A key without a
 * verdict is a finding, too.
 */
export const linearizable = (history: ReadonlyArray<History.Recorded>): ReadonlyArray<string> =>
  KeyValueModel.check(history, { statesMax })

/**
 * Checks that each counter lies between its acknowledged increments and those plus the unknown
 * ones. `values`: the final values; a missing counter is 0.
 */
export const counters = (
  counted: ReadonlyMap<string, Counted>,
  values: ReadonlyMap<string, number>
): ReadonlyArray<string> =>
  Array.from(counted).flatMap(([name, { acknowledged, unknown }]) => {
    const value = values.get(name) ?? 0
    if (value >= acknowledged && value <= acknowledged + unknown) return []
    return [`Counters: ${name} is ${value}; ${acknowledged} increments were acknowledged, and ${unknown} are unknown`]
  })

/**
 * Checks that every acknowledged item is in its list exactly once, every unknown one at most once,
 * and nothing else. `values`: the final lists.
 */
export const lists = (
  recorded: ReadonlyMap<
    string,
    { readonly acknowledged: ReadonlyArray<string>; readonly unknown: ReadonlySet<string> }
  >,
  values: ReadonlyMap<string, string>
): ReadonlyArray<string> =>
  Array.from(recorded).flatMap(([name, { acknowledged, unknown }]) => {
    const items = (values.get(name) ?? "").split(" ").filter((item) => item !== "")
    const there = new Set(items)
    const known = new Set([...acknowledged, ...unknown])
    return [
      ...acknowledged.filter((item) => !there.has(item)).map((item) => `${item} was acknowledged and is not there`),
      ...items.filter((item, i) => items.indexOf(item) !== i).map((item) => `${item} is there twice`),
      ...items.filter((item) => !known.has(item)).map((item) => `${item} is there, and nobody appended it`)
    ].map((text) => `Lists: ${name}: ${text}`)
  })

/** The writes of clients to one key. */
class Writes {
  /** Acknowledged values by revision. */
  readonly #values = new Map<number, string | null>()
  #revisions: Array<number> = []
  /** Values of puts whose outcome is unknown. */
  readonly open = new Set<string | null>()

  add({ ok, op, output, value }: History.Recorded): void {
    if (output?._tag === "Written") {
      this.#values.set(output.revision, value)
      this.#revisions.push(output.revision)
    } else if (op === "put" && ok === null) this.open.add(value)
  }

  sort(): void {
    this.#revisions = this.#revisions.toSorted((a, b) => a - b)
  }

  /** Returns the last acknowledged revision up to `index`. */
  lastUpTo(index: number): number | undefined {
    let low = 0
    let high = this.#revisions.length
    while (low < high) {
      const middle = (low + high) >> 1
      if ((this.#revisions[middle] ?? Infinity) <= index) low = middle + 1
      else high = middle
    }
    return this.#revisions[low - 1]
  }

  valueAt(revision: number): string | null | undefined {
    return this.#values.get(revision)
  }
}

/**
 * Checks that each stale read returned the key's last write up to the index that the answer names.
 * `reads` must be of keys that are never deleted and to which each value is written only once.
 */
export const stale = (
  reads: ReadonlyArray<StaleRead>,
  history: ReadonlyArray<History.Recorded>
): ReadonlyArray<string> => {
  const writes = new Map(reads.map(({ key }) => [key, new Writes()]))
  for (const recorded of history) writes.get(recorded.key)?.add(recorded)
  for (const ofKey of writes.values()) ofKey.sort()
  return reads.flatMap((read) => {
    const { appliedIndex, incarnation, key, minIndex, revision, server, value } = read
    const said =
      `Stale reads: ${server}, start ${incarnation}, said at index ${appliedIndex} that ${key} has revision ${revision}`
    const ofKey = writes.get(key)
    const last = ofKey?.lastUpTo(appliedIndex)
    const written = ofKey?.valueAt(revision)
    const isOpen = revision > 0 && written === undefined
    return [
      ...(appliedIndex < minIndex ? [`${said}, when asked for index ${minIndex} at least`] : []),
      ...(revision > appliedIndex ? [`${said}, which is later`] : []),
      ...(last !== undefined && last > revision ? [`${said}, but it was written at ${last}`] : []),
      ...(written !== undefined && written !== value ? [`${said}, with another value than was written`] : []),
      ...(isOpen && ofKey?.open.has(value) !== true ? [`${said}, with a value that nobody wrote there`] : [])
    ]
  })
}

/** Checks that all servers hold the same data. `digests`: a digest of all data, by server. */
export const agreement = (
  digests: ReadonlyMap<string, { readonly appliedIndex: number; readonly keys: number; readonly digest: string }>
): ReadonlyArray<string> => {
  const [first, ...rest] = digests
  if (first === undefined) return ["Agreement: no server returned its data"]
  const [firstId, expected] = first
  return rest.flatMap(([id, { appliedIndex, digest, keys }]) =>
    appliedIndex === expected.appliedIndex && digest === expected.digest ? [] : [
      `Agreement: ${id} has applied ${appliedIndex} and holds ${keys} keys (${digest}); ${firstId} has applied ` +
      `${expected.appliedIndex} and holds ${expected.keys} (${expected.digest})`
    ]
  )
}
