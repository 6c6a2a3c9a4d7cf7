/**
 * Orders the jobs of one debounce key, from feature level 5 on. They form a *series*, which is
 * named by the common start of their ids. A newer job has a lower id.
 *
 * A job may not begin while another job of its series runs, or if a newer job replaces it. Every
 * run begins with a dispatch to a worker, so `holdBack` checks this there, whichever command has
 * queued the job. After each change of a series, the leader proposes a command that calls `settle`
 * to move the jobs that were held back. Those jobs wait below `blocked`, where clients of all
 * versions find, count and remove them.
 */
import { hasFeature } from "../../../../support/Features.ts"
import { type JobHeader, keepMsOf } from "../Job.ts"
import { answerKeepMs, flowChangeBytes, jobsMax, seriesReadMax } from "../Limits.ts"
import { type QueueKeys, seriesOf, splitKey } from "../QueueKeys.ts"
import * as Records from "../QueueRecords.ts"
import { complete } from "./AttemptRules.ts"
import type { Keys, Stored } from "./JobMoves.ts"
import type { RuleContext } from "./RuleContext.ts"
import * as Stuck from "./StuckRules.ts"
import { continuesAttempt, originalPlace } from "./WakeRules.ts"

/** A job that waits or is delayed. */
interface Placed {
  readonly id: string
  readonly stored: Stored
  readonly header: JobHeader
}

const seriesOfJob = (store: Keys, { header, id }: Placed): string | undefined =>
  header.isCustomId || !hasFeature(store, "debounceOrder") ? undefined : seriesOf(id)

const read = (store: Keys, keys: QueueKeys, series: string): Records.SeriesOrder =>
  Records.decodeOrder(store.get(keys.orderOf(series))?.value)

/**
 * Creates or updates the key `debounce/KEY` of a series. A new leader scans those keys to find the
 * series that it must check.
 */
export const record = (store: Keys, keys: QueueKeys, series: string, change?: Partial<Records.SeriesOrder>): void =>
  store.put(keys.orderOf(series), Records.encodeOrder({ ...read(store, keys, series), ...change }))

/**
 * Counts the jobs of a series and the records of its ended jobs. The records count too, because an
 * operator can retry them.
 */
const sizeOf = (store: Keys, keys: QueueKeys, series: string): number =>
  store.count(keys.job(series)) + store.count(keys.endOf(series))

/** Returns the newest jobs of a series below a prefix, without those that run or have ended. */
const placedBelow = ({ keys, store }: RuleContext, prefix: string, series: string, count: number): Array<Placed> =>
  store.first(prefix + series, count).flatMap(({ key }) => {
    const id = key.slice(prefix.length)
    const stored = store.placeOf(keys, id)
    const job = stored && { id, stored, header: Records.decodeHeader(stored.value) }
    return job !== undefined && seriesOfJob(store, job) === series ? [job] : []
  })

/**
 * Returns true if a job of the series is running. It searches worker by worker instead of job by
 * job, because a series can have any number of failed and sleeping jobs.
 */
const isRunning = ({ keys, store }: RuleContext, series: string): boolean => {
  let [next] = store.count(keys.job(series)) > 1 ? store.first(keys.running, 1) : []
  while (next !== undefined) {
    const { part: worker } = splitKey(keys.running, next.key)
    if (store.count(keys.runningAt(worker, series)) > 0) return true
    const behind = next.key.startsWith(keys.runningAt(worker, "")) ? `${keys.running}${worker}0` : `${next.key}\0`
    next = store.first(keys.running, 1, behind)[0]
  }
  return false
}

/** Returns the id of the job of the series that has run last, if that job is newer than `id`. */
export const overtakerOf = (store: Keys, keys: QueueKeys, series: string, id: string): string | undefined => {
  const { last } = read(store, keys, series)
  return last !== "" && series + last < id ? series + last : undefined
}

/** Returns true if the series has a newer job than `id` that has not ended. */
const hasSuccessor = ({ keys, store }: RuleContext, series: string, id: string): boolean => {
  const newest = store.first(keys.job(series), 1)[0]?.key.slice(keys.jobs.length) ?? id
  return newest < id && seriesOf(newest) === series && store.get(keys.endOf(newest)) === undefined
}

/**
 * Returns true if a newer job replaces this one. A job that waits in a step is never replaced,
 * because it is in the middle of its attempt.
 */
const isReplaced = (context: RuleContext, series: string, { header, id }: Placed): boolean =>
  !continuesAttempt(context.store, header)
  && (hasSuccessor(context, series, id) || overtakerOf(context.store, context.keys, series, id) !== undefined)

const take = (context: RuleContext, { header, id, stored }: Placed): void => {
  context.take(stored.key, stored.value)
  context.moves.endTurn(id, header)
}

const moveTo = (context: RuleContext, prefix: string, series: string, job: Placed): void => {
  take(context, job)
  context.store.put(prefix + job.id, Records.encodeHeader(job.header))
  record(context.store, context.keys, series)
}

/**
 * Returns true if a worker may prefetch the job. A worker can give a prefetched job back unstarted,
 * but by then the dispatch has cleared the job's `maxDelay` deadline and its `suspended` flag. So a
 * debounced job that has either is not prefetched.
 */
export const mayPrefetch = (store: Keys, job: Placed): boolean =>
  seriesOfJob(store, job) === undefined
  || (!continuesAttempt(store, job.header) && job.header.options?.latestMs === undefined)

/** Sets a waiting job aside, and returns true, if its series does not let it begin now. */
export const holdBack = (context: RuleContext, job: Placed): boolean => {
  const { keys, store } = context
  const series = seriesOfJob(store, job)
  if (series === undefined) return false
  const prefix = isReplaced(context, series, job) ? keys.replaced : isRunning(context, series) ? keys.held : undefined
  // The job's key may be gone, because this command may have moved the job back into its group's
  // queue (`GroupRules.ts`).
  if (prefix !== undefined && store.get(job.stored.key) !== undefined) moveTo(context, prefix, series, job)
  return prefix !== undefined
}

/**
 * Records that a job begins, and returns its new header. If older jobs that it replaces need its
 * result, `keepMs` in the header is raised to at least `answerKeepMs`.
 */
export const begin = (context: RuleContext, job: Placed): JobHeader => {
  const { keys, store } = context
  const series = seriesOfJob(store, job)
  if (series === undefined) return job.header
  const options = job.header.options && { ...job.header.options, latestMs: undefined }
  // Set `hasWaited` if the job has paused between the attempts of a step. Only the step's records
  // below `attempt/` show such a pause. The header doesn't, because the job was left without the
  // flag `suspended`, so that a newer job could replace it.
  const hasPaused = store.count(`${keys.stepsOf(job.id)}attempt/`) > 0
  const header: JobHeader = { ...job.header, options: hasPaused ? { ...options, hasWaited: true } : options }
  if (sizeOf(store, keys, series) === 1 && store.get(keys.orderOf(series)) === undefined) return header
  record(store, keys, series, { last: job.id.slice(series.length) })
  const hasCallers = placedBelow(context, keys.jobs, series, seriesReadMax)
    .some((other) => keepMsOf(other.header) > 0 && isReplaced(context, series, other))
  const keepMs = Math.max(keepMsOf(header), answerKeepMs)
  return hasCallers ? { ...header, options: { ...header.options, keepMs } } : header
}

/** Ends a replaced job with the result or the error of the newer one. */
const answer = (context: RuleContext, job: Placed, ended: Stored): void => {
  const { keys, moves, store, timeMs } = context
  const { at, type } = Records.decodeOutcome(ended.value)
  take(context, job)
  Stuck.unmark(context, job.id, job.header)
  context.budget -= Math.floor((ended.value.length + job.header.payloadBytes) / flowChangeBytes)
  if (type === "completed") return complete(context, job.id, job.header, Records.resultOf(ended.value))
  const failure = store.get(keys.failedAt(at, ended.key.slice(keys.ended.length)))?.value
  const error = failure && Records.decodeIfSound("failed", failure) && Records.decodeFailure(failure).error
  moves.fail(job.id, job.header, `a newer job has replaced this one, and has failed: ${error}`, timeMs)
}

/**
 * Removes a job that a newer one has replaced. If a caller waits for its result, the job stays
 * until the newer one has ended, and then gets that job's result.
 */
const replace = (context: RuleContext, series: string, job: Placed): void => {
  const { keys, store } = context
  const overtaker = overtakerOf(store, keys, series, job.id)
  const ended = overtaker === undefined ? undefined : store.get(keys.endOf(overtaker))
  if (keepMsOf(job.header) === 0 || (ended === undefined && !hasSuccessor(context, series, job.id))) {
    take(context, job)
    store.delete(keys.job(job.id))
  } else if (ended !== undefined) answer(context, job, ended)
  else if (!job.stored.key.startsWith(keys.replaced)) moveTo(context, keys.replaced, series, job)
}

/**
 * Lets one of the oldest held-back jobs wait for a worker again. It releases only one, because only
 * one can run, and the others would just be held back again.
 */
const releaseNext = (context: RuleContext, series: string): void => {
  const { keys, moves, store } = context
  const released = store.placeOf(keys, series + read(store, keys, series).next)?.key ?? ""
  if (released.startsWith(keys.waiting) || released.startsWith(keys.waitingInGroups)) return
  const job = placedBelow(context, keys.held, series, jobsMax).at(-1)
  if (job === undefined || isRunning(context, series)) return
  take(context, job)
  moves.wait(job.id, job.header, originalPlace(store, keys, job.id, job.header))
  record(store, keys, series, { next: job.id.slice(series.length) })
}

/**
 * Brings a series up to date: ends its replaced jobs, and releases a held-back one if none is
 * running. `key` is the series' key below `debounce`.
 */
export const settle = (context: RuleContext, key: string): void => {
  const { keys, store } = context
  const series = `${key.slice(keys.root.length)}/`
  if (!hasFeature(store, "debounceOrder")) return
  for (const prefix of [keys.jobs, keys.replaced]) {
    for (const job of placedBelow(context, prefix, series, seriesReadMax)) {
      if (context.budget <= 0) return
      if (isReplaced(context, series, job)) replace(context, series, job)
      // The job that replaced this one was removed before it began, so this one may run after all.
      else if (job.stored.key.startsWith(keys.replaced)) moveTo(context, keys.held, series, job)
    }
  }
  releaseNext(context, series)
  if (store.get(key) !== undefined && sizeOf(store, keys, series) === 0) context.take(key)
}
