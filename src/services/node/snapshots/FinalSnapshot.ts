/**
 * Takes a snapshot at a planned stop. The next start would otherwise replay the commands in the
 * log, and a new version of the program might compute other results for them.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Log from "../../../domain/Log.ts"
import { hasDiverged, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import type { ChecksumKeeper } from "../checksums/ChecksumKeeper.ts"
import type { NodeBase } from "../NodePart.ts"
import type { Compactor } from "./Compactor.ts"

/**
 * True if closing a node's scope counts as a planned stop. Only a planned stop may take a final
 * snapshot. Tests set it to false to simulate a crash.
 */
export const IsPlanned = Context.Reference<boolean>("titan/IsStopPlanned", { defaultValue: () => true })

/**
 * The time limit for the final snapshot. Docker kills a process 10 seconds after it has asked it to
 * stop, and a handover needs some of that time too.
 */
const stopMsMax = 5000

/**
 * Completes when the time for the final snapshot is over. It uses the real clock, because nothing
 * moves the clock of a test while its scope closes.
 */
export const Deadline = Context.Reference<Effect.Effect<void>>("titan/StopDeadline", {
  defaultValue: () => Effect.provideService(Effect.sleep(stopMsMax), Clock.Clock, Clock.Clock.defaultValue())
})

/**
 * Returns true if a starting server should delete the log entries that its snapshot covers. A
 * server leaves those entries behind when it takes its final snapshot. If the log is uploaded to an
 * archive (`isLogCopied`), they may not be uploaded yet. They then stay until the next snapshot,
 * unless the log is half full.
 */
export const compactsAtStart = ({ log, settings, snapshot }: NodeState, isLogCopied: boolean): boolean =>
  snapshot.last.index > log.prev.index
  && (!isLogCopied || 2 * Log.length(log) >= settings.logEntriesMax || 2 * log.bytes >= settings.logBytesMax)

interface Parts extends Pick<NodeBase, "applier" | "machine" | "state" | "storage"> {
  readonly compactor: Pick<Compactor, "take">
  readonly checksums: Pick<ChecksumKeeper, "note"> | undefined
}

const warning = Effect.logWarning("stops without a snapshot, so the next start applies the latest commands again")

/**
 * Returns the last work of a stopping node. It runs when the node takes no more requests, but
 * before its loops end.
 */
export const make = Effect.fnUntraced(function*(
  { applier, checksums, compactor, machine, state, storage }: Parts
): Effect.fn.Return<Effect.Effect<void>> {
  if (machine.nodeHooks?.hasFixedRules === true || !(yield* IsPlanned)) return Effect.void
  const overdue = Effect.andThen(yield* Deadline, Effect.fail({ message: `it took more than ${stopMsMax} ms` }))
  return Effect.suspend(() => {
    // A diverged server takes no snapshot, because applying the log again may give it the right
    // state.
    if (hasDiverged(state()) || mustMove(state()) || storage.canWriteAtStop?.() === false) return Effect.void
    return applier.finish.pipe(
      Effect.andThen(checksums?.note ?? Effect.void),
      Effect.andThen(compactor.take),
      Effect.raceFirst(overdue),
      Effect.catch(({ message }) => Effect.annotateLogs(warning, { node: state().id, problem: message })),
      Effect.asVoid
    )
  })
})
