/**
 * The keys below `steps/ID/`. A value is a time and a text, and only a message can be replaced. A
 * value that is older than the job belongs to an earlier one with the same id. `LogRules.ts`
 * deletes them.
 *
 * | key | text |
 * | --- | --- |
 * | `step/NAME`, `transaction/NAME` | the result as JSON, or nothing for `undefined` |
 * | `sleep/NAME`, `wait/NAME` | the time at which the sleep ends, or the wait for a message |
 * | `message/NAME` | the message as JSON, or `timedOut` |
 * | `message/` | the milliseconds for which a run stays in its worker, see `overrun` |
 * | `refused/NAME` | nothing; the schema of a worker has refused the message |
 * | `children/NAME` | the position of the first child among those of the job, and their number |
 * | `end/NAME` | the kind of a wait or transaction that has ended beside other steps, so that a race keeps its winner; each wait for a message has one |
 * | `unread` | nothing; a message or a result has come while the job ran, and the key goes when it would wait |
 */
import { Buffer } from "node:buffer"
import type { QueueKeys } from "./QueueKeys.ts"
import { textOf } from "./QueueRecords.ts"

export type Kind = "step" | "transaction" | "sleep" | "wait" | "message" | "refused" | "children" | "end"

export interface StepRecord {
  readonly atMs: number
  readonly text: string
}

/** No message is this text, because it is not JSON. */
export const timedOut = "timeout"

/** The name of the message that a worker sends if work has gone on after its job left to wait. */
export const overrun = ""

export const stepKey = (keys: QueueKeys, id: string, kind: Kind, name: string): string =>
  `${keys.stepsOf(id)}${kind}/${name}`

export const unreadKey = (keys: QueueKeys, id: string): string => `${keys.stepsOf(id)}unread`

export const encodeStep = (atMs: number, text: string | Uint8Array): Uint8Array =>
  Buffer.concat([Buffer.from(`${Math.max(0, Math.floor(atMs))} `), typeof text === "string" ? Buffer.from(text) : text])

export const decodeStep = (value: Uint8Array): StepRecord => {
  const all = textOf(value)
  const end = all.indexOf(" ")
  return { atMs: Number(all.slice(0, end)), text: all.slice(end + 1) }
}
