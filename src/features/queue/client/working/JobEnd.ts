/** Waits until a job that this worker has run is over, even if another worker finishes it. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import { pauses } from "../../../../services/retries/Retry.ts"
import { countKey, type QueueClient, readAll } from "../QueueClient.ts"

/**
 * Waits until the job has completed, has failed for good, or is gone. `revision` is one at which
 * the job existed, so a job with this id that was created after it is a different job.
 */
export const untilEnded = ({ keys, store }: QueueClient, id: string, revision: number): Effect.Effect<void> =>
  Effect.gen(function*() {
    for (;;) {
      const now = yield* readAll(store, Txn.range({ key: keys.job(id) }, { keysOnly: true }), countKey(keys.endOf(id)))
      const [{ items: [job] }, ended] = now.results
      if (job === undefined || job.createRevision > revision || ended.count > 0) return
      const changeOf = (key: string) => Stream.runHead(store.watch({ key }, { from: now.revision + 1, valuesOf: [] }))
      yield* Effect.raceFirst(changeOf(keys.job(id)), changeOf(keys.endOf(id)))
    }
  }).pipe(Effect.retry(pauses), Effect.orDie)
