/**
 * The history of every value in every server's state, such as `term` or `log.17`. A binary search
 * finds the value after any event, so a late event costs no more than an early one.
 */
import type { Json, Recording } from "../../../testing/picture/Recording.ts"

interface History {
  /** The events that set the value, ascending. */
  readonly events: Array<number>
  readonly values: Array<Json>
}

export interface Written {
  readonly value: Json
  /** The event that set the value. */
  readonly event: number
}

/** Returns the number of elements that are at most `limit` in an ascending list. */
export const countUpTo = (ascending: ArrayLike<number>, limit: number): number => {
  let low = 0
  let high = ascending.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((ascending[middle] ?? Infinity) <= limit) low = middle + 1
    else high = middle
  }
  return low
}

const lookUp = ({ events, values }: History, upTo: number): Written | undefined => {
  const at = countUpTo(events, upTo) - 1
  const event = events[at]
  const value = values[at]
  return event === undefined || value === undefined || value === null ? undefined : { event, value }
}

export class Values {
  readonly #nodes: ReadonlyArray<Map<string, History>>

  constructor({ events, nodes }: Pick<Recording, "events" | "nodes">) {
    this.#nodes = nodes.map(() => new Map())
    for (const [index, { changes, node }] of events.entries()) {
      const paths = this.#nodes[node]
      for (const path in changes) {
        const history = paths?.get(path) ?? { events: [], values: [] }
        if (history.events.length === 0) paths?.set(path, history)
        history.events.push(index)
        history.values.push(changes[path] ?? null)
      }
    }
  }

  /** Returns the value at `path` after `event`, with the event that set it, or `undefined`. */
  find(node: number, path: string, event: number): Written | undefined {
    const history = this.#nodes[node]?.get(path)
    return history === undefined ? undefined : lookUp(history, event)
  }

  /** Returns the full state of a server after `event`, in the order in which values appeared. */
  state(node: number, event: number): ReadonlyMap<string, Json> {
    const state = new Map<string, Json>()
    for (const [path, history] of this.#nodes[node] ?? []) {
      const found = lookUp(history, event)
      if (found !== undefined) state.set(path, found.value)
    }
    return state
  }

  /** Returns every change of a value, in order. */
  changes(node: number, path: string): ReadonlyArray<Written> {
    const history = this.#nodes[node]?.get(path)
    return history?.events.flatMap((event, i) => {
      const value = history.values[i]
      return value === undefined ? [] : [{ event, value }]
    }) ?? []
  }
}
