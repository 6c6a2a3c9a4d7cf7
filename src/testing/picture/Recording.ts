/**
 * The recording of a test run, from which its HTML picture, a space-time diagram, is drawn. Servers
 * and events are referred to by their positions in `Recording.nodes` and `Recording.events`. All
 * times are milliseconds since the beginning of the run.
 */

/** Anything that `JSON.stringify` writes unchanged. */
export type Json = null | boolean | number | string | ReadonlyArray<Json> | { readonly [name: string]: Json }

/** A symbol that the diagram draws on a server's timeline. */
export type Mark =
  | "Election"
  | "Vote"
  | "Leader"
  | "StepDown"
  | "Append"
  | "Sync"
  | "Commit"
  | "Apply"
  | "Snapshot"
  | "Members"
  | "Crash"
  | "Start"
  | "Pause"
  | "Resume"
  | "Violation"

/** One step of one server, or something that happened to it. */
export interface RecordedEvent {
  readonly atMs: number
  readonly node: number
  /** Example: "AppendEntries from n1, term 3, prev 2.7 +1 commit 7". */
  readonly text: string
  readonly marks: ReadonlyArray<Mark>
  /**
   * The values that have changed, by their path in the server's state, such as `term`, `role`,
   * `log.17` or `machine`. `null` removes a value. To get a server's state after an event, apply
   * the `changes` of its events in order, up to that event.
   */
  readonly changes: { readonly [path: string]: Json }
  /** The store's keys that the event concerns, so that the picture can be filtered by key. */
  readonly keys?: ReadonlyArray<string>
}

export interface RecordedMessage {
  readonly from: number
  readonly to: number
  readonly sentMs: number
  /** The time at which the message arrived or was lost. */
  readonly endMs: number
  /**
   * `Cut`: the link was down. `Down`: the receiver was not running. `UnderWay`: the recording ends
   * before the message arrives.
   */
  readonly fate: "Delivered" | "Lost" | "Cut" | "Down" | "UnderWay"
  /** Such as "AppendEntries". */
  readonly kind: string
  readonly term: number
  readonly text: string
  /** True for a heartbeat, or the answer to one, that tells its receiver nothing new. */
  readonly isHeartbeat: boolean
  /** The positions in `events` of the events that sent and received the message. */
  readonly sentBy: number | null
  readonly receivedBy: number | null
}

/** A fault that lasted for some time, such as a partition. */
export interface RecordedFault {
  readonly fromMs: number
  readonly toMs: number
  readonly kind: string
  readonly text: string
  /** The servers that it concerned. */
  readonly nodes: ReadonlyArray<number>
}

/** A request of a client. */
export interface RecordedCall {
  readonly client: string
  readonly fromMs: number
  /** Null if it has not ended. */
  readonly toMs: number | null
  readonly text: string
  /** The result or error; null if it has not ended. */
  readonly result: string | null
  readonly outcome: "Done" | "NotApplied" | "Unknown" | "Open"
  readonly keys?: ReadonlyArray<string>
}

export interface Recording {
  readonly version: 1
  /** Such as "seed 7 breaks: Leader Completeness". */
  readonly title: string
  readonly nodes: ReadonlyArray<string>
  readonly endMs: number
  readonly violation: {
    readonly property: string
    readonly detail: string
    readonly atMs: number
    /** The position of the event that broke the property, or null if no single event did. */
    readonly event: number | null
  } | null
  /** The command or call that repeats the run. */
  readonly replay: string | null
  /** The events of all servers, in order of time. */
  readonly events: ReadonlyArray<RecordedEvent>
  readonly messages: ReadonlyArray<RecordedMessage>
  readonly faults: ReadonlyArray<RecordedFault>
  readonly calls: ReadonlyArray<RecordedCall>
}
