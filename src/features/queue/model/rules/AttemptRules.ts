/** Ends attempts: with the outcome that a worker reports, or after the worker has died. */
import { Buffer } from "node:buffer"
import { valueBytesMax } from "../../../../layers/kv/model/Limits.ts"
import { hasFeature } from "../../../../support/Features.ts"
import { type JobHeader, keepMsOf } from "../Job.ts"
import type { AttemptEnd, Outcome } from "../JobCommands.ts"
import { timeMax } from "../Limits.ts"
import * as Records from "../QueueRecords.ts"
import * as Suspects from "./CrashRules.ts"
import type { Stored } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"
import type { RuleContext } from "./RuleContext.ts"
import * as Steps from "./StepRules.ts"
import * as Stuck from "./StuckRules.ts"

const workerDied = Buffer.from(
  JSON.stringify({ tag: "WorkerDied", message: "the worker stopped during the attempt", fields: {} })
)

/** Applies the outcome of an attempt, if the worker still holds the job from that attempt. */
export const end = (context: RuleContext, worker: string, { id, outcome, revision }: AttemptEnd): void => {
  const { keys, moves, store, timeMs } = context
  const running = store.get(keys.runningAt(worker, id))
  if (running?.createRevision !== revision) return
  let header = Records.decodeHeader(running.value)
  if (outcome._tag === "Explained") return explain(context, id, header, outcome.details)
  store.delete(running.key)
  if (isSuspect(context, header)) {
    Suspects.unmark(store, keys, running)
    if (clearsSuspect(outcome)) header = Suspects.cleared(header)
  }
  if (outcome._tag !== "Stuck" && outcome._tag !== "Returned") header = Stuck.cleared(context, header)
  switch (outcome._tag) {
    case "Completed":
      return complete(context, id, header, outcome.result)
    case "Failed":
      return moves.fail(id, header, outcome.error, timeMs)
    case "Suspended":
      return Steps.suspend(store, keys, moves, id, uncounted(header), outcome)
    case "Stuck":
      return Stuck.delay(context, id, uncounted(header), outcome)
    case "Returned":
      Stuck.mark(context, id, header)
      return offerAgain(context, id, uncounted(header), 0)
    case "Released":
      return offerAgain(context, id, outcome.isCounted ? header : uncounted(header), revision)
    case "Delayed": {
      const { dueMs, delayMs = dueMs, error, isCounted, isDeclined } = outcome
      const next = isCounted ? header : uncounted(header)
      return moves.delay(id, isDeclined === true ? declined(next) : next, dueMs, delayMs, error)
    }
  }
}

/** Ends the attempt of a dead worker. The attempt counts. */
export const endAfterCrash = (context: RuleContext, id: string, running: Stored): void => {
  const { keys, moves, store, timeMs } = context
  const header = Stuck.cleared(context, Records.decodeHeader(running.value))
  context.take(running.key, running.value)
  if (isSuspect(context, header)) Suspects.unmark(store, keys, running)
  explain(context, id, header, workerDied)
  const next = hasFeature(store, "suspects") ? Suspects.afterCrash(header) : header
  if (header.attempts < header.maxAttempts) offerAgain(context, id, next, running.createRevision)
  else moves.fail(id, header, "the worker stopped during the last attempt", timeMs)
}

const isSuspect = ({ store }: RuleContext, { options }: JobHeader): boolean =>
  options?.crashes !== undefined && hasFeature(store, "suspects")

/**
 * Returns true if an outcome shows that the job doesn't crash its process, so that it is no longer
 * suspected of that (`CrashRules.ts`). An attempt that was interrupted because its worker shut down
 * proves nothing.
 */
const clearsSuspect = (outcome: Outcome): boolean =>
  ["Delayed", "Suspended", "Stuck"].includes(outcome._tag) || (outcome._tag === "Released" && outcome.isCounted)

const uncounted = (header: JobHeader): JobHeader => ({ ...header, attempts: Math.max(0, header.attempts - 1) })

const declined = (header: JobHeader): JobHeader => ({
  ...header,
  options: { ...header.options, declines: (header.options?.declines ?? 0) + 1 }
})

const explain = (
  { keys, store, timeMs }: RuleContext,
  id: string,
  { attempts }: JobHeader,
  details: Uint8Array
): void => {
  if (!hasFeature(store, "attemptErrors")) return
  Logs.appendError(store, keys, id, { attempt: attempts, atMs: timeMs, details })
}

/**
 * Puts a job that has run back into the queue. A more urgent job of its group may then take its
 * right to run next (its *turn*, see `GroupRules.ts`).
 */
const offerAgain = ({ moves, store }: RuleContext, id: string, header: JobHeader, revision: number): void => {
  moves.offer(id, header, revision)
  const group = header.options?.group?.name
  if (group !== undefined && hasFeature(store, "revocableTurns")) moves.groups.add(group)
}

/** Completes a job. The caller has already deleted the key of its previous state. */
export const complete = (
  { keys, moves, store, timeMs }: RuleContext,
  id: string,
  header: JobHeader,
  result: Uint8Array | undefined
): void => {
  const shortKeepMs = hasFeature(store, "followAtOnce") ? header.options?.shortKeepMs : undefined
  const keepMs = typeof shortKeepMs === "number" ? shortKeepMs : keepMsOf(header)
  if (keepMs > 0) {
    const record = result === undefined
      ? Records.encodeOutcome("completed", timeMs)
      : Records.encodeKept(timeMs, result, store.get(keys.job(id))?.value ?? new Uint8Array(), header)
    if (record.length > valueBytesMax) {
      const error = `the work is done, but its payload and result together exceed ${valueBytesMax} bytes`
      return moves.fail(id, header, error, timeMs)
    }
    store.put(keys.endOf(id), record)
    if (timeMs + keepMs < timeMax) store.put(keys.expiringAt(timeMs + keepMs, id), "")
  }
  Logs.sweep(store, keys, id, keepMs <= 0)
  store.delete(keys.job(id))
  moves.endTurn(id, header)
  if (header.options?.children !== undefined) store.follow?.(id)
}
