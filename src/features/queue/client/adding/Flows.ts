/**
 * Adds flows, which are trees of jobs, and reads the parent and children of a job. `FlowRules.ts`
 * has the servers' side.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Arguments from "../../../../layers/kv/Arguments.ts"
import * as Json from "../../../../layers/kv/client/Json.ts"
import { malformed, refuseIf } from "../../../../layers/kv/client/StoreAccess.ts"
import { byteKey } from "../../../../layers/kv/client/StoreArguments.ts"
import type * as KeyValueClient from "../../../../layers/kv/KeyValueClient.ts"
import * as Records from "../../model/FlowRecords.ts"
import type { Relatives } from "../../model/Job.ts"
import { type FlowJob, type FlowStep, type JobRef, toCommands, weightOf } from "../../model/JobCommands.ts"
import type { AddOptions, ChildJob } from "../../model/JobOptions.ts"
import { childKeepMs, flowJobsMax, flowLevelsMax, flowOpenMs, flowPartMax, jobsMax } from "../../model/Limits.ts"
import { keysOf } from "../../model/QueueKeys.ts"
import { named } from "../JobErrors.ts"
import * as Lookup from "../lookup/JobLookup.ts"
import { addProblem, inheritedFrom, overriding } from "../OptionChecks.ts"
import { isFull, QueueClient, type RequestError } from "../QueueClient.ts"
import { anyJson, type Input, toCheckedJob, toNewJob } from "./AddJob.ts"

type Store = KeyValueClient.Service

/**
 * The settings for children in other queues, whose schema and defaults this program doesn't know.
 */
const ofOthers: Omit<Input, "newId"> = { encode: anyJson(Json.toText).encode, defaults: {}, storedDefaults: undefined }

/**
 * Returns the first problem with the shape of a flow. A job that contains itself exceeds the limit
 * on depth or size, so this check always ends.
 */
export const shapeProblem = (children: unknown, level: number, size: { jobs: number }): string | undefined => {
  if (children === undefined) return undefined
  if (!Array.isArray(children)) return `children must be an array, but is ${Arguments.shown(children)}`
  if ((size.jobs += children.length) > flowJobsMax) {
    return `a flow has at most ${flowJobsMax} jobs; give each child more work`
  }
  for (const child of children) {
    const problem = level === flowLevelsMax
      ? `a flow has at most ${flowLevelsMax} levels`
      : typeof child === "object" && child !== null && "payload" in child
      ? shapeProblem(child.children, level + 1, size)
      : `a child must be an object such as { payload, queue }, but ${Arguments.shown(child)} has no field payload`
    if (problem !== undefined) return problem
  }
  return undefined
}

/**
 * Flattens a tree of jobs into the list that commands carry, each parent before its children.
 * `first` has either the root of a new flow, or the new children of an existing job.
 */
export const flatten = Effect.fnUntraced(function*(
  { clock, keys, store }: QueueClient,
  input: Input,
  first: ReadonlyArray<ChildJob>,
  below?: { readonly parent: JobRef; readonly inherited: AddOptions }
) {
  const jobs = new Map<string, FlowJob>()
  const visit = Effect.fnUntraced(function*(
    { children = [], payload, queue: name, ...options }: ChildJob,
    parent: FlowJob["parent"]
  ): Effect.fn.Return<void, RequestError> {
    const queue = name ?? parent?.queue ?? keys.name
    const access = yield* QueueClient.make(store, clock, queue)
    const checked = yield* toCheckedJob(queue === keys.name ? input : { ...input, ...ofOthers }, payload, options)
    const job = { queue, id: checked.id }
    const keepMs = checked.options?.keepMs ?? 0
    const key = Records.childKey(Records.flowKeysOf(job).results, 0)
    yield* refuseIf(byteKey(key)?.replace(/^/, "the id of the job must fit into a key: "))
    yield* refuseIf(jobs.has(key) ? `the flow has ${named(job)} twice; give each job its own id` : undefined)
    const stored = { ...checked.options, children: children.length }
    // The parent needs the child's record after the child has ended. Mark the child's id as chosen
    // by the caller (`isCustomId`), because every version of Titan keeps a record of such a job,
    // even a version that drops the job's options.
    const keep = {
      keepMs: Math.max(keepMs, childKeepMs),
      ...(keepMs > 0 && keepMs < childKeepMs && { shortKeepMs: keepMs })
    }
    const kept = parent && { isCustomId: true, options: { ...stored, ...keep } }
    const made = yield* toNewJob(access, { ...checked, options: stored, ...kept })
    jobs.set(key, { ...made, queue, ...(parent && { parent, isBrief: keepMs === 0 }) })
    const inherited = inheritedFrom(overriding<AddOptions>(queue === keys.name ? input.defaults : {}, options))
    yield* visitAll(children, job, inherited)
  })
  const visitAll = (children: ReadonlyArray<ChildJob>, parent: JobRef | undefined, inherited: AddOptions = {}) =>
    Effect.forEach(
      children,
      (child, index) =>
        visit({ ...child, ...overriding(inherited, inheritedFrom(child)) }, parent && { ...parent, index }),
      { discard: true }
    )
  yield* visitAll(first, below?.parent, below?.inherited)
  return [...jobs.values()]
})

const busyMs = 50

export const sizeOf = ({ element, id, parent, queue, ticket }: FlowJob): number =>
  element.length + ticket.length + 4 * (id.length + queue.length + (parent?.id.length ?? 0))

export const jobsOf = ({ id, parent, queue }: FlowJob): number =>
  weightOf(queue + id + (parent?.id ?? "")) * jobsMax / flowPartMax

/**
 * Sends one of the commands that add a flow. Retries for a limited time while an earlier flow still
 * uses the ids of the command's jobs.
 */
export const sendPart = Effect.fnUntraced(function*(queue: QueueClient, step: FlowStep) {
  for (let waitedMs = 0;; waitedMs += busyMs) {
    const result = yield* queue.send({ _tag: "Flow", step })
    if (result._tag !== "Busy" || waitedMs > 2 * flowOpenMs) return result
    yield* Effect.sleep(busyMs)
  }
})

/**
 * Adds a job with its children. A large flow takes several commands, and no job begins before the
 * last command is applied. If that command never arrives, the leader removes the flow.
 */
export const add = Effect.fnUntraced(
  function*(queue: QueueClient, input: Input, payload: unknown, options: AddOptions) {
    yield* refuseIf(addProblem(options) ?? shapeProblem(options.children, 1, { jobs: 1 }))
    const all = yield* flatten(queue, input, [{ ...options, payload }])
    const parts = toCommands(all, sizeOf, jobsOf)
    const id = all[0]?.id ?? ""
    const token = input.newId()
    const addPart = Effect.fnUntraced(function*(jobs: ReadonlyArray<FlowJob>) {
      const result = yield* sendPart(queue, { _tag: "Part", id, token, jobs, isLast: jobs === parts.at(-1) })
      if (result._tag === "PartAdded") return true
      const other = "taken" in result ? result.taken[0] : undefined
      if (result._tag === "IdsTaken" && other === all[0]) return false
      return yield* malformed(
        other === undefined
          ? "the flow was removed while it was being added, or that took too long; add it again"
          : `${named(other)} exists already, so no job of the flow was added; remove it, or choose another id`
      )
    })
    const [first = [], ...others] = parts
    const abort = Effect.andThen(
      queue.send({ _tag: "Flow", step: { _tag: "Abort", id, token } }),
      followed(queue.store, { queue: queue.keys.name, id })
    )
    const isAdded = Effect.catchIf(
      addPart(first),
      isFull,
      (error) => Effect.flatMap(queue.hasAll([id]), (exists) => exists ? Effect.succeed(false) : Effect.fail(error))
    )
    if (!(yield* isAdded)) return { id, isNew: false }
    yield* Effect.onError(
      Effect.forEach(others, addPart, { discard: true }),
      () => Effect.ignore(Effect.timeoutOption(Effect.interruptible(abort), "2 seconds"))
    )
    return { id, isNew: true }
  }
)

/**
 * Waits up to 5 seconds for the leader to clean up the flow of a removed job. The job stays removed
 * even if that takes longer.
 */
export const followed = (store: Store, job: JobRef): Effect.Effect<void> =>
  Effect.gen(function*() {
    const key = Records.flowKeysOf(job).member
    const { items, revision } = yield* store.range({ key })
    if (items.length > 0) yield* Stream.runHead(store.watch({ key }, { from: revision + 1, only: "delete" }))
  }).pipe(Effect.timeoutOption("5 seconds"), Effect.ignore)

export const indexOf = ({ key }: KeyValueClient.Entry): number => Number(key.slice(key.lastIndexOf("/") + 1))

/**
 * Returns the parent and the children of a job, and the error of a descendant whose failure blocks
 * the job or has failed it.
 */
export const relatives = Effect.fnUntraced(function*(
  { keys: { name }, store }: Pick<QueueClient, "keys" | "store">,
  { id, header }: Lookup.StoredJob,
  hasSteps: boolean = false
): Effect.fn.Return<Relatives & { readonly error?: string }, KeyValueClient.RangeError> {
  if (header?.options?.children === undefined && !hasSteps) return {}
  const job = { queue: name, id }
  const keys = Records.flowKeysOf(job)
  const { items: [stored], revision } = yield* store.range({ key: keys.member })
  const { children: size = 0, parent } = stored === undefined ? {} : Records.decodeMember(stored.value)
  const own = parent === undefined ? {} : { parent: { queue: parent.queue, id: parent.id } }
  if (size === 0) return own
  const entries = yield* Stream.runCollect(
    Stream.flatMap(Stream.make(keys.pending, keys.done), (prefix) => store.scan({ prefix }, { revision }))
  )
  const withState = Effect.fnUntraced(function*(entry: KeyValueClient.Entry) {
    const { id, queue, state } = Records.decodeChild(entry.value)
    const found = state ?? (yield* Lookup.find(store, keysOf(queue), id))?.state
    if (found !== undefined) return { queue, id, state: found }
    // The child was pending at `revision`, but is gone now. Read how it has ended.
    const done = Option.getOrUndefined(yield* store.get(Records.childKey(keys.done, indexOf(entry))))
    return { queue, id, state: (done && Records.decodeChild(done.value).state) ?? "removed" }
  })
  const ifVisible = (entry: KeyValueClient.Entry) =>
    Effect.catchIf(withState(entry), Lookup.isHidden, () => Effect.undefined)
  const ordered = entries.toSorted((a, b) => indexOf(a) - indexOf(b))
  const children = (yield* Effect.forEach(ordered, ifVisible, { concurrency: 64 })).filter((one) => one !== undefined)
  const failed = yield* Lookup.failureHolding(store, keysOf(name), id)
  return { ...own, children, ...(failed && { error: failed.message }) }
})
