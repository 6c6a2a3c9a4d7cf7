/** Runs the rules of job queues on the state of a server. */
import { Buffer } from "node:buffer"
import type { StoreResult } from "../../../layers/kv/full-path/Messages.ts"
import { keyBytesMax, valueBytesMax } from "../../../layers/kv/model/Limits.ts"
import * as ByteKeys from "../../../layers/kv/store/ByteKeys.ts"
import type { ByteKey } from "../../../layers/kv/store/ChangeLog.ts"
import { invalid } from "../../../layers/kv/store/Results.ts"
import type { State } from "../../../layers/kv/store/State.ts"
import * as StoredValue from "../../../layers/kv/store/StoredValue.ts"
import { write } from "../../../layers/kv/store/Transactions.ts"
import { shortTextMax, writeAscii } from "../../../layers/wire/MessageBytes.ts"
import { describe, isLocal } from "../../../services/machine/encoding/Reply.ts"
import { finish } from "../../../services/scheduling/SlicedWork.ts"
import { hasFeature } from "../../../support/Features.ts"
import type { Action, BulkResult, JobCommand, JobRef } from "../model/JobCommands.ts"
import { encodeResult } from "../model/JobResults.ts"
import { jobsMax } from "../model/Limits.ts"
import { fits, keysOf, longestKey, type QueueKeys, splitKey, workerPattern } from "../model/QueueKeys.ts"
import { isAsleep } from "../model/QueueRecords.ts"
import * as Bulk from "../model/rules/BulkRules.ts"
import { cancel } from "../model/rules/CancelRules.ts"
import * as Debounce from "../model/rules/DebounceRules.ts"
import { FlowRules } from "../model/rules/FlowRules.ts"
import type { Keys, Moves, Stored } from "../model/rules/JobMoves.ts"
import { Rules } from "../model/rules/JobRules.ts"
import * as Messages from "../model/rules/MessageRules.ts"
import { restart } from "../model/rules/RestartRules.ts"
import * as Steps from "../model/rules/StepRules.ts"

type Queues = FlowRules["queues"]

const scratch = new Uint8Array(shortTextMax)

/** Converts a value to bytes. The result may lie in a buffer that the next call overwrites. */
const toBytes = (value: string | Uint8Array): Uint8Array =>
  typeof value !== "string"
    ? value
    : writeAscii(value, scratch, 0)
    ? scratch.subarray(0, value.length)
    : Buffer.from(value)

const toStored = (key: string, stored: StoredValue.StoredValue): Stored => ({
  key,
  value: StoredValue.value(stored),
  revision: StoredValue.revision(stored),
  createRevision: StoredValue.createRevision(stored),
  lease: StoredValue.lease(stored)
})

/**
 * Returns the first keys below a prefix, or those from `from` on. Leaves out keys that are not
 * valid text, and adds them to `damaged`.
 */
export const firstKeys = (
  state: State,
  prefix: string,
  count: number,
  from: string = prefix,
  damaged: Array<string> = []
): Array<Stored> => {
  const found: Array<Stored> = []
  const start = ByteKeys.ofText(prefix)
  for (const [bytes, stored] of count > 0 ? state.keys.entries(ByteKeys.ofText(from)) : []) {
    if (!bytes.startsWith(start)) break
    const key = ByteKeys.toText(bytes)
    if (key === undefined ? damaged.push(bytes) >= jobsMax : found.push(toStored(key, stored)) >= count) break
  }
  return found
}

/**
 * Returns the view of the store through which the rules read and change keys. Writes get the
 * revision `revision`.
 */
export const keysIn = (state: State, revision: number = state.revision): Keys => ({
  revision,
  level: state.level,
  get: (key) => {
    const stored = state.keys.get(ByteKeys.ofText(key))
    return stored === undefined ? undefined : toStored(key, stored)
  },
  first: (prefix, count, from) => firstKeys(state, prefix, count, from),
  placeOf: ({ root }, id) => {
    const bytes = state.jobs.find(ByteKeys.ofText(root), ByteKeys.ofText(id)) ?? ""
    const key = ByteKeys.toText(bytes)
    const stored = state.keys.get(bytes)
    return key === undefined || stored === undefined ? undefined : toStored(key, stored)
  },
  count: (prefix) => state.keys.count(ByteKeys.ofText(prefix), ByteKeys.ofText(prefix) + ByteKeys.end),
  put: (text, value, lease) => {
    const key = ByteKeys.ofText(text)
    // A key this long can only be derived from a damaged key. Skip the write, which drops the job,
    // so that it blocks no others.
    if (key.length > keyBytesMax) return
    if (value.length > valueBytesMax) throw new Error("a value is too long")
    write(state, key, state.keys.get(key), toBytes(value), revision, lease)
  },
  delete: (text) => remove(state, ByteKeys.ofText(text), revision)
})

const remove = (state: State, key: string, revision: number): void => {
  const stored = state.keys.get(key)
  if (stored !== undefined) state.change(key, stored, undefined, revision)
}

/**
 * Wakes idle workers of earlier versions, by deleting their keys below `idle`. Such workers expect
 * a key to change at most once per revision. Deleting the keys here is safe, because no rule writes
 * these keys. No such worker can join any more, but stored logs have their keys.
 */
const wakeEarlier = (store: Keys, idle: string, jobs: number): void => {
  const found = store.first(idle, jobsMax)
  const sleeping = found.filter(({ value }) => isAsleep(value))
  for (const { key } of sleeping.length < jobs ? found : sleeping.slice(0, jobs)) store.delete(key)
}

/** Returns why the rules can't execute a command, or `undefined` if they can. */
const problemOf = (keys: QueueKeys, action: Action): string | undefined => {
  // An action has at most one list: its jobs, ends, keys, schedules or steps.
  const list = Object.values(action).find(Array.isArray) ?? []
  if (list.length > jobsMax) return `a command changes at most ${jobsMax} jobs`
  if (action._tag === "Work" && !workerPattern.test(action.worker)) return "the name of the worker is not valid"
  return action._tag === "Add" && !action.jobs.every(({ id }) => fits(longestKey(keys, id)))
    ? "the id of a job must fit into a key"
    : undefined
}

/** Updates the flow of a job. Ignores errors from a damaged record, so that the queue goes on. */
const follow = (flows: FlowRules, job: JobRef): void => {
  try {
    flows.follow(job)
  } catch (cause) {
    if (isLocal(cause)) throw cause
  }
}

/** Executes the actions whose result is a `BulkResult`. Returns `undefined` for all others. */
const change = (store: Keys, keys: QueueKeys, moves: Moves, { action, timeMs }: JobCommand): BulkResult | undefined => {
  if (action._tag === "Debounce") return Debounce.add(store, keys, moves, action.job, timeMs)
  if (action._tag === "Cancel") return cancel(store, keys, moves, action)
  if (action._tag === "Restart") return restart(store, keys, moves, action)
  if (action._tag === "SendWithKey" || (action._tag === "Send" && hasFeature(store, "messageQueues"))) {
    return Messages.send(store, keys, moves, action, timeMs)
  }
  if (action._tag === "Send") return Steps.send(store, keys, moves, action, timeMs)
  return action._tag === "Bulk" ? Bulk.execute(store, keys, moves, action) : undefined
}

/**
 * Runs the rules. Returns the command's result, and the `Moves` of each queue that it has touched.
 */
const runRules = (state: State, given: Keys, keys: QueueKeys, command: JobCommand): readonly [StoreResult, Queues] => {
  const { action, queue, timeMs } = command
  let flows: FlowRules | undefined
  const newFlows = (): FlowRules => new FlowRules(keysIn(state, given.revision), timeMs)
  if (action._tag === "Flow") {
    flows = newFlows()
    return [{ _tag: "Jobs", flags: encodeResult(action, flows.execute(queue, action.step)) }, flows.queues]
  }
  const followEnd = (id: string): void => {
    if (flows === undefined) (flows = newFlows()).queues.set(queue, { keys, moves: rules.moves })
    follow(flows, { queue, id })
  }
  const store = hasFeature(state, "followAtOnce") ? { ...given, follow: followEnd } : given
  const rules = new Rules(store, command)
  const changed = change(store, keys, rules.moves, command)
  const flags = encodeResult(action, rules.execute(action))
  const result: StoreResult = changed === undefined ? { _tag: "Jobs", flags } : { _tag: "ChangedJobs", ...changed }
  return [result, flows?.queues ?? new Map([[queue, { keys, moves: rules.moves }]])]
}

/** Executes the command of entry `index`. After an exception, it has changed nothing. */
export const execute = (state: State, command: JobCommand, index: number): StoreResult => {
  const { action } = command
  const keys = keysOf(command.queue)
  const problem = problemOf(keys, action)
  if (problem !== undefined) return invalid(problem)
  const { served } = state.jobs.news
  const position = state.history.endPosition
  const revision = state.revision
  const before = served.length
  try {
    const damaged: Array<string> = []
    const store: Keys = {
      ...keysIn(state, index),
      first: (prefix, count, from) => firstKeys(state, prefix, count, from, damaged),
      deliver: (worker, jobs, room) => void served.push({ root: keys.root, worker, jobs, room })
    }
    state.jobs.isWorking = action._tag === "Work"
    const [result, queues] = runRules(state, store, keys, command)
    for (const { keys: { idle }, moves } of queues.values()) {
      if (moves.waiting > 0) wakeEarlier(store, idle, moves.waiting)
    }
    // Delete keys that are not text. They would count as waiting jobs, for which the servers would
    // wake workers again and again.
    if (action._tag !== "Flow") { for (const key of damaged) remove(state, key, index) }
    return result
  } catch (cause) {
    // An error such as a lack of memory may hit only this server. Rethrow it, because refusing the
    // command here would give this server another state than the others.
    if (isLocal(cause)) throw cause
    finish(state.undoTo(position, revision))
    served.length = before
    return invalid(`the queue can't execute this command: ${describe(cause)}`)
  } finally {
    state.jobs.isWorking = false
  }
}

/** `findJob` searches the running jobs of at most this many workers. */
const workersMax = 1000

/**
 * Returns the key of a job that has not ended. The index of jobs leaves out running ones, because
 * there are few of them, so they are searched worker by worker.
 */
export const findJob = (state: State, queue: string, id: string): ByteKey | undefined => {
  const { root, running, runningAt } = keysOf(queue)
  const found = state.jobs.find(ByteKeys.ofText(root), ByteKeys.ofText(id))
  if (found !== undefined) return found
  for (let from: string = running, left: number = workersMax; left > 0; left--) {
    const [next] = firstKeys(state, running, 1, from)
    if (next === undefined) break
    const { part: worker } = splitKey(running, next.key)
    const key = ByteKeys.ofText(runningAt(worker, id))
    if (state.keys.has(key)) return key
    from = `${running}${worker}0`
  }
  return undefined
}
