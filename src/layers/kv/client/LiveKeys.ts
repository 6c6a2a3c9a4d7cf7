/** Keeps an in-memory copy of some keys, and updates it from a watch of the store. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Backoff from "../../../services/time/Backoff.ts"
import type { KeyRange } from "./KeyRange.ts"
import type { Service } from "./Service.ts"
import type { RangeError } from "./StoreErrors.ts"

/** Text keys with their values. `version` changes with every change of the content. */
export interface LiveKeys {
  readonly values: ReadonlyMap<string, string>
  readonly version: number
}

const decoder = new TextDecoder()

/** The backoff before all keys are read again after the watch has failed. */
const pauses = Schedule.jittered(Backoff.growing({ firstMs: 100, longestMs: 10_000 }))

/**
 * Reads the keys, and then follows their changes until the scope closes. Fails only if the first
 * read fails. Afterwards the copy can lag behind the store, and catches up when a server answers.
 */
export const make = Effect.fnUntraced(function*(
  store: Service,
  keys: KeyRange
): Effect.fn.Return<LiveKeys, RangeError, Scope.Scope> {
  let values = new Map<string, string>()
  const live = {
    version: 0,
    get values(): ReadonlyMap<string, string> {
      return values
    }
  }
  /** Reads all keys into the copy, and returns the revision at which they were read. */
  const read = Effect.gen(function*() {
    const { revision } = yield* store.describe
    const items = yield* Stream.runCollect(store.scan(keys, { revision }))
    values = new Map(items.flatMap(({ key, value }) => key === "" ? [] : [[key, decoder.decode(value)]]))
    live.version++
    return revision
  })
  const follow = (revision: number) =>
    Stream.runForEach(store.watchRevisions(keys, { from: revision + 1 }), ({ changes }) =>
      Effect.sync(() => {
        for (const change of changes) {
          if (change.type === "put" && change.key !== "") values.set(change.key, decoder.decode(change.value))
          else values.delete(change.key)
        }
        if (changes.length > 0) live.version++
      }))
  // `read` first asks for the revision and then scans at it. Retry if that revision is compacted in
  // between.
  const first = yield* Effect.retry(read, { while: (error) => error._tag === "Compacted", times: 5 })
  yield* follow(first).pipe(
    Effect.catch((error) =>
      Effect.logWarning(`a watch of configuration has ended, so it is read again: ${error.message}`).pipe(
        Effect.andThen(read),
        Effect.flatMap(follow),
        Effect.retry(pauses)
      )
    ),
    Effect.forkScoped
  )
  return live
})
