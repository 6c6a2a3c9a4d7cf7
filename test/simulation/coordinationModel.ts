/**
 * The right answers and changes of the coordination store, from a simple model of it.
 */
import { Buffer } from "node:buffer"
import type { BasicCommand, StoreAnswer, StoreCommand, StoreQuery } from "../../src/layers/kv/full-path/Messages.ts"
import type { KeyValue } from "../../src/layers/kv/full-path/Operations.ts"
import * as Model from "../layers/kv/store/referenceStore.ts"

/** Formats a value, so that equal ones have equal texts whatever the order of their fields. */
export const shown = (value: unknown): string =>
  JSON.stringify(value, (_, part: unknown) => {
    if (part instanceof Uint8Array) return Buffer.from(part).toString("latin1")
    return typeof part === "object" && part !== null && !Array.isArray(part)
      ? Object.fromEntries(Object.entries(part).toSorted(([a], [b]) => a < b ? -1 : 1))
      : part
  })

/**
 * Applies valid commands to the model. All its states share one record of the past, because copies
 * would take too long.
 */
export const makeReducer = () => {
  const past = new Map(Model.empty.past)
  return {
    initial: { ...Model.empty, past },
    apply: (state: Model.Model, command: StoreCommand, { index }: { readonly index: number }) => {
      const [next, result] = Model.execute({ ...state, past: Model.empty.past }, command as BasicCommand, index)
      for (const [revision, items] of next.past) past.set(revision, items)
      return { state: { ...next, past }, result }
    },
    respond: (state: Model.Model, query: StoreQuery): StoreAnswer => {
      if (query._tag !== "Run") throw new Error(`the model has no ${query._tag}`)
      const [, result] = Model.execute(state, { _tag: "Write", operation: query.operation }, 0)
      return result as StoreAnswer
    }
  }
}

export type Item = Pick<KeyValue, "value" | "version" | "createRevision" | "lease">

export interface Change {
  readonly revision: number
  readonly key: string
  /** The key after and before the change, or `undefined` if it did not exist. */
  readonly current: Item | undefined
  readonly previous: Item | undefined
}

/** Returns all changes that the model has seen, by revision and then by key. */
export const changesOf = ({ past }: Model.Model): ReadonlyArray<Change> => {
  let before: ReadonlyMap<string, KeyValue> = new Map()
  return [...past].flatMap(([revision, items]) => {
    const former = before
    before = items
    const changed = [...new Set([...former.keys(), ...items.keys()])].toSorted()
      .filter((key) => former.get(key) !== items.get(key))
    return changed.map((key) => ({
      revision,
      key: Buffer.from(key, "hex").toString(),
      current: items.get(key),
      previous: former.get(key)
    }))
  })
}
