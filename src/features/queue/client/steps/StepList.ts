/**
 * Lists the history of a job for `get`, `titan queue` and the dashboard.
 *
 * The list has a row for each *call* that the handler has made: a step, a sleep or a wait.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { JobState, JobStep } from "../../model/Job.ts"
import type { Range } from "../../model/JobCommands.ts"
import { timeMax } from "../../model/Limits.ts"
import { fits } from "../../model/QueueKeys.ts"
import { overrun, parsePath, pathOf, type StepRecord, timedOut } from "../../model/StepRecords.ts"
import * as Children from "../Children.ts"
import type { QueueClient } from "../QueueClient.ts"
import { callOf, failureIn, type Records } from "./records/History.ts"
import { read } from "./records/StepLookup.ts"
import { summaryOf } from "./records/StoredErrors.ts"

const dateOf = (ms: number): Date | undefined => ms < timeMax ? new Date(ms) : undefined

/** Returns `undefined` if `get` throws, because any client of the store can damage a record. */
const ifSound = <A>(get: () => A): A | undefined => Result.getOrUndefined(Result.try(get))

const stepOf = (call: string, state: JobStep["state"], atMs: number, json?: string): JobStep => {
  const { kind, name } = parsePath(call)
  const result: unknown = json === undefined ? undefined : ifSound(() => JSON.parse(json))
  return { name, kind: kind === "wait" ? "message" : kind as JobStep["kind"], state, at: dateOf(atMs), result }
}

/**
 * Turns a job's records into one row per call. The rows are in the order of each call's latest
 * record.
 */
class Rows {
  readonly all = new Map<string, JobStep>()
  readonly #nowMs: number

  constructor(records: Records, nowMs: number) {
    this.#nowMs = nowMs
    for (const [path, record] of records) ifSound(() => this.#add(path, record))
  }

  #set(key: string, row: JobStep): void {
    this.all.delete(key)
    this.all.set(key, row)
  }

  #add(path: string, record: StepRecord): void {
    const { kind, name, occurrence } = parsePath(path)
    const { atMs, text } = record
    if (name === overrun) return
    switch (kind) {
      case "step":
      case "transaction":
        return this.#set(path, stepOf(path, "finished", atMs, text))
      case "sleep":
        return this.#set(path, stepOf(path, Number(text) > this.#nowMs ? "waiting" : "finished", Number(text)))
      case "wait":
        return this.all.has(path) ? undefined : this.#set(path, stepOf(path, "waiting", Number(text)))
      case "children":
        return this.#set(path, stepOf(path, "waiting", timeMax))
      case "message": {
        const call = pathOf("wait", name, occurrence)
        return this.#set(call, text === timedOut ? stepOf(call, "timed-out", atMs) : stepOf(call, "unread", atMs, text))
      }
      case "end":
      case "ended":
        return this.#end(callOf(path, text), atMs)
      case "failed":
      case "retried":
      case "attempt":
        return this.#fail(path, record, kind)
      default:
        return
    }
  }

  #end(call: string, atMs: number): void {
    const row = this.all.get(call)
    if (row === undefined) return
    this.#set(call, { ...row, state: row.state === "timed-out" ? row.state : "finished", at: row.at ?? dateOf(atMs) })
  }

  #fail(path: string, record: StepRecord, kind: string): void {
    const { call, dueMs, error } = failureIn(record)
    const first = pathOf(parsePath(call).kind as "step", parsePath(call).name)
    // A `retried` record means that a failure was removed so that its call runs again. A wait is
    // then open again, so keep its existing row instead of showing the failure.
    if (kind === "retried" && parsePath(call).kind === "wait") return
    if (this.all.get(first)?.state === "waiting" && kind !== "retried") this.all.delete(first)
    this.#set(path, { ...stepOf(call, "failed", record.atMs), error: summaryOf(error), isRetried: kind !== "failed" })
    if (dueMs !== undefined) this.#set(first, stepOf(call, "waiting", dueMs))
  }
}

/**
 * Returns a job's calls for display: first those with an outcome, in their order, and then the open
 * waits, unless the job has ended.
 */
export const stepsOf = Effect.fnUntraced(function*(queue: QueueClient, id: string, state: JobState) {
  const { records } = (fits(queue.keys.stepsOf(id) + "unread") ? yield* read(queue, id) : undefined) ?? {}
  if (records === undefined || records.size === 0) return {}
  const { all } = new Rows(records, yield* queue.clock.nowMs)
  for (const [path, row] of all) {
    const record = row.kind === "children" && row.state === "waiting" ? records.get(path) : undefined
    const range = record && ifSound((): Range => JSON.parse(record.text))
    if (record === undefined || !range) continue
    const progress = yield* Children.progress(queue.store, { queue: queue.keys.name, id }, range)
    if (progress !== "pending") all.set(path, stepOf(path, "finished", record.atMs))
  }
  const rows = [...all.values()]
  const waiting = state === "completed" || state === "failed" ? [] : rows.filter((row) => row.state === "waiting")
  return { steps: [...rows.filter((row) => row.state !== "waiting"), ...waiting] }
})
