/** Adds children to a job that runs, and reads the results of children. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { malformed, refuseIf } from "../../kv/client/StoreAccess.ts"
import * as Txn from "../../kv/client/Txn.ts"
import type * as KeyValueClient from "../../kv/KeyValueClient.ts"
import { childKey, decodeMember, flowKeysOf } from "../model/FlowRecords.ts"
import { type FlowJob, type JobRef, type Range, toCommands } from "../model/JobCommands.ts"
import type { ChildJob } from "../model/JobOptions.ts"
import { decodeEnd } from "../model/QueueRecords.ts"
import type { Input } from "./AddJob.ts"
import * as Flows from "./Flows.ts"
import { named } from "./JobErrors.ts"
import { inheritedFromStored } from "./OptionChecks.ts"
import { type QueueClient, readAll, type RequestError } from "./QueueClient.ts"
import type { HeldJob } from "./QueueWorker.ts"

/** Checks children, and returns them as commands have them. */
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

/** Returns the number of children that a job has had so far. */
export const count = ({ keys, store }: QueueClient, id: string): Effect.Effect<number, RequestError> =>
  Effect.map(
    store.get(flowKeysOf({ queue: keys.name, id }).member),
    Option.match({ onNone: () => 0, onSome: ({ value }) => decodeMember(value).children })
  )

/** Adds the children that are missing. Returns false if the attempt counts no more. */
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

/** Returns the results of children, or says that some have not ended, or are not there. */
export const read = Effect.fnUntraced(function*(
  store: KeyValueClient.Service,
  job: JobRef,
  { count: length, from }: Range
): Effect.fn.Return<ReadonlyArray<unknown> | "pending" | "missing", RequestError> {
  const keys = flowKeysOf(job)
  const rangeIn = (prefix: string) => ({ from: childKey(prefix, from), to: childKey(prefix, from + length) })
  const counted = Effect.map(
    readAll(store, ...[keys.done, keys.pending].map((prefix) => Txn.range(rangeIn(prefix), { countOnly: true }))),
    ({ results: [done, pending] }) => ({ done: done?.count ?? 0, pending: pending?.count ?? 0 })
  )
  if (length === 0) return []
  const before = yield* counted
  if (before.done < length) return before.done + before.pending < length ? "missing" : "pending"
  const all: Array<unknown> = Array.from({ length })
  yield* Stream.runForEach(store.scan(rangeIn(keys.results)), (entry) =>
    Effect.sync(() => {
      all[Flows.indexOf(entry) - from] = JSON.parse(decodeEnd(entry.value).kept?.result ?? "null")
    }))
  // The keys below `done` go first, so the results were complete if these still are.
  return (yield* counted).done === length ? all : "missing"
})

/** Reads the children with which a job was added. Errors cost no attempt. */
export const readFirst = (store: KeyValueClient.Service, job: JobRef, count: number) => {
  const again = (error: RequestError) =>
    Effect.andThen(Effect.logWarning(`can't read the results for ${named(job)}: ${error.message}`), Effect.sleep(1000))
  return Effect.eventually(Effect.tapError(read(store, job, { from: 0, count }), again))
}
