/** Starts a job anew, without its history. */
import * as Effect from "effect/Effect"
import { malformed } from "../../../../layers/kv/client/StoreAccess.ts"
import { JobNotFound, JobRunning, named } from "../JobErrors.ts"
import * as Lookup from "../lookup/JobLookup.ts"
import type { QueueClient } from "../QueueClient.ts"
import { changeOne } from "./RetryAndRemove.ts"

export const restart = Effect.fnUntraced(function*(queue: QueueClient, id: string) {
  const { keys, store } = queue
  const job = { queue: keys.name, id }
  for (;;) {
    const place = yield* Lookup.find(store, keys, id)
    if (place === undefined) return yield* new JobNotFound(job)
    // Restart a completed job by retrying it. That retry creates the job's key anew, and steps that
    // are older than that key don't count, so the job starts without a history.
    if (place.state === "completed") return yield* Effect.asVoid(changeOne(store, keys, id, "retry"))
    if (place.entry.key.startsWith(keys.running)) return yield* new JobRunning(job)
    const { count, last } = yield* queue.sendRestart({ place: place.entry.key, revision: place.entry.createRevision })
    if (count === 1) return
    if (last !== undefined) {
      return yield* malformed(
        `${named(job)} waits for other jobs, such as its children; let them complete or remove them, and try again`
      )
    }
  }
})
