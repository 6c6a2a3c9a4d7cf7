/**
 * Estimates how a queue command would change the sizes of keys, so that a full store can refuse the
 * command before it enters the log. An *end* is a worker's report of how an attempt has ended.
 */
import * as Result from "effect/Result"
import type { Change, Growth } from "../../../layers/kv/machine/Growth.ts"
import { allQueues, unescape } from "../../../layers/kv/ReservedPrefixes.ts"
import * as ByteKeys from "../../../layers/kv/store/ByteKeys.ts"
import type { ByteKey } from "../../../layers/kv/store/ChangeLog.ts"
import { sizeOf, storedSize } from "../../../layers/kv/store/PartSizes.ts"
import type { State } from "../../../layers/kv/store/State.ts"
import { childKey, decodeMember, encodeChild, flowKeysOf, type Member } from "../model/FlowRecords.ts"
import { addedBy, type AttemptEnd, type JobCommand, type JobRef, type NewJob, textSize } from "../model/JobCommands.ts"
import { shortTextMax } from "../model/Limits.ts"
import { keysOf, longestKey, splitKey } from "../model/QueueKeys.ts"
import { keysIn } from "./JobExecution.ts"

/**
 * Matches the key of a job's record, which a worker of 0.7.0 writes itself if its store was built
 * by hand.
 */
const recordPattern = new RegExp(`^${allQueues}([^/]*)/ended/(.*)$`, "s")

const added = (text: string, valueBytes: number): Change => {
  const key = ByteKeys.ofText(text)
  return { key, before: 0, after: sizeOf(key, valueBytes) }
}

const addedJob = (queue: string, { element, id, ticket }: NewJob): ReadonlyArray<Change> => {
  const keys = keysOf(queue)
  return [added(keys.job(id), element.length), added(longestKey(keys, id), ticket.length)]
}

const removed = ({ keys }: State, text: string): Change => {
  const key = ByteKeys.ofText(text)
  return { key, before: storedSize(key, keys.get(key)), after: 0 }
}

/**
 * The estimated sizes of a job's `member` record in a flow, and of a job's record without its
 * payload, result or error.
 */
const memberBytes = 300
const recordBytes = 200

const memberOf = (state: State, job: JobRef): Member | undefined => {
  const stored = keysIn(state).get(flowKeysOf(job).member)
  return stored && Result.getOrUndefined(Result.try(() => decodeMember(stored.value)))
}

/** Returns true if a job belongs to the oldest flow that waits in this queue. */
const isOldest = (state: State, queue: string, { root }: Member): boolean => {
  const { blocked } = keysOf(queue)
  const [first] = keysIn(state).first(blocked, 1)
  const oldest = first && memberOf(state, { queue, id: splitKey(blocked, first.key).id })?.root
  return oldest?.id === root.id && oldest.queue === root.queue
}

/**
 * Returns the growth from copying a child's result to its parent, which counts for the parent's
 * queue. Returns none if the flow's records are damaged.
 */
const copyForParent = (state: State, member: Member | undefined, bytes: number): ReadonlyArray<Change> => {
  if (member?.parent === undefined) return []
  const store = keysIn(state)
  const parent = member.parent
  const copy = (): ReadonlyArray<Change> => {
    const { pending, results } = flowKeysOf(parent)
    if (store.get(childKey(pending, parent.index)) === undefined) return []
    const flow = { missing: store.count(pending), isOldest: isOldest(state, parent.queue, member) }
    return [{ ...added(childKey(results, parent.index), bytes), flow }]
  }
  return Result.getOrElse(Result.try(copy), () => [])
}

/**
 * Returns the size changes from an attempt's end that has a long error or result. An end is *late*
 * if its worker has lost the job, and then changes nothing.
 */
const changesOfEnd = (state: State, queue: string, worker: string, end: AttemptEnd): ReadonlyArray<Change> => {
  const { id, outcome, revision } = end
  const keys = keysOf(queue)
  const store = keysIn(state)
  const running = store.get(keys.runningAt(worker, id))
  const bytes = textSize(outcome) + recordBytes
  if (running?.createRevision !== revision) {
    const record = added(keys.endOf(id), bytes)
    // If this server has not yet applied the revision at which the attempt began, the end is not
    // late: the command that begins the attempt may still wait in the log. So count the end in
    // full.
    return revision > state.revision
      ? [record, ...copyForParent(state, memberOf(state, { queue, id }), bytes)]
      : [{ ...record, after: 0 }]
  }
  if (outcome._tag !== "Completed") return [removed(state, running.key), added(keys.endOf(id), bytes)]
  const member = memberOf(state, { queue, id })
  const element = removed(state, keys.job(id))
  const isBrief = member?.isBrief === true
  const record = isBrief ? [] : [added(keys.endOf(id), element.before + running.value.length + bytes)]
  return [removed(state, running.key), element, ...record, ...copyForParent(state, member, bytes)]
}

/**
 * Returns the size changes of a command. Moving a job between states counts as nothing, and so does
 * an end with a short error or result, so that workers can empty a full queue.
 */
const changesOfJobs = (state: State, { action, queue }: JobCommand): ReadonlyArray<Change> => {
  switch (action._tag) {
    case "Add":
      return action.jobs.flatMap((job) => addedJob(queue, job))
    case "Flow":
      return addedBy(action.step).flatMap(({ parent, ...job }) =>
        addedJob(job.queue, job).concat(
          added(flowKeysOf(job).member, memberBytes),
          parent === undefined ? [] : [added(childKey(flowKeysOf(parent).pending, 0), encodeChild(job).length)]
        )
      )
    case "Debounce":
      return addedJob(queue, action.job)
    case "Fire":
      return action.schedules.map(({ key }) => {
        const keys = keysOf(queue)
        const name = splitKey(keys.due, key).id
        return added(keys.job(name), removed(state, keys.schedules + name).before + recordBytes)
      })
    case "Send":
      // A full store accepts some more writes, up to a reserve that depends on the key. Count a
      // message under the log's key, so that it gets only the small reserve of logs, and leaves
      // room for steps and results.
      return [added(keysOf(queue).log(action.id) + action.name, action.message.length + recordBytes)]
    case "SendWithKey": {
      const key = keysOf(queue).log(action.id) + action.name
      return [added(key, action.message.length + recordBytes), added(key + action.key, 0)]
    }
    case "Steps": {
      // A full store still accepts writes up to a reserve, which is smaller for logs than for
      // steps. Count steps as logs until the worker sets `isShortOfRoom`. The first refusal then
      // warns the worker while the larger reserve still has room for the jobs that have begun.
      const prefixOf = keysOf(queue)[action.isShortOfRoom ? "stepsOf" : "log"]
      return action.steps.map(({ id, name, value }) => added(prefixOf(id) + name, value.length))
    }
    case "Log":
      return [added(keysOf(queue).log(action.id), action.lines.length)]
    case "Work": {
      const long = action.ends.filter(({ outcome }) => textSize(outcome) > shortTextMax)
      // Count the details of errors under the log's key, so that they get the reserve of logs.
      const details = action.ends.flatMap(({ id, outcome }) =>
        outcome._tag === "Explained" ? [added(keysOf(queue).log(id), outcome.details.length + recordBytes)] : []
      )
      // If the command ends a job twice, count the room that this frees only for the first end.
      return long.flatMap((end, i) => {
        const changes = changesOfEnd(state, queue, action.worker, end)
        return long.findIndex(({ id }) => id === end.id) === i ? changes : changes.filter(({ after }) => after > 0)
      }).concat(details)
    }
    case "Keep":
    case "Cancel":
    case "Restart":
    case "Bulk":
      return []
  }
}

export const growthOfCommand = (state: State, command: JobCommand | undefined): Growth =>
  command === undefined
    ? { changes: [] }
    : { changes: changesOfJobs(state, command), isWork: ["Work", "Steps"].includes(command.action._tag) }

export const growthOfPut = (state: State, key: ByteKey, valueBytes: number): ReadonlyArray<Change> => {
  const [, queue, id = ""] = recordPattern.exec(key) ?? []
  if (queue === undefined) return []
  const job = { queue: unescape(ByteKeys.toText(queue) ?? ""), id: ByteKeys.toText(id) ?? "" }
  return copyForParent(state, memberOf(state, job), valueBytes)
}
