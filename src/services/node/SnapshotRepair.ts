/** Replaces the latest snapshot if it is damaged in a part that the start has skipped. */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Compactor } from "./Compactor.ts"

/** The pause between two attempts. A machine that is ahead of the log can't be copied yet. */
const pauseMs = 5000

/** `check` is `Storage.checkSnapshot`. */
export const run = Effect.fnUntraced(function*(
  node: NodeId,
  check: Effect.Effect<string | undefined>,
  { renew }: Pick<Compactor, "renew">
): Effect.fn.Return<never> {
  const problem = yield* check
  if (problem === undefined) return yield* Effect.never
  const line = Effect.logWarning("this server's snapshot is damaged, and is taken anew")
  yield* Effect.annotateLogs(line, { node, problem })
  while ((yield* check) !== undefined) {
    // The compactor reports a failed snapshot.
    yield* Effect.ignore(renew)
    yield* Effect.sleep(pauseMs)
  }
  return yield* Effect.never
})
