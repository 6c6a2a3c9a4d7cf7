/**
 * The recording of a test run, with lookup tables that link each event to its messages and to the
 * same server's previous and next event. Events, messages and servers (`node`) are identified by
 * their indices in the recording's lists.
 */
import type { Json, Mark, RecordedEvent, RecordedMessage, Recording } from "../../../testing/picture/Recording.ts"
import { Values } from "./Values.ts"

export interface Run {
  readonly recording: Recording
  readonly values: Values
  /** The message that each event received, or -1. */
  readonly received: Int32Array
  /** The messages that each event sent. */
  readonly sent: ReadonlyMap<number, ReadonlyArray<number>>
  /** The previous and the next event of the same server, or -1. */
  readonly before: Int32Array
  readonly after: Int32Array
  /** The times of the events. */
  readonly times: Float64Array
  /** True for events that are only about heartbeats, or that changed nothing. */
  readonly isQuiet: (event: number) => boolean
}

/** Returns what the event at `index` recorded. Throws if there is no such event. */
export const eventAt = (run: Run, index: number): RecordedEvent => {
  const event = run.recording.events[index]
  if (event === undefined) throw new Error(`the recording has no event ${index}`)
  return event
}

export const has = (event: RecordedEvent, mark: Mark): boolean => event.marks.includes(mark)

/** Returns the message that an event received. */
export const receivedBy = (run: Run, event: number): RecordedMessage | undefined =>
  run.recording.messages[run.received[event] ?? -1]

const linkEvents = ({ events, nodes }: Recording): Pick<Run, "before" | "after"> => {
  const before = new Int32Array(events.length).fill(-1)
  const after = new Int32Array(events.length).fill(-1)
  const last = new Int32Array(nodes.length).fill(-1)
  for (const [index, { node }] of events.entries()) {
    const previous = last[node] ?? -1
    before[index] = previous
    if (previous >= 0) after[previous] = index
    last[node] = index
  }
  return { before, after }
}

/**
 * Returns true if an event shows nothing of interest: it has no `marks` (such as a vote or a
 * commit), or it only reports a disk sync and changes no value.
 */
const isNothing = ({ changes, marks }: RecordedEvent): boolean =>
  marks.length === 0 || (marks.every((mark) => mark === "Sync") && Object.keys(changes).length === 0)

export const makeRun = (recording: Recording): Run => {
  const received = new Int32Array(recording.events.length).fill(-1)
  const sent = new Map<number, Array<number>>()
  for (const [index, message] of recording.messages.entries()) {
    if (message.receivedBy !== null) received[message.receivedBy] = index
    if (message.sentBy === null) continue
    const others = sent.get(message.sentBy)
    if (others === undefined) sent.set(message.sentBy, [index])
    else others.push(index)
  }
  const isNews = (message: number): boolean => recording.messages[message]?.isHeartbeat === false
  const quiet = Uint8Array.from(
    recording.events,
    (recorded, event) =>
      isNothing(recorded) && !isNews(received[event] ?? -1) && !(sent.get(event)?.some(isNews) ?? false) ? 1 : 0
  )
  const isQuiet = (event: number): boolean => quiet[event] === 1
  const times = Float64Array.from(recording.events, ({ atMs }) => atMs)
  return { recording, values: new Values(recording), times, received, sent, ...linkEvents(recording), isQuiet }
}

/**
 * Returns the value at `path`, such as `term`, in the state of the server `node` just after
 * `event`. The event may have happened on another server.
 */
export const valueAt = (run: Run, node: number, path: string, event: number): Json | undefined =>
  run.values.find(node, path, event)?.value

/**
 * Returns the index of the last log entry that `event` applied, or `undefined` if it applied none.
 */
export const appliedIndex = (run: Run, event: number): number | undefined => {
  const { changes, marks, text } = eventAt(run, event)
  if (!marks.includes("Apply")) return undefined
  // Prefer the index in the event's text, because `lastApplied` may already include entries that
  // later events have applied.
  const found = /^applies entr(?:y|ies \d+ to) (\d+)/.exec(text)
  if (found !== null) return Number(found[1])
  return typeof changes["lastApplied"] === "number" ? changes["lastApplied"] : undefined
}

/**
 * Returns the name of a recorded Raft role, which is either a string or an object with a `_tag`.
 */
export const roleName = (role: Json | undefined): string => {
  if (typeof role === "string") return role
  const tag = typeof role === "object" && role !== null && "_tag" in role ? role["_tag"] : undefined
  return typeof tag === "string" ? tag : "Follower"
}

/** Returns the term of a server after an event. */
export const termAt = (run: Run, node: number, event: number): number => {
  const term = valueAt(run, node, "term", event)
  return typeof term === "number" ? term : 0
}
