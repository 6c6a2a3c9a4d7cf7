/** Chooses the next jobs of a worker, and begins their attempts. */
import { Buffer } from "node:buffer"
import { hasFeature } from "../../../../support/Features.ts"
import type { JobHeader } from "../Job.ts"
import { type DispatchedJob, weightOf, type Work } from "../JobCommands.ts"
import { jobsMax, prefetchBytesMax } from "../Limits.ts"
import { splitKey, workerPattern } from "../QueueKeys.ts"
import * as Records from "../QueueRecords.ts"
import * as Suspects from "./CrashRules.ts"
import * as DebounceOrder from "./DebounceOrder.ts"
import * as GroupRates from "./GroupRateRules.ts"
import * as Groups from "./GroupRules.ts"
import type { Stored } from "./JobMoves.ts"
import * as RateLimits from "./RateLimitRules.ts"
import type { RuleContext } from "./RuleContext.ts"
import * as Steps from "./StepRules.ts"
import * as Stuck from "./StuckRules.ts"
import { continuesAttempt } from "./WakeRules.ts"

/** A waiting job that a worker may get. */
interface Candidate {
  readonly id: string
  readonly stored: Stored
  readonly header: JobHeader
  readonly maxAttempts: number
  readonly isSuspect: boolean
}

/** Dispatches jobs to a worker that asks for them. Returns false if it is not registered. */
export const toWorker = (context: RuleContext, work: Work): boolean => {
  const { keys, store } = context
  const { canReceive, capacity, worker } = work
  const registration = store.get(keys.worker(worker))
  if (registration === undefined) return false
  const isAlone = store.count(keys.workers) === 1
  dispatch(context, work, { prefetch: isAlone ? work.ahead : 0, hasAsked: true })
  const receiver = readReceiver(context)
  const offer = Records.encodeReceiver(work)
  if (isAlone && canReceive && capacity > 0) {
    if (receiver !== offer) store.put(keys.receiver, offer, registration.lease)
  } else if (Records.workerOfReceiver(receiver) === worker) store.delete(keys.receiver)
  return true
}

/**
 * If the queue has only one worker, dispatches jobs to it without waiting for its request. That
 * worker is called the *receiver*. With several workers, each has to ask, so that a paused or
 * disconnected one keeps no job from the others.
 */
export const toReceiver = (context: RuleContext): void => {
  const { keys, store } = context
  if (store.deliver === undefined) return
  const receiver = Records.decodeReceiver(readReceiver(context))
  if (!receiver || !workerPattern.test(receiver.worker) || store.count(keys.workers) !== 1) return
  if (store.get(keys.worker(receiver.worker)) === undefined) return
  dispatch(context, receiver, { prefetch: 0, hasAsked: false })
}

const readReceiver = ({ keys, store }: RuleContext): string => {
  const receiver = store.get(keys.receiver)
  return receiver === undefined ? "" : Records.textOf(receiver.value)
}

const dispatch = (
  context: RuleContext,
  { attempts, capacity, worker }: Records.Receiver,
  { hasAsked, prefetch }: { readonly hasAsked: boolean; readonly prefetch: number }
): void => {
  const { keys, store } = context
  const room = capacity - store.count(keys.runningAt(worker, ""))
  const limits = RateLimits.inForce(store, keys)
  const allowance = RateLimits.allowance(store, keys, limits)
  const wanted = limits.length === 0 && allowance === Infinity ? room + prefetch : Math.min(room, allowance)
  const count = store.get(keys.paused) === undefined ? Math.min(wanted, jobsMax) : 0
  const jobs: Array<DispatchedJob> = []
  const ofWorkers = count > 0 ? Groups.limitOfWorkers(store, keys) : undefined
  const rate = count > 0 ? GroupRates.inForce(store, keys) : undefined
  let weight = 0
  for (const stored of Suspects.nextJobs(store, keys, worker, count)) {
    weight += weightOf(stored.key, stored.value)
    if (weight > jobsMax) break
    const job = toCandidate(context, stored, attempts)
    const isPrefetched = jobs.length >= room
    // A crash of the worker uses up the attempt even if the job has not begun. So a last attempt
    // goes only to a worker that has asked for a job and can begin it at once.
    if (job.header.attempts + 1 >= job.maxAttempts && (isPrefetched || !hasAsked)) break
    if (isPrefetched && (job.isSuspect || rate !== undefined || job.header.payloadBytes > prefetchBytesMax)) break
    if (isPrefetched && !DebounceOrder.mayPrefetch(store, job)) break
    if (DebounceOrder.holdBack(context, job)) continue
    if (Steps.leaveToNewer(context, worker, job)) continue
    if (!admitInGroup(context, job, ofWorkers, rate)) continue
    const begun = begin(context, worker, job)
    if (begun !== undefined) jobs.push(begun)
  }
  RateLimits.count(store, limits, jobs.length)
  store.deliver?.(worker, jobs, room - jobs.length)
}

const toCandidate = ({ keys, store }: RuleContext, stored: Stored, workerAttempts: number): Candidate => {
  const header = Records.decodeHeader(stored.value)
  return {
    id: splitKey(keys.waiting, stored.key).id,
    stored,
    header,
    maxAttempts: header.options?.attempts ?? workerAttempts,
    isSuspect: hasFeature(store, "suspects") && stored.key.startsWith(keys.suspects)
  }
}

/** Counts a job's start in its group. Returns false if the group's limit or rate forbids it. */
const admitInGroup = (
  context: RuleContext,
  { header, id, stored }: Candidate,
  limitOfWorkers: number | undefined,
  rate: GroupRates.Rate | undefined
): boolean => {
  const { keys, moves, store } = context
  const limit = limitOfWorkers ?? Groups.limitAfterWorkers(store, keys, id, header)
  const group = header.options?.group?.name
  if (group === undefined) return true
  if (limit !== undefined && !Groups.keepsTurn(context, stored, group, limit)) return false
  // Check that the job still waits for a worker. `keepsTurn` may have moved it back into its
  // group's queue, either just now or for an earlier job of this command.
  if (hasFeature(store, "revocableTurns") && store.get(stored.key) === undefined) return false
  if (continuesAttempt(store, header)) return true
  if (rate === undefined || GroupRates.start(store, keys, group, rate, moves.next++)) return true
  Groups.withdraw(context, Groups.toHolder(store, keys, stored))
  return false
}

/**
 * Begins an attempt. Returns `undefined` if the job is gone. If the job has no attempts left, this
 * fails it, and also returns `undefined`.
 */
const begin = (context: RuleContext, worker: string, candidate: Candidate): DispatchedJob | undefined => {
  const { keys, moves, store, timeMs } = context
  const { header, id, isSuspect, maxAttempts, stored } = candidate
  store.delete(stored.key)
  Stuck.unmark(context, id, header)
  const job = store.get(keys.job(id))
  if (job === undefined) {
    moves.endTurn(id, header)
    return undefined
  }
  if (header.attempts >= maxAttempts) {
    const error = `the job had ${header.attempts} attempts, the maximum of this worker`
    moves.fail(id, { ...header, maxAttempts }, error, timeMs)
    return undefined
  }
  const ordered = DebounceOrder.begin(context, candidate)
  const begun = { ...Steps.resumed(store, ordered), attempts: header.attempts + 1, maxAttempts }
  const running = Buffer.from(Records.encodeHeader(begun, timeMs))
  store.put(keys.runningAt(worker, id), running)
  if (isSuspect) Suspects.mark(store, keys, { worker, id, beganMs: timeMs }, header)
  return { id, revision: store.revision, header: running, payload: job.value }
}
