/**
 * Builds the context that a `PlainMachine` gets as the third argument of `apply`. The context
 * collects the timers that `apply` sets and the events that it emits.
 */
import type { Applied, TimerChanges } from "../machine/encoding/TypedForms.ts"
import * as JsonDraft from "../machine/json/JsonDraft.ts"

/**
 * Describes a command, and lets `apply` set timers and emit events. If `apply` throws, its timers
 * and events are discarded.
 *
 * @category models
 * @since 0.3.0
 */
export interface CommandContext<C = unknown, E = unknown> {
  /** The command's place in the log. */
  readonly index: number
  /** The leader's time in milliseconds since 1970, which never falls. */
  readonly timeMs: number
  /** Applies `command` once at `atMs`. Replaces a timer of the same name. */
  setTimer(name: string, atMs: number, command: C): void
  cancelTimer(name: string): void
  /** Sends an event to the subscribers of `events`. Needs `usesEvents`. */
  emit(event: E): void
}

/**
 * The deepest nesting that `copied` follows. Without a limit, a value that contains itself would
 * overflow the stack, which would stop the server.
 */
const depthMax = 200

/**
 * Copies a value that may contain parts of the state, because `apply` may change those parts later
 * in the same command.
 */
const copied = (value: unknown, depth = 0): unknown => {
  if (typeof value !== "object" || value === null) return value
  if (depth === depthMax) throw new TypeError(`an event or a timer's command has at most ${depthMax} levels`)
  if (Array.isArray(value)) return Array.from(value, (item) => copied(item, depth + 1))
  if (![Object.prototype, null].includes(Object.getPrototypeOf(value))) return value
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, copied(part, depth + 1)]))
}

const missingTime: PropertyDescriptor = {
  get: () => {
    throw new TypeError("timeMs needs usesTime: true in the state machine")
  }
}

type Collected = Pick<Applied<never, unknown, never>, "events" | "timers">

/** Builds the context of one command. At low feature levels, `timeMs` may be `undefined`. */
export const make = (
  index: number,
  timeMs: number | undefined,
  usesEvents: boolean
): { readonly at: { readonly index: number }; readonly collected: () => Collected } => {
  let timers: Map<string, TimerChanges<unknown>[string]> | undefined
  let events: Array<unknown> | undefined
  const change = (name: string, timer: TimerChanges<unknown>[string]): void => {
    if (timeMs === undefined) throw new TypeError("timers need usesTime: true in the state machine")
    if (typeof name !== "string") throw new TypeError("the name of a timer must be text")
    timers ??= new Map()
    timers.delete(name)
    timers.set(name, timer)
  }
  const setTimer = (name: string, atMs: number, command: unknown): void =>
    change(name, { atMs, command: JsonDraft.finish(copied(command), "command") })
  const emit = (event: unknown, ...others: ReadonlyArray<unknown>): void => {
    if (!usesEvents) throw new TypeError("events need usesEvents: true in the state machine")
    if (others.length > 0) throw new TypeError("emit takes one value, such as { type, data }")
    events ??= []
    events.push(JsonDraft.finish(copied(event), "event"))
  }
  // The functions are not enumerable, because existing programs may store this object in their
  // state or return it, and so expect it to hold only data.
  const at = timeMs === undefined ? Object.defineProperty({ index }, "timeMs", missingTime) : { index, timeMs }
  Object.defineProperty(at, "setTimer", { value: setTimer })
  Object.defineProperty(at, "cancelTimer", { value: (name: string) => change(name, null) })
  Object.defineProperty(at, "emit", { value: emit })
  return { at, collected: () => ({ events, timers }) }
}
