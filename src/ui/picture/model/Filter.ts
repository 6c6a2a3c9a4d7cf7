/** Chooses the events that the diagram shows. Everything else is folded away. */
import type { Mark } from "../../../testing/picture/Recording.ts"
import { eventAt, type Run } from "./Run.ts"

/**
 * A kind of event that the user can hide: a `Mark`, such as an election or a commit, or `Message`.
 * `Message` stands for all events without a mark, such as those that only send or receive.
 */
export type Kind = Mark | "Message"

export interface Filter {
  readonly hiddenNodes: ReadonlySet<number>
  readonly hiddenKinds: ReadonlySet<Kind>
  /** Shows only events about keys that contain this text; "" shows all. */
  readonly key: string
  readonly hasHeartbeats: boolean
  /** Shows only these events. */
  readonly only: ReadonlySet<number> | undefined
  /** Events that are shown regardless of their kind and key, such as the highlighted causes. */
  readonly always: ReadonlySet<number>
}

const hasKey = (keys: ReadonlyArray<string> | undefined, key: string): boolean =>
  key === "" || (keys?.some((one) => one.includes(key)) ?? false)

/** Returns a function that tells whether an event is shown. */
export const makeTest = (run: Run, filter: Filter): (event: number) => boolean => {
  const { always, hasHeartbeats, hiddenKinds, hiddenNodes, key, only } = filter
  return (event) => {
    const { keys, marks, node } = eventAt(run, event)
    if (hiddenNodes.has(node)) return false
    if (always.has(event)) return true
    if (only !== undefined && !only.has(event)) return false
    if (!hasKey(keys, key)) return false
    if (only === undefined && !hasHeartbeats && run.isQuiet(event)) return false
    return marks.length > 0 ? marks.some((mark) => !hiddenKinds.has(mark)) : !hiddenKinds.has("Message")
  }
}

/** Returns the client calls that are shown, as indices into the recording's `calls`. */
export const listCalls = (run: Run, { key }: Filter): ReadonlyArray<number> =>
  run.recording.calls.flatMap(({ keys }, call) => hasKey(keys, key) ? [call] : [])

/** Returns a copy of `set` in which `value` is added if it was missing, or else removed. */
export const toggled = <A>(set: ReadonlySet<A>, value: A): ReadonlySet<A> => {
  const next = new Set(set)
  if (!next.delete(value)) next.add(value)
  return next
}
