/**
 * Replaces the latest snapshot by a new one if it is damaged. It looks for damage that a server
 * doesn't notice at startup: in the parts of the snapshot that the start doesn't read, and in the
 * database pages that later snapshots would share.
 */
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { PageStorage } from "../../snapshot-content/SharedPages.ts"
import type { Compactor } from "./Compactor.ts"

/**
 * The pause between two attempts to take the new snapshot. Attempts can fail for a while after a
 * restart. A machine with files of its own, such as a database, may then be ahead of the node,
 * which has yet to apply the log again. No snapshot can be taken until the node has caught up.
 */
const pauseMs = 5000

/** The pause between two checks of all shared pages. */
const checkMs = 3_600_000

type Renewing = Pick<Compactor, "renew">

const repair = Effect.fnUntraced(
  function*(node: NodeId, check: Effect.Effect<string | undefined>, { renew }: Renewing) {
    const problem = yield* check
    if (problem === undefined) return
    const line = Effect.logWarning("this server's snapshot is damaged, and is taken anew")
    yield* Effect.annotateLogs(line, { node, problem })
    while ((yield* check) !== undefined) {
      // Ignore a failure here, because the compactor already reports it.
      yield* Effect.ignore(renew)
      yield* Effect.sleep(pauseMs)
    }
  }
)

/**
 * Checks the latest snapshot once, and replaces it if it is damaged. `check` returns a description
 * of the damage, if any (`Storage.checkSnapshot`).
 */
export const run = (
  node: NodeId,
  check: Effect.Effect<string | undefined>,
  compactor: Renewing
): Effect.Effect<never> => Effect.andThen(repair(node, check, compactor), Effect.never)

/** Returns the loops that check shared pages, and repair them. */
export const loopsFor = (
  node: NodeId,
  pages: PageStorage,
  compactor: Renewing
): ReadonlyArray<Effect.Effect<never>> => [
  Effect.forever(Effect.andThen(pages.check, Effect.sleep(checkMs))),
  Effect.forever(Effect.andThen(pages.damageFound, repair(node, Effect.sync(pages.damage), compactor)))
]
