/**
 * The records that a job stores below `steps/ID/`. Each value is a time and a text. In the order of
 * their revisions, the records are the job's *history* (`History.ts`). A value that is older than
 * the job belongs to an earlier job with the same id, and `LogRules.ts` deletes it.
 *
 * A *call* is one step, transaction, sleep or wait of the handler, and CALL is its path, such as
 * `step/NAME`. A failure is *reopened* if it is removed so that its call runs again.
 *
 * Format 1, which all workers read:
 *
 * | key | text |
 * | --- | --- |
 * | `step/NAME`, `transaction/NAME` | the result as JSON, or nothing for `undefined` |
 * | `sleep/NAME`, `wait/NAME` | the time at which the sleep ends, or the wait for a message |
 * | `message/NAME` | the message as JSON, or `timedOut` |
 * | `message/` | the milliseconds for which a run stays in its worker, see `overrun` |
 * | `refused/NAME` | nothing; the schema of a worker has refused the message, so `send` can replace it |
 * | `children/NAME` | the position of the first child among those of the job, and their number |
 * | `end/NAME` | the kind of a wait or transaction whose outcome the handler has received |
 * | `unread` | nothing; a message or result came during a run, so the job reruns at its next wait |
 *
 * In format 2, workers append ".2" to the time in each value, and there are further keys. Workers
 * that know only format 1 ignore both:
 *
 * | key | text |
 * | --- | --- |
 * | `+KIND/N/NAME` | the same as `KIND/NAME`, for the Nth call or message with that name |
 * | `ended/CALL` | nothing; replaces `end/NAME` if that key is taken |
 * | `failed/RUN-N` | a `Failure` as JSON |
 * | `retried/NAME` | the latest `Failure` of this name that was reopened |
 * | `retried/` | nothing; an attempt has failed outside of steps, see `ownFailure` |
 * | `attempt/CALL/N` | a `Failure` after which a step with its own attempts pauses; number 0 is its latest `RetryLater` |
 * | `note/RUN-N` | a `Note` as JSON |
 * | `logged/RUN-N` | the hashes of lines that the handler has logged outside of steps |
 * | `inbox/NAME` | the N from which `send` searches for an unused `+message/N/NAME` |
 * | `sent/NAME/KEY` | nothing; the job has a message with this key |
 */
import { Buffer } from "node:buffer"
import type { QueueKeys } from "./QueueKeys.ts"
import { textOf } from "./QueueRecords.ts"

export type CallKind = "step" | "transaction" | "sleep" | "wait" | "children"

export type Kind = CallKind | "message" | "refused" | "end" | "retried" | "inbox" | "sent"

export interface StepRecord {
  readonly atMs: number
  readonly text: string
  /**
   * True if the record has format 2. The history's notes then show which calls ran at the same time
   * as this one, and which step contained it.
   */
  readonly isOrdered?: boolean | undefined
}

/**
 * Stored in place of a message when its wait times out. It is not JSON, so no message equals it.
 */
export const timedOut = "timeout"

/**
 * The reserved name of a message that a worker sends to wake its own job. The worker sends it if
 * the handler keeps running after the job was suspended, which shows that the handler didn't need
 * that wait. The message says how long the next run must stay in its worker.
 */
export const overrun = ""

export const unread = "unread"

/**
 * The path of the record that says that an attempt has failed outside of steps. The cause may be a
 * step that lost a race against one of the handler's timers. Steps that lost such a race before
 * this record was written may therefore run again.
 */
export const ownFailure = "retried/"

/**
 * Returns the path of a record below `steps/ID/`. If `kind` is a `CallKind`, the path also serves
 * as the id of the call.
 */
export const pathOf = (kind: Kind, name: string, occurrence: number = 1): string =>
  occurrence === 1 ? `${kind}/${name}` : `+${kind}/${occurrence}/${name}`

export interface Path {
  readonly kind: string
  readonly name: string
  readonly occurrence: number
}

export const parsePath = (path: string): Path => {
  const first = path.indexOf("/")
  if (!path.startsWith("+")) return { kind: path.slice(0, first), name: path.slice(first + 1), occurrence: 1 }
  const second = path.indexOf("/", first + 1)
  return { kind: path.slice(1, first), name: path.slice(second + 1), occurrence: Number(path.slice(first + 1, second)) }
}

export const endedPath = (call: string): string => `ended/${call}`

/** Returns true if the handler has received the Nth message of a name, or its timeout. */
export const isRead = (has: (path: string) => boolean, name: string, occurrence: number): boolean =>
  has(endedPath(pathOf("wait", name, occurrence))) || (occurrence === 1 && has(pathOf("end", name)))

export const stepKey = (keys: QueueKeys, id: string, kind: Kind, name: string): string =>
  keys.stepsOf(id) + pathOf(kind, name)

export const unreadKey = (keys: QueueKeys, id: string): string => keys.stepsOf(id) + unread

export const encodeStep = (atMs: number, text: string | Uint8Array): Uint8Array =>
  Buffer.concat([Buffer.from(`${Math.max(0, Math.floor(atMs))} `), typeof text === "string" ? Buffer.from(text) : text])

/** Encodes a record in format 2, as workers write it. The servers use `encodeStep`. */
export const encodeOrdered = (atMs: number, text: string): Uint8Array =>
  Buffer.from(`${Math.max(0, Math.floor(atMs))}.2 ${text}`)

export const decodeStep = (value: Uint8Array): StepRecord => {
  const all = textOf(value)
  const end = all.indexOf(" ")
  const time = all.slice(0, end)
  return { atMs: Math.floor(Number(time)), text: all.slice(end + 1), isOrdered: time.endsWith(".2") }
}
