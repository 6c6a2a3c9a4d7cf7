/** Reads the steps of a job. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as Txn from "../../kv/client/Txn.ts"
import type { JobStep } from "../model/Job.ts"
import { timeMax } from "../model/Limits.ts"
import { fits, splitKey } from "../model/QueueKeys.ts"
import { decodeStep, overrun, stepKey, type StepRecord, timedOut } from "../model/StepRecords.ts"
import * as Children from "./Children.ts"
import { count, type QueueClient } from "./QueueClient.ts"

export interface StoredSteps {
  /** The revision at which the job was added. Older steps belong to an earlier job with its id. */
  readonly since: number
  /** By key, the oldest first. */
  readonly records: Map<string, StepRecord>
}

/** Returns nothing unless `isHeld` lasts: the steps may be gone, or belong to another job. */
export const read = Effect.fnUntraced(function*(queue: QueueClient, id: string, ...isHeld: Array<Txn.Condition>) {
  const { keys, store } = queue
  const prefix = queue.keys.stepsOf(id)
  const look = store.txn(Txn.if(...isHeld).then(Txn.range({ key: keys.job(id) }, { keysOnly: true }), count(prefix)))
  const first = yield* look
  if (!first.succeeded) return undefined
  const [{ items: [job] }, steps] = first.results
  const since = job?.createRevision ?? 0
  const all = steps.count === 0 ? [] : yield* Stream.runCollect(store.scan({ prefix }))
  if (steps.count > 0 && isHeld.length > 0 && !(yield* look).succeeded) return undefined
  const own = all.filter(({ revision }) => revision > since).toSorted((a, b) => a.revision - b.revision)
  return { since, records: new Map(own.map(({ key, value }) => [key, decodeStep(value)])) } satisfies StoredSteps
})

const dateOf = (ms: number): Date | undefined => ms < timeMax ? new Date(ms) : undefined

const toStep = (
  kind: string,
  name: string,
  { atMs, text }: StepRecord,
  nowMs: number,
  isOpen: boolean
): JobStep | undefined => {
  const finished = { name, state: "finished", at: dateOf(atMs), result: undefined } as const
  if (kind === "wait") return { ...finished, kind: "message", state: "waiting", at: dateOf(Number(text)) }
  if (kind === "sleep") {
    return { ...finished, kind, state: Number(text) > nowMs ? "waiting" : "finished", at: dateOf(Number(text)) }
  }
  if (kind === "children") return { ...finished, kind, ...isOpen && { state: "waiting", at: undefined } }
  if (kind === "message" && text === timedOut) return { ...finished, kind, state: "timed-out" }
  if (name === overrun || (kind !== "message" && kind !== "step" && kind !== "transaction")) return undefined
  const result = Result.getOrUndefined(Result.try(() => JSON.parse(text)))
  return { ...finished, kind, result, ...isOpen && { state: "unread" } }
}

/** Returns the steps for `get`. The end of a wait, or of its job, replaces its beginning. */
export const stepsOf = Effect.fnUntraced(function*(queue: QueueClient, id: string) {
  const prefix = queue.keys.stepsOf(id)
  const job = { queue: queue.keys.name, id }
  const { records, since } = (fits(prefix) ? yield* read(queue, id) : undefined) ?? {}
  if (records === undefined || records.size === 0) return {}
  const steps = new Map<string, JobStep>()
  const nowMs = yield* queue.clock.nowMs
  for (const [key, record] of records) {
    const { id: name, part: kind } = splitKey(prefix, key)
    const range = kind === "children" && Result.getOrUndefined(Result.try(() => JSON.parse(record.text)))
    const isOpen = range
      ? (yield* Children.progress(queue.store, job, range)) === "pending"
      : kind === "message" && !records.has(stepKey(queue.keys, id, "end", name))
    const step = toStep(kind, name, record, nowMs, isOpen)
    const isLate = kind === "wait" && steps.has(`message/${name}`)
    if (step !== undefined && !isLate) steps.set(`${step.kind}/${name}`, step)
  }
  return { steps: [...steps.values()].filter(({ state }) => since !== 0 || state !== "waiting") }
})
