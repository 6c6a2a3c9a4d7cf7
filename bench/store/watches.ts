/** Holds many watches beside a load. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as Leases from "./leases.ts"

const until = (isDone: () => boolean): Effect.Effect<unknown> =>
  Effect.repeat(Effect.andThen(Effect.sleep(1), Effect.sync(isDone)), { until: (is) => is })

/** Opens `count` watches, each of one key, and waits until all have started. */
export const watch = Effect.fnUntraced(function*(
  store: Leases.Store,
  count: number,
  keyOf: (i: number) => string
) {
  const started = new Set<number>()
  const failures: Array<unknown> = []
  for (let i = 0; i < count; i++) {
    // The first element tells that the watch has started. Later ones may tell its progress.
    const changes = Stream.runForEach(
      store.watchRevisions({ key: keyOf(i) }),
      () => Effect.sync(() => started.add(i))
    )
    yield* Effect.forkScoped(Effect.catch(changes, (error) => Effect.sync(() => failures.push(error))))
    if (i % 100 === 0) yield* Effect.sleep(5)
  }
  yield* until(() => started.size === count || failures.length > 0)
  if (failures.length > 0) return yield* Effect.die(failures[0])
})
