/** Lets an operator run a step again whose error the work has caught. */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import { malformed } from "../../../kv/client/StoreAccess.ts"
import * as Txn from "../../../kv/client/Txn.ts"
import { operationsMax } from "../../../kv/model/Limits.ts"
import { encodeOrdered, parsePath, pathOf } from "../../model/StepRecords.ts"
import { JobNotFound, JobRunning, named } from "../JobErrors.ts"
import * as Lookup from "../lookup/JobLookup.ts"
import { changeOne } from "../managing/RetryAndRemove.ts"
import { isRefused, type QueueClient } from "../QueueClient.ts"
import { failureIn, type Records, reopenedRecords } from "./records/History.ts"
import { read } from "./records/StepLookup.ts"

const failureKinds: ReadonlySet<string> = new Set(["failed", "attempt", "retried"])

const failuresOf = (records: Records, step: string) =>
  [...records].flatMap(([path, record]) => {
    const { kind, name } = parsePath(path)
    const failure = failureKinds.has(kind) && name !== "" ? failureIn(record) : undefined
    return failure !== undefined && parsePath(failure.call).name === step ? [{ path, kind, failure }] : []
  })

/** Reopens the errors of a step while its job does not run, and then retries the job. */
export const retryStep = Effect.fnUntraced(function*(queue: QueueClient, id: string, step: string) {
  const { keys, store } = queue
  const job = { queue: keys.name, id }
  const place = yield* Lookup.find(store, keys, id)
  if (place === undefined) return yield* new JobNotFound(job)
  if (place.entry.key.startsWith(keys.running)) return yield* new JobRunning(job)
  if (place.state === "completed") {
    return yield* malformed(`${named(job)} has completed; a retry would run all its steps`)
  }
  const records: Records = (yield* read(queue, id))?.records ?? new Map()
  const found = failuresOf(records, step)
  if (found.length === 0) return yield* malformed(`${named(job)} has no failed step ${JSON.stringify(step)}`)
  const results = [pathOf("step", step), pathOf("transaction", step), found.at(-1)?.failure.scope ?? ""]
  const finished = results.find((path) => records.has(path))
  if (finished !== undefined) {
    const name = JSON.stringify(parsePath(finished).name)
    return yield* malformed(`${named(job)} has finished step ${name}, whose result stays; add a new job instead`)
  }
  const isUnchanged = Txn.revision(place.entry.key).is(place.entry.revision)
  const write = (operations: ReadonlyArray<Txn.Operation<unknown>>) =>
    store.txn(Txn.if(isUnchanged).then(...operations))
  const nowMs = yield* queue.clock.nowMs
  for (const some of Array.chunksOf(found.filter(({ kind }) => kind !== "retried"), operationsMax / 4)) {
    const deletes = some.map(({ path }) => Txn.delete(keys.stepsOf(id) + path))
    const reopened = reopenedRecords(
      some.flatMap(({ failure, kind }) => kind === "failed" ? [failure] : []).toReversed()
    )
    const puts = [...reopened].map(([path, text]) => Txn.put(keys.stepsOf(id) + path, encodeOrdered(nowMs, text)))
    const { succeeded } = yield* Effect.catchIf(write([...deletes, ...puts]), isRefused, () => write(deletes))
    if (!succeeded) return yield* new JobRunning(job)
  }
  yield* Effect.catchTag(changeOne(store, keys, id, "retry"), "JobRunning", () => Effect.void)
})
