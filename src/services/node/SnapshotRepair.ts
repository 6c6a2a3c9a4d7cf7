/**
 * Takes the latest snapshot anew if it is damaged in a part that the start has skipped, or in a
 * page that later snapshots would share. It does the same to close large gaps between such pages.
 */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../domain/NodeId.ts"
import type { PageStorage } from "../SharedPages.ts"
import type { Compactor } from "./Compactor.ts"

/** The pause between two attempts. A machine that is ahead of the log can't be copied yet. */
const pauseMs = 5000

/** The pause between two checks of all shared pages. */
const checkMs = 3_600_000

/** Gaps are closed if they are larger than half of the snapshot and this, a minute apart. */
const spareBytesMin = 128 << 20
const spareMs = 60_000

type Renewing = Pick<Compactor, "renew">

const repair = Effect.fnUntraced(
  function*(node: NodeId, check: Effect.Effect<string | undefined>, { renew }: Renewing) {
    const problem = yield* check
    if (problem === undefined) return
    const line = Effect.logWarning("this server's snapshot is damaged, and is taken anew")
    yield* Effect.annotateLogs(line, { node, problem })
    while ((yield* check) !== undefined) {
      // The compactor reports a failed snapshot.
      yield* Effect.ignore(renew)
      yield* Effect.sleep(pauseMs)
    }
  }
)

/** `check` is `Storage.checkSnapshot`. */
export const run = (
  node: NodeId,
  check: Effect.Effect<string | undefined>,
  compactor: Renewing
): Effect.Effect<never> => Effect.andThen(repair(node, check, compactor), Effect.never)

/** Closes the gaps between shared pages, if that frees more than `bytesMin`. */
export const shrink = (pages: PageStorage | undefined, { renew }: Renewing, bytesMin: number): Effect.Effect<void> =>
  Effect.suspend(() => {
    if (pages === undefined || pages.spareBytes() <= bytesMin) return Effect.void
    pages.shrinkNext()
    return Effect.ignore(renew)
  })

/** Returns the loops that look after shared pages. `latestBytes` is the size of the snapshot. */
export const loopsFor = (
  node: NodeId,
  pages: PageStorage,
  compactor: Renewing,
  latestBytes: () => number
): ReadonlyArray<Effect.Effect<never>> => {
  const shrinking = Effect.suspend(() => shrink(pages, compactor, Math.max(spareBytesMin, latestBytes() / 2)))
  return [
    Effect.forever(Effect.andThen(pages.check, Effect.sleep(checkMs))),
    Effect.forever(Effect.delay(repair(node, Effect.sync(pages.damage), compactor), pauseMs / 5)),
    Effect.forever(Effect.delay(shrinking, spareMs))
  ]
}
