/** Estimates how a command changes the sizes of keys, before it is in the log. */
import * as Result from "effect/Result"
import { childKey, decodeMember, encodeChild, flowKeysOf, type Member } from "../../queue/model/FlowRecords.ts"
import {
  type AttemptEnd,
  type JobCommand,
  type JobRef,
  type NewJob,
  shortTextMax,
  textSize
} from "../../queue/model/JobCommands.ts"
import { keysOf, longestKey, splitKey } from "../../queue/model/QueueKeys.ts"
import { keysIn } from "../../queue/server/JobExecution.ts"
import { allMarks, allQueues, unescape } from "../Names.ts"
import { unwrap } from "../rights/Scope.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { sizeOf, storedSize } from "../store/PartSizes.ts"
import type { State } from "../store/State.ts"
import * as Protocol from "../v1/KeyValueProtocol.ts"
import { codecs, decoded, isNew, type StoreCommand } from "../v2/Messages.ts"
import type { Operation } from "../v2/Operations.ts"

/** The sizes of a key before and after a command. 0 stands for a key that doesn't exist. */
export interface Change {
  readonly key: ByteKey
  readonly before: number
  readonly after: number
  /** For the result of a child: the number of results that its parent lacks, with this one. */
  readonly flow?: { readonly missing: number; readonly isOldest: boolean }
}

/** The branches of a transaction. Either may run. */
interface Branches {
  readonly branches: ReadonlyArray<Changes>
}

export type Changes = ReadonlyArray<Change | Branches>

export const growthOf = ({ after, before }: Change): number => after - before

export const flatten = (changes: Changes): ReadonlyArray<Change> =>
  changes.flatMap((one) => "branches" in one ? one.branches.flatMap(flatten) : one)

/** Returns the sum of `bytesOf` in the worst case, and at least 0. */
export const most = (changes: Changes, bytesOf: (change: Change) => number): number => {
  const ofOne = (one: Change | Branches): number =>
    "branches" in one ? Math.max(...one.branches.map((branch) => most(branch, bytesOf))) : bytesOf(one)
  return Math.max(0, changes.reduce((sum, one) => sum + ofOne(one), 0))
}

/** Counts the room of a key as free only at its first change, in whichever branch that is. */
const changesOf = (state: State, operations: ReadonlyArray<Operation>, seen = new Set<ByteKey>()): Changes =>
  operations.flatMap((operation): Changes => {
    if (operation._tag === "Txn") {
      return [{ branches: [operation.then, operation.else].map((branch) => changesOf(state, branch, seen)) }]
    }
    if (operation._tag === "Get" || (operation._tag === "Put" ? !operation.value : operation.keys.to)) return []
    const [bytes, value] = operation._tag === "Put" ? [operation.key, operation.value] : [operation.keys.from]
    const key = ByteKeys.ofBytes(bytes)
    const before = seen.has(key) ? 0 : storedSize(key, state.keys.get(key))
    seen.add(key)
    const change = { key, before, after: value === undefined ? 0 : sizeOf(key, value.length) }
    const [, queue, id = ""] = value === undefined ? [] : recordPattern.exec(key) ?? []
    if (queue === undefined || value === undefined) return [change]
    const job = { queue: unescape(ByteKeys.toText(queue) ?? ""), id: ByteKeys.toText(id) ?? "" }
    return [change, ...copyForParent(state, memberOf(state, job), value.length)]
  })

/** Workers of earlier versions put the records of their jobs themselves. */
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

/** The approximate sizes of a job's record in its flow, and of a record without its texts. */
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

/** The queue of a parent holds the results of its children. A damaged record names no parent. */
const copyForParent = (state: State, member: Member | undefined, bytes: number): ReadonlyArray<Change> => {
  if (member?.parent === undefined) return []
  const [store, parent] = [keysIn(state), member.parent]
  const copy = (): ReadonlyArray<Change> => {
    const { pending, results } = flowKeysOf(parent)
    if (store.get(childKey(pending, parent.index)) === undefined) return []
    const flow = { missing: store.count(pending), isOldest: isOldest(state, parent.queue, member) }
    return [{ ...added(childKey(results, parent.index), bytes), flow }]
  }
  return Result.getOrElse(Result.try(copy), () => [])
}

/** Returns the changes by an end with a long error or result. A late end changes nothing. */
const changesOfEnd = (state: State, queue: string, worker: string, end: AttemptEnd): ReadonlyArray<Change> => {
  const [{ id, outcome, revision }, keys, store] = [end, keysOf(queue), keysIn(state)]
  const running = store.get(keys.runningAt(worker, id))
  const bytes = textSize(outcome) + recordBytes
  if (running?.createRevision !== revision) {
    const record = added(keys.endOf(id), bytes)
    // The command that begins the attempt may still wait in the log.
    return revision > state.revision
      ? [record, ...copyForParent(state, memberOf(state, { queue, id }), bytes)]
      : [{ ...record, after: 0 }]
  }
  if (outcome._tag !== "Completed") return [removed(state, running.key), added(keys.endOf(id), bytes)]
  const [member, element] = [memberOf(state, { queue, id }), removed(state, keys.job(id))]
  const isBrief = member?.isBrief === true && state.level >= 4
  const record = isBrief ? [] : [added(keys.endOf(id), element.before + running.value.length + bytes)]
  return [removed(state, running.key), element, ...record, ...copyForParent(state, member, bytes)]
}

/** Moves of jobs and their short ends count as nothing, so that workers can empty a full queue. */
const changesOfJobs = (state: State, { action, queue }: JobCommand): ReadonlyArray<Change> => {
  switch (action._tag) {
    case "Add":
      return action.jobs.flatMap((job) => addedJob(queue, job))
    case "Flow":
      return action.step._tag !== "Part" ? [] : action.step.jobs.flatMap(({ parent, ...job }) => [
        ...addedJob(job.queue, job),
        added(flowKeysOf(job).member, memberBytes),
        ...parent === undefined ? [] : [added(childKey(flowKeysOf(parent).pending, 0), encodeChild(job).length)]
      ])
    case "Log":
      return [added(keysOf(queue).log(action.id), action.lines.length)]
    case "Work": {
      const long = action.ends.filter(({ outcome }) => textSize(outcome) > shortTextMax)
      // A job that a command ends twice frees its room once.
      return long.flatMap((end, i) => {
        const changes = changesOfEnd(state, queue, action.worker, end)
        return long.findIndex(({ id }) => id === end.id) === i ? changes : changes.filter(({ after }) => after > 0)
      })
    }
    case "Keep":
    case "Bulk":
      return []
  }
}

const oldPut = (bytes: Uint8Array): ReadonlyArray<Operation> => {
  try {
    const command = Protocol.decodeCommand(bytes)
    if (command._tag !== "Put") return []
    return [{ _tag: "Put", key: ByteKeys.toBytes(ByteKeys.ofText(command.key)), value: command.value }]
  } catch {
    return []
  }
}

const changesOfCommand = (state: State, command: StoreCommand | undefined): Changes => {
  if (command?._tag === "Jobs") return changesOfJobs(state, command)
  if (command?._tag !== "Write" && command?._tag !== "WriteAsEtcd") return []
  const { operation } = command
  // Only one branch runs, so each may count the room of the same key.
  return operation._tag === "Txn"
    ? [{ branches: [operation.then, operation.else].map((branch) => changesOf(state, branch)) }]
    : changesOf(state, [operation])
}

const isNewMark = ({ after, before, key }: Change): boolean => after > before && key.startsWith(allMarks)

export interface Growth {
  readonly changes: Changes
  readonly isLease?: boolean
  /** True if the command ends attempts. */
  readonly isWork?: boolean
  /** The name of the limited token, if the command grants it a lease. */
  readonly leaseOwner?: string | undefined
  /** The name of the limited token, if the command adds a mark to a lease. */
  readonly markOwner?: string | undefined
}

/** Returns the growth by a command in the present state. It leaves out deletes of ranges. */
export const estimate = (state: State, given: Uint8Array): Growth => {
  if (!isNew(given)) return { changes: changesOf(state, oldPut(given)) }
  const { bytes, scope } = unwrap(given)
  const outer = decoded(codecs.command, bytes)
  const command = outer?._tag === "InTimeline" ? outer.command : outer
  const changes = changesOfCommand(state, command)
  if (command?._tag === "GrantLease") return { changes, isLease: true, leaseOwner: scope?.owner }
  if (command?._tag === "Jobs") return { changes, isWork: command.action._tag === "Work" }
  return { changes, markOwner: scope !== undefined && flatten(changes).some(isNewMark) ? scope.owner : undefined }
}
