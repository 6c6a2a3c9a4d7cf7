/** Lets an operator run a step again whose error the work has caught. */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import { malformed } from "../../../kv/client/StoreAccess.ts"
import * as Txn from "../../../kv/client/Txn.ts"
import { operationsMax } from "../../../kv/model/Limits.ts"
import { parsePath } from "../../model/StepRecords.ts"
import { JobNotFound, JobRunning, named } from "../JobErrors.ts"
import * as Lookup from "../JobLookup.ts"
import type { QueueClient } from "../QueueClient.ts"
import { changeOne } from "../RetryAndRemove.ts"
import { failureIn } from "./History.ts"
import { read } from "./StepLookup.ts"

const failureKinds: ReadonlySet<string> = new Set(["failed", "attempt", "retried"])

/** Deletes the errors of a step while its job does not run, and then retries the job. */
export const retryStep = Effect.fnUntraced(function*(queue: QueueClient, id: string, step: string) {
  const { keys, store } = queue
  const job = { queue: keys.name, id }
  const place = yield* Lookup.find(store, keys, id)
  if (place === undefined) return yield* new JobNotFound(job)
  if (place.entry.key.startsWith(keys.running)) return yield* new JobRunning(job)
  if (place.state === "completed") {
    return yield* malformed(`${named(job)} has completed; a retry would run all its steps`)
  }
  const paths = [...(yield* read(queue, id))?.records ?? []].flatMap(([path, record]) => {
    const { kind, name } = parsePath(path)
    return failureKinds.has(kind) && name !== "" && parsePath(failureIn(record).call).name === step ? [path] : []
  })
  if (paths.length === 0) return yield* malformed(`${named(job)} has no failed step ${JSON.stringify(step)}`)
  const isUnchanged = Txn.revision(place.entry.key).is(place.entry.revision)
  for (const some of Array.chunksOf(paths.filter((path) => !path.startsWith("retried/")), operationsMax / 2)) {
    const deletes = some.map((path) => Txn.delete(keys.stepsOf(id) + path))
    if (!(yield* store.txn(Txn.if(isUnchanged).then(...deletes))).succeeded) return yield* new JobRunning(job)
  }
  yield* Effect.catchTag(changeOne(store, keys, id, "retry"), "JobRunning", () => Effect.void)
})
