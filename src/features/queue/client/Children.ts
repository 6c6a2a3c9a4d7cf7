/**
 * Adds child jobs to a running job, and reads their results. A *flow* is a tree of such jobs. The
 * children of a job are numbered, and a `range` selects consecutive ones.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { malformed, refuseIf } from "../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"
import { childKey, decodeChild, decodeMember, flowKeysOf, rangeIn } from "../model/FlowRecords.ts"
import type { OnChildFailure } from "../model/Job.ts"
import { type FlowJob, type JobRef, type Range, toCommands } from "../model/JobCommands.ts"
import type { ChildJob } from "../model/JobOptions.ts"
import { keysOf } from "../model/QueueKeys.ts"
import { decodeEnd, decodeOutcome } from "../model/QueueRecords.ts"
import type { Input } from "./adding/AddJob.ts"
import * as Flows from "./adding/Flows.ts"
import type { HeldJob } from "./HeldJobs.ts"
import { named, Unrecoverable, withoutStack } from "./JobErrors.ts"
import { inheritedFromStored } from "./OptionChecks.ts"
import { type QueueClient, readAll, type RequestError } from "./QueueClient.ts"

/** Validates the children that a running job adds, and converts them for the command `Children`. */
export const check = Effect.fnUntraced(
  function*(queue: QueueClient, input: Input, { header, id }: HeldJob, children: ReadonlyArray<ChildJob>) {
    yield* refuseIf(Flows.shapeProblem(children ?? null, 1, { jobs: 0 }))
    if (children.some((child) => child.children !== undefined)) {
      return yield* malformed("these children can't have children; let them add their own while they run")
    }
    return yield* Flows.flatten(queue, input, children, {
      parent: { queue: queue.keys.name, id },
      inherited: inheritedFromStored(header.options)
    })
  }
)

/** Returns the number of children that a job has had so far, and its depth in its flow. */
export const placeOf = Effect.fnUntraced(function*({ keys, store }: QueueClient, id: string) {
  const stored = Option.getOrUndefined(yield* store.get(flowKeysOf({ queue: keys.name, id }).member))
  const { children = 0, depth = 0 } = stored === undefined ? {} : decodeMember(stored.value)
  return { children, depth }
})

/** Adds the children that don't exist yet. Returns false if the worker has lost the job. */
export const add = Effect.fnUntraced(
  function*(
    queue: QueueClient,
    { id, revision, worker }: HeldJob,
    all: ReadonlyArray<FlowJob>,
    range: Range
  ) {
    const placed = all.map((job, i) => ({ ...job, parent: { queue: queue.keys.name, id, index: range.from + i } }))
    for (const jobs of toCommands(placed, Flows.sizeOf, Flows.jobsOf)) {
      const result = yield* Flows.sendPart(queue, { _tag: "Children", id, worker, revision, range, jobs })
      if (result._tag === "FlowGone") return false
      if (result._tag === "PartAdded") continue
      const [taken] = "taken" in result ? result.taken : []
      return yield* malformed(
        taken ? `${named(taken)} exists already; remove it, or choose another id` : "an earlier flow holds these ids"
      )
    }
    return true
  }
)

/**
 * Returns `"done"` if all children in `range` have ended, `"missing"` if some don't exist, and
 * otherwise `"pending"`.
 */
export const progress = Effect.fnUntraced(function*(store: KeyValueClient.Service, job: JobRef, range: Range) {
  const counted = (part: "done" | "pending") => Txn.range(rangeIn(flowKeysOf(job)[part], range), { countOnly: true })
  if (range.count === 0) return "done"
  const { results: [done, pending] } = yield* readAll(store, counted("done"), counted("pending"))
  return done.count >= range.count ? "done" : done.count + pending.count < range.count ? "missing" : "pending"
})

/** Returns the results of children, or their `progress` if they have not all ended. */
export const read = Effect.fnUntraced(function*(store: KeyValueClient.Service, job: JobRef, range: Range) {
  const before = yield* progress(store, job, range)
  if (before !== "done") return before
  const all: Array<unknown> = Array.from({ length: range.count })
  if (range.count === 0) return all
  yield* Stream.runForEach(store.scan(rangeIn(flowKeysOf(job).results, range)), (entry) =>
    Effect.sync(() => {
      all[Flows.indexOf(entry) - range.from] = JSON.parse(decodeEnd(entry.value).kept?.result ?? "null")
    }))
  // A clean-up may have deleted results during the read. It first deletes the keys below `done`,
  // which mark the children that have ended. So if those keys are all still there, no result was
  // missing either.
  return (yield* progress(store, job, range)) === "done" ? all : "missing"
})

export const failurePolicyOf = ({ header }: HeldJob): OnChildFailure => header.options?.onChildFailure ?? "wait"

/**
 * Returns the error for a job whose child in `range` was removed before it completed, or
 * `undefined` if there is no such child. A job with `onChildFailure: "continue"` expects missing
 * results, and gets no error.
 */
export const removalIn = Effect.fnUntraced(function*({ keys, store }: QueueClient, job: HeldJob, range: Range) {
  if (failurePolicyOf(job) === "continue") return undefined
  const removed = yield* store.scan(rangeIn(flowKeysOf({ queue: keys.name, id: job.id }).done, range)).pipe(
    Stream.map(({ value }) => decodeChild(value)),
    Stream.filter(({ state }) => state === "removed"),
    Stream.runHead
  )
  if (Option.isNone(removed)) return undefined
  const problem = `the child ${named(removed.value)} was removed or cancelled, so its result is missing; `
    + "add the parent again, with onChildFailure: \"continue\" if it can do without that result"
  return withoutStack(new Unrecoverable(problem))
})

/**
 * Returns the time and the revision at which the last child in `range` ended, or `undefined` unless
 * all have. A child that was removed has no end time.
 */
export const lastEnd = Effect.fnUntraced(function*(store: KeyValueClient.Service, job: JobRef, range: Range) {
  if ((yield* progress(store, job, range)) !== "done") return undefined
  const { done, results } = flowKeysOf(job)
  const newest = store.range(rangeIn(done, range), { sortBy: "revision", descending: true, limit: 1 })
  const [last] = range.count === 0 ? [] : (yield* newest).items
  if (last === undefined) return { atMs: undefined, revision: undefined }
  const { id, queue, state } = decodeChild(last.value)
  const key = state === "failed" ? keysOf(queue).endOf(id) : childKey(results, Flows.indexOf(last))
  const end = yield* Effect.catchTag(store.get(key), "Unauthorized", () => Effect.succeedNone)
  return { atMs: Option.isSome(end) ? decodeOutcome(end.value.value).at : undefined, revision: last.revision }
})

/**
 * Reads the results of the children with which a job was added. Failed reads are retried, so that
 * they cost the job no attempt.
 */
export const readFirst = (store: KeyValueClient.Service, job: JobRef, count: number) => {
  const again = (error: RequestError) =>
    Effect.andThen(Effect.logWarning(`can't read the results for ${named(job)}: ${error.message}`), Effect.sleep(1000))
  return Effect.eventually(Effect.tapError(read(store, job, { from: 0, count }), again))
}
