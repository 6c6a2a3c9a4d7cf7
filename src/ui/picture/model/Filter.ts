/** Chooses the events that the diagram shows. Everything else is folded away. */
import type { Mark } from "../../../testing/picture/Recording.ts"
import { eventAt, type Run } from "./Run.ts"

/**
 * A kind of event that can be hidden: a `Mark`, such as an election or a commit, or `Message` for
 * steps that only pass a message on.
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
  /** Shows these events whatever their kind and key, because they explain something. */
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

/** Returns the positions of the calls that are shown. */
export const listCalls = (run: Run, { key }: Filter): ReadonlyArray<number> =>
  run.recording.calls.flatMap(({ keys }, call) => hasKey(keys, key) ? [call] : [])

/** Returns the set with `value` if it was missing, and without it otherwise. */
export const toggled = <A>(set: ReadonlySet<A>, value: A): ReadonlySet<A> => {
  const next = new Set(set)
  if (!next.delete(value)) next.add(value)
  return next
}
